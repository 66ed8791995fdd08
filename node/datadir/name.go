package datadir

import (
	"errors"
	"path/filepath"
)

// AllowAnyName lets a restored node take any name at its first start. Until then, the node keeps the name from its
// restore, because versions up to 0.7.0 accept no other.
func AllowAnyName(dir string) error {
	own, lock, err := OpenStopped(dir)
	if err != nil {
		return err
	}
	d := &Dir{path: filepath.Join(dir, IdentityFile), lock: lock}
	d.state.Store(&own)
	// Once a node has run, others may know its name.
	err = d.Update(func(s *Identity) { s.TakesAnyName = s.Run == 0 })
	return errors.Join(err, d.Close())
}

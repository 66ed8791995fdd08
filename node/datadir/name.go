package datadir

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/oncelog/oncelog"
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

// CheckName returns an error if name isn't a valid node name.
func CheckName(name string) error {
	probe := oncelog.Key{Topic: name, EventID: "x"}
	if err := probe.Validate(); err != nil || len(name) > maxNodeName {
		return fmt.Errorf("name %q: must be 1 to %d bytes of UTF-8 without control characters", name, maxNodeName)
	}
	return nil
}

// maxNodeName is the maximum length of a name. Gossip has only 512 bytes for everything it shares
// about a node.
const maxNodeName = 64

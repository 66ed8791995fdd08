package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// AllPurged is like [Store.Purged] for all of the store's files, including checkpoints and
// snapshots that are being received.
func (s *Store) AllPurged() uint64 { return s.copies.leastPurged(s.Purged) }

// copies tracks the store's temporary directories, which purges don't reach.
type copies struct {
	// mu guards purged, which maps each directory to the log index up to which it is purged.
	mu     sync.Mutex
	purged map[string]uint64
}

// leastPurged returns the log index up to which all directories and the live database are purged.
func (c *copies) leastPurged(live func() uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	purged := live() // with the lock, so that Swap can't finish between the two reads
	for _, index := range c.purged {
		purged = min(purged, index)
	}
	return purged
}

func (c *copies) add(dir string, purged uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.purged == nil {
		c.purged = make(map[string]uint64)
	}
	c.purged[dir] = purged
}

// remove removes a directory.
func (c *copies) remove(fs vfs.FS, dir string) error {
	if err := fs.RemoveAll(dir); err != nil {
		return err
	}
	c.forget(dir)
	return nil
}

// forget records that a directory is gone.
func (c *copies) forget(dir string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.purged, dir)
}

package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Checkpoint is a read-only copy of the store at one position, which can be sent to a follower. It
// consists of hard links, and exists until Close or the next [Open] of the store.
type Checkpoint struct {
	fs  vfs.FS
	dir string
	db  *pebble.DB
	// copies tracks dir.
	copies *copies
	// origin is the generation that the files are linked to. It's nil for a saved stream, and after Close.
	origin *generation
	log    *slog.Logger
	summary
	files []streamedFile
	size  int64
}

// Checkpoint flushes the store and creates a checkpoint of it. It links each table, and copies none.
func (s *Store) Checkpoint() (_ *Checkpoint, err error) {
	// Purged is read before the files are linked. A purge that ends in between must not count for this
	// copy, which may still have the erased events.
	c := &Checkpoint{fs: s.fs, dir: s.transientDir(checkpointPrefix, s.Purged()), copies: &s.copies, log: s.log}
	defer func() {
		if err != nil {
			c.noteDamage(err)
			err = fmt.Errorf("checkpoint: %w", errors.Join(err, c.Close()))
		}
	}()
	if err := s.linkFiles(c); err != nil {
		return nil, err
	}
	if err := c.listFiles(); err != nil {
		return nil, err
	}
	return c, c.open(s)
}

// open opens the checkpoint's database with the options of s.
func (c *Checkpoint) open(s *Store) (err error) {
	if c.db, err = s.openPebble(c.dir, s.readOnlyOptions()); err != nil {
		return err
	}
	c.summary, err = loadSummary(c.db)
	return err
}

// linkFiles creates the directory of a checkpoint, with hard links to the files of the live
// generation.
func (s *Store) linkFiles(c *Checkpoint) error {
	s.adminMu.Lock()
	defer s.adminMu.Unlock()
	// Without a write-ahead log, Pebble's checkpoint contains only what is in tables.
	if _, err := s.flush(); err != nil {
		return err
	}
	gen, err := s.borrow()
	if err != nil {
		return err
	}
	defer s.giveBack()
	c.origin = gen
	gen.checkpoints.Add(1)
	_, err = awaitIn(s, gen, func() (struct{}, error) { return struct{}{}, gen.db.Checkpoint(c.dir) })
	if missing, ok := errors.AsType[*os.LinkError](err); ok && errors.Is(err, fs.ErrNotExist) {
		// A link fails the same way if its new directory is gone. Only a missing source is corruption.
		if _, err := s.fs.Stat(missing.Old); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %s is missing", oncelog.ErrCorrupt, missing.Old)
		}
	}
	return view.ReadError(err)
}

// listFiles lists the files to send. Call it before the database is opened, because that creates a
// lock file.
func (c *Checkpoint) listFiles() error {
	names, err := c.fs.List(c.dir)
	if err != nil {
		return err
	}
	// The receiver rejects any other order (see readFileHead).
	slices.Sort(names)
	for _, name := range names {
		info, err := c.fs.Stat(c.fs.PathJoin(c.dir, name))
		if err != nil {
			return err
		}
		c.files = append(c.files, streamedFile{name: name, size: info.Size()})
	}
	_, c.size = encodeHeader(c.files)
	return nil
}

// RaftPosition returns the position that the checkpoint's database contains.
func (c *Checkpoint) RaftPosition() RaftPosition { return c.applied.position }

// Meta returns an entry of the state machine's metadata in the checkpoint, or nil if the entry
// doesn't exist.
func (c *Checkpoint) Meta(name string) ([]byte, error) { return readMeta(c.db, name) }

// Metadata returns the state machine's metadata in the checkpoint, by name.
func (c *Checkpoint) Metadata() (map[string][]byte, error) { return readMetadata(c.db) }

// State returns the state at the position of the checkpoint.
func (c *Checkpoint) State() State { return c.state() }

// Size returns the exact length of the stream in bytes.
func (c *Checkpoint) Size() int64 { return c.size }

// Reader returns the checkpoint as a stream for [Store.Receive]. Each call returns a stream from
// the beginning. Close the reader before the checkpoint.
func (c *Checkpoint) Reader() io.ReadCloser {
	r, w := io.Pipe()
	// Closing r makes the next write fail, which ends this goroutine.
	go func() { w.CloseWithError(c.WriteWithout(w, nil)) }()
	return r
}

// WriteWithout writes the checkpoint as a stream for [Partial.Receive], without the files that have arrived.
func (c *Checkpoint) WriteWithout(w io.Writer, arrived []string) error {
	arrived = slices.Sorted(slices.Values(arrived))
	files := slices.DeleteFunc(slices.Clone(c.files), func(f streamedFile) bool {
		_, found := slices.BinarySearch(arrived, f.name)
		return found
	})
	header, _ := encodeHeader(files)
	if _, err := w.Write(header); err != nil {
		return err
	}
	buffer := make([]byte, streamBuffer)
	for _, f := range files {
		path := c.fs.PathJoin(c.dir, f.name)
		content, err := c.fs.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(f.write(w, content, buffer), content.Close()); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// Close removes the checkpoint.
func (c *Checkpoint) Close() error {
	var err error
	if c.db != nil {
		err = c.db.Close()
		c.db = nil
	}
	err = errors.Join(err, c.copies.remove(c.fs, c.dir))
	// Even if the files remain, rewriting must not wait for them forever.
	if c.origin != nil {
		c.origin.checkpoints.Add(-1)
		c.origin = nil
	}
	return err
}

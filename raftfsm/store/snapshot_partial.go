package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
)

// unfinishedPrefix marks a file that isn't checked and synced yet. No name in a stream begins with it.
const unfinishedPrefix = "."

// Partial is a snapshot that may arrive in several streams, even across restarts. It keeps erasures pending
// until Discard or [Store.Swap]. It isn't safe for concurrent use.
//
// Invariant: a file only gets its name once it has matched its checksum and is synced. So after any crash,
// the names in the directory tell what has arrived.
type Partial struct {
	store *Store
	dir   string
}

// Partial returns the snapshot with an id, which must stand for exactly one [Checkpoint]. It creates nothing.
func (s *Store) Partial(id string) (*Partial, error) {
	if !plainName(id) {
		return nil, fmt.Errorf("%w: %q isn't the id of a snapshot", oncelog.ErrInvalid, id)
	}
	return &Partial{store: s, dir: s.fs.PathJoin(s.dir, partialPrefix+id)}, nil
}

// LeftPartial returns the id of the partial snapshot that [Open] has found, or "". The caller must complete or
// discard that snapshot.
func (s *Store) LeftPartial() string { return s.leftPartial }

// Tables returns the names and the total size of the tables that have arrived. It removes all other files.
// Those are few, and Verify might not notice if the disk had damaged them in the meantime.
func (p *Partial) Tables() (tables []string, size int64, err error) {
	disk := p.store.fs
	names, err := disk.List(p.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, 0, err
	}
	for _, name := range names {
		path := disk.PathJoin(p.dir, name)
		if !strings.HasSuffix(name, ".sst") || strings.HasPrefix(name, unfinishedPrefix) {
			if err := disk.Remove(path); err != nil {
				return nil, 0, err
			}
			continue
		}
		info, err := disk.Stat(path)
		if err != nil {
			return nil, 0, err
		}
		tables = append(tables, name)
		size += info.Size()
	}
	return tables, size, nil
}

// Receive adds the files of a stream from [Checkpoint.WriteWithout], and calls arrived with the size of each.
// After an error, the complete files stay. It reads nothing beyond the stream.
func (p *Partial) Receive(r io.Reader, arrived func(size int64)) error {
	s := p.store
	if err := s.checkFailed(); err != nil {
		return err
	}
	s.copies.add(p.dir, 0) // the sender may not have purged anything
	if err := s.fs.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	if err := durable.Sync(s.fs.OpenDir(s.dir)); err != nil {
		return err
	}
	if err := p.receiveFiles(r, arrived); err != nil {
		return err
	}
	return durable.Sync(s.fs.OpenDir(p.dir))
}

func (p *Partial) receiveFiles(r io.Reader, arrived func(size int64)) (err error) {
	files, left, err := readHeader(r)
	if err != nil {
		return fmt.Errorf("header of the snapshot: %w", err)
	}
	// Each file is synced while the next one arrives.
	var syncing errgroup.Group
	defer func() { err = cmp.Or(syncing.Wait(), err) }()
	buffer := make([]byte, streamBuffer)
	last := ""
	for range files {
		// A copy can take hours, in which something else may use up the room.
		if _, err := p.store.CheckSpace(uint64(max(left, 0))); err != nil {
			return err
		}
		f, err := readFileHead(r, max(left, 0), last)
		if err != nil {
			return err
		}
		file, err := p.receiveFile(f, r, buffer)
		if err != nil {
			return fmt.Errorf("file %q of the snapshot: %w", f.name, err)
		}
		if err := syncing.Wait(); err != nil {
			return errors.Join(err, file.Close())
		}
		syncing.Go(func() error { return p.finishFile(f, file, arrived) })
		last = f.name
		left -= f.entryLen()
	}
	return nil
}

// receiveFile writes and checks a file. It returns the file open, and not synced.
func (p *Partial) receiveFile(f streamedFile, r io.Reader, buffer []byte) (vfs.File, error) {
	disk := p.store.fs
	unfinished := disk.PathJoin(p.dir, unfinishedPrefix+f.name)
	file, err := disk.Create(unfinished, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	err = readFile(f, r, func(_ streamedFile, body io.Reader) error {
		_, err := copyThrough(buffer, file, body)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// finishFile syncs and closes a file, and gives it its name.
func (p *Partial) finishFile(f streamedFile, file vfs.File, arrived func(size int64)) error {
	disk := p.store.fs
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := disk.Rename(disk.PathJoin(p.dir, unfinishedPrefix+f.name), disk.PathJoin(p.dir, f.name)); err != nil {
		return err
	}
	arrived(f.size)
	return nil
}

// Verify checks the snapshot like [Store.Receive], after a Receive has succeeded. It often calls report with the
// share of its work that is done. The result has the same files as p.
func (p *Partial) Verify(ctx context.Context, report func(share float64)) (*Incoming, error) {
	i := &Incoming{store: p.store, dir: p.dir}
	if err := i.verify(ctx, report); err != nil {
		return nil, i.blame(err, "the sender, and then the receiver's disk")
	}
	return i, nil
}

// Discard removes the snapshot. If ctx ends first, the rest is still a partial snapshot.
func (p *Partial) Discard(ctx context.Context) error {
	if err := p.store.removeDatabase(ctx, p.dir); err != nil {
		return err
	}
	p.store.copies.forget(p.dir)
	return nil
}

// CheckSpace returns the free space that the disk needs for size more bytes and [Options.DiskReserve]. If it has
// less, the error is an [oncelog.ErrDiskFull].
func (s *Store) CheckSpace(size uint64) (needed uint64, err error) {
	return size + s.opts.DiskReserve, checkDiskSpace(s.fs, s.dir, size, s.opts.DiskReserve)
}

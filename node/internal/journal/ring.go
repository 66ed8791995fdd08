package journal

import (
	"errors"
	"math"
	"math/rand/v2"

	"github.com/hashicorp/raft"
)

// ring writes records to a file. It isn't safe for concurrent use.
type ring struct {
	layout
	file File
	// next is the number of the next page.
	next uint64
	// body and record are reused for each write.
	body, record []byte
}

// createRing creates a file of a new generation, and fills it. Records then only overwrite blocks, so a sync
// has nothing else to write. On a slow disk, that takes long, so each operation is a step of its own.
func createRing(disk Disk, pages uint64, step func(operation func() error) error) (*ring, error) {
	r := &ring{layout: layout{generation: 1 + rand.Uint64N(math.MaxUint64), pages: pages}}
	err := step(func() (err error) {
		r.file, err = disk.Create()
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := r.fill(step); err != nil {
		return nil, errors.Join(err, r.file.Close())
	}
	return r, nil
}

// fill writes one lap of empty records.
func (r *ring) fill(step func(operation func() error) error) error {
	// Linux caches what was written together as one unit, and each later write would dirty all of it. So
	// each page gets a write of its own.
	for range r.pages {
		if err := step(func() error { return r.write(nil) }); err != nil {
			return err
		}
	}
	return step(r.file.Sync)
}

// append writes entries as the next record, and syncs it. After an error, the ring must not be used again:
// another attempt could leave the sectors of two records under one number.
func (r *ring) append(entries []*raft.Log) error {
	if err := r.write(entries); err != nil {
		return err
	}
	return r.file.Sync()
}

// write writes entries as the next record.
func (r *ring) write(entries []*raft.Log) error {
	r.body = appendBody(r.body[:0], entries)
	r.record = r.appendRecord(r.record[:0], r.next, r.body)
	// A record that reaches the end of the file continues at its beginning.
	for rest := r.record; len(rest) > 0; {
		at := r.next % r.pages
		pages := min(uint64(len(rest)/pageBytes), r.pages-at)
		if _, err := r.file.WriteAt(rest[:pages*pageBytes], int64(at*pageBytes)); err != nil {
			return err
		}
		rest = rest[pages*pageBytes:]
		r.next += pages
	}
	return nil
}

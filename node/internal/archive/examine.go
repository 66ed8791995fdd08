package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// examineTimeout bounds the download of one segment, so that a file in trouble can't hold up the backups.
	examineTimeout = 2 * time.Minute
	// A replaced log may still be running, so its manual changes are only listed from so many files and bytes.
	listedFiles = 100
	listedBytes = 32 << 20
)

// content is what the rules need to know about a segment, beyond its name.
type content struct {
	// hashes has the entries at which other files end, by their indexes.
	hashes map[uint64]uint64
	// lastChange is the last entry that isn't routine, except for a markResumed, and lastResumed is the last such mark.
	// Each may be 0.
	lastChange, lastResumed uint64
	lastChangeHash          uint64
	manual                  []Change
}

// examiner reads the segments that overlap, and those that a replaced log has added. Most folders have only a few.
type examiner struct {
	place *watched
	// describe returns the manual changes in an entry. It's nil if nobody asks for them.
	describe func(*raft.Log) []string
	// known and earlier have the results of this examination and of the one before, by path.
	known, earlier map[string]*content
}

// examine completes a catalog. It only fails if ctx ends, because an old segment may be in cold storage.
func (e *examiner) examine(ctx context.Context, c catalog) error {
	e.earlier = e.known
	e.known = make(map[string]*content)
	for _, d := range c {
		d.unexamined = errors.Join(e.readOverlaps(ctx, d), e.readAdded(ctx, d))
		d.branches = d.findBranches()
	}
	return context.Cause(ctx)
}

func (e *examiner) readOverlaps(ctx context.Context, d *folder) error {
	overlaps := d.overlaps()
	for _, f := range slices.Backward(d.segments) {
		if len(overlaps[f]) == 0 {
			continue
		}
		if err := e.read(ctx, f, overlaps[f]); err != nil {
			return err
		}
	}
	return nil
}

// readAdded reads what a folder has got since it was replaced.
func (e *examiner) readAdded(ctx context.Context, d *folder) error {
	through, ok := d.replacedThrough()
	if !ok {
		return nil
	}
	return e.readAfter(ctx, d, through)
}

// readAfter reads the segments after an entry, at least up to the first change.
func (e *examiner) readAfter(ctx context.Context, d *folder, through uint64) error {
	size, hasChanged := int64(0), false
	for i, f := range d.chain(through) {
		if hasChanged && (e.describe == nil || i >= listedFiles || size >= listedBytes) {
			break
		}
		if err := e.read(ctx, f, nil); err != nil {
			return err
		}
		size += f.size
		hasChanged = hasChanged || f.hasChangeAfter(through)
	}
	return nil
}

// read sets a segment's content, with the hashes of some entries. A damaged segment stays without content.
func (e *examiner) read(ctx context.Context, f *file, wanted []uint64) (err error) {
	if f.content != nil {
		return nil
	}
	path := f.in.pathOf(f)
	found := e.earlier[path]
	if found == nil || slices.ContainsFunc(wanted, func(index uint64) bool { return found.hashes[index] == 0 }) {
		found, err = e.download(ctx, f, wanted)
	}
	if err != nil && !isDamage(err) {
		return fmt.Errorf("%s: %w", path, err)
	}
	f.content = found
	e.known[path] = found
	return nil
}

func (e *examiner) download(ctx context.Context, f *file, wanted []uint64) (*content, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	segment, err := openSegment(ctx, e.place, f)
	if err != nil {
		return nil, err
	}
	found := &content{hashes: map[uint64]uint64{segment.First - 1: segment.HashBefore}}
	for segment.hasMore() {
		entry, err := segment.read()
		if err != nil {
			return nil, err
		}
		if slices.Contains(wanted, entry.Index) {
			found.hashes[entry.Index] = hashOf(entry)
		}
		if !raftfsm.IsRoutineExcept(entry, markResumed) {
			found.lastChange, found.lastChangeHash = entry.Index, hashOf(entry)
		} else if !raftfsm.IsRoutine(entry) {
			found.lastResumed = entry.Index
		}
		if e.describe != nil {
			for _, text := range e.describe(entry) {
				found.manual = append(found.manual, Change{Entry: entry.Index, Text: text})
			}
		}
	}
	return found, nil
}

// openSegment downloads a listed segment, and verifies it.
func openSegment(ctx context.Context, from *watched, f *file) (*segmentReader, error) {
	d := download{file: f}
	if err := d.fetch(ctx, from, f.in.pathOf(f)); err != nil {
		return nil, err
	}
	s := new(segmentReader)
	return s, d.openWith(s)
}

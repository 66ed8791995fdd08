package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// A day has thousands of small segments, so several are downloaded at the same time.
	aheadFiles = 16
	aheadBytes = 8 << 20
)

// source is a folder that is being restored.
type source struct {
	place *watched
	// folder lacks the files that turned out to be damaged, and damage has an error for each of them.
	folder *folder
	damage []error
}

// isDamage tells a bad file from a place that can't be reached. Only another file helps with the first.
func isDamage(err error) bool {
	return errors.Is(err, oncelog.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)
}

// reject leaves out a file that couldn't be read. It returns an error if that wasn't the file's fault.
func (s *source) reject(f *file, err error) error {
	err = fmt.Errorf("%s: %w", s.folder.pathOf(f), err)
	if !isDamage(err) {
		return err
	}
	s.damage = append(s.damage, err)
	s.folder = s.folder.without(f)
	return nil
}

// withDamage puts the damaged files before the error that they have led to.
func (s *source) withDamage(err error) error { return errors.Join(errors.Join(s.damage...), err) }

// entryReader returns each entry of a folder once and in order. The state machine wouldn't notice a missing
// entry, or one from another history, so the reader checks that.
type entryReader struct {
	*source
	// at is the last entry that was returned. Its hash is only up to date at the end of a segment.
	at point
	// last is the folder's last entry.
	last    uint64
	segment segmentReader
	// ahead has the segments that are being downloaded, and planned those after them.
	ahead   []*download
	planned []*file
}

type download struct {
	*task
	file *file
	data bytes.Buffer
}

func newEntryReader(s *source, after point, last uint64) *entryReader {
	return &entryReader{source: s, at: after, last: last, planned: s.folder.chain(after.index), segment: segmentReader{next: 1}}
}

// read returns the next entry, and the digest after it if the folder has one. It returns io.EOF at the end.
func (r *entryReader) read(ctx context.Context) (entry *raft.Log, digest raftfsm.Digest, err error) {
	if r.at.index == r.last {
		return nil, digest, io.EOF
	}
	if !r.segment.hasMore() {
		if err := r.openNext(ctx); err != nil {
			return nil, digest, err
		}
	}
	if entry, err = r.segment.read(); err != nil {
		return nil, digest, err
	}
	r.at.index = entry.Index
	r.at.time = max(r.at.time, raftfsm.StampOf(entry))
	if r.segment.hasMore() {
		return entry, digest, nil
	}
	r.at.hash = hashOf(entry)
	return entry, r.segment.Digest, nil
}

// openNext opens an intact segment with the next entry.
func (r *entryReader) openNext(ctx context.Context) error {
	for {
		r.downloadAhead(ctx)
		if len(r.ahead) == 0 {
			return r.withDamage(r.folder.gapAfter(r.at.index))
		}
		next := r.ahead[0]
		r.ahead = slices.Delete(r.ahead, 0, 1)
		err := r.open(next)
		if err == nil {
			return nil
		}
		if err := r.reject(next.file, err); err != nil {
			return err
		}
		r.stop()
		r.planned = r.folder.chain(r.at.index)
	}
}

// open waits for a segment, and skips the entries that were already returned.
func (r *entryReader) open(d *download) error {
	<-d.ended
	if d.err != nil {
		return d.err
	}
	s := &r.segment
	if err := d.openWith(s); err != nil {
		return err
	}
	hash := s.HashBefore
	for s.next <= r.at.index {
		entry, err := s.read()
		if err != nil {
			return err
		}
		hash = hashOf(entry)
	}
	if hash != r.at.hash {
		return fmt.Errorf("%w: it continues another history at entry %d", oncelog.ErrCorrupt, r.at.index)
	}
	return nil
}

func (r *entryReader) downloadAhead(ctx context.Context) {
	size := int64(0)
	for _, d := range r.ahead {
		size += d.file.size
	}
	for len(r.planned) > 0 && len(r.ahead) < aheadFiles && size < aheadBytes {
		d := &download{file: r.planned[0]}
		path := r.folder.pathOf(d.file)
		d.task = startTask(ctx, func(ctx context.Context) error { return d.fetch(ctx, r.place, path) })
		r.ahead = append(r.ahead, d)
		r.planned = r.planned[1:]
		size += d.file.size
	}
}

func (d *download) fetch(ctx context.Context, from *watched, path string) error {
	if d.file.size > 2*maxEntryBytes {
		return fmt.Errorf("%w: it's too large for a segment", oncelog.ErrCorrupt)
	}
	d.data.Grow(int(d.file.size))
	return from.download(ctx, path, &d.data)
}

var errMisnamed = fmt.Errorf("%w: its content doesn't match its name", oncelog.ErrCorrupt)

// openWith verifies the segment that was fetched.
func (d *download) openWith(s *segmentReader) error {
	if err := s.open(d.data.Bytes()); err != nil {
		return err
	}
	if s.First != d.file.first || s.Last != d.file.end.index || s.LastHash != d.file.end.hash {
		return errMisnamed
	}
	return nil
}

// stop ends the downloads.
func (r *entryReader) stop() {
	for _, d := range r.ahead {
		d.stop()
	}
	r.ahead = nil
}

package fieldindex

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Part is a range of ids that the index covers with one file, one tail or one gap, or doesn't cover at all.
type Part struct {
	layout.IDRange
	IsIndexed bool
	// Times encloses the timestamps of the live and the erased events.
	Times layout.Span
	// At most one of these is set.
	File *File
	tail *tail
}

// PartAt returns the part with an id, as a query with this horizon can use it. It doesn't read the disk.
func (x *Index) PartAt(id uint64, h *view.Horizon) Part {
	if gap, ok := x.GapAt(id, h); ok {
		return Part{IDRange: gap, IsIndexed: true, Times: layout.Never}
	}
	first, last := x.RangeOf(id)
	rest := layout.IDRange{First: first, Last: last}
	if f := x.FileFor(first, h); f != nil {
		if id <= f.Last {
			return Part{IDRange: layout.IDRange{First: first, Last: f.Last}, IsIndexed: true, Times: f.Times(), File: f}
		}
		rest.First = f.Last + 1
	}
	// The file may have grown into the tail, or may be gone.
	if t := x.tailFor(first, h); t != nil && t.First <= rest.First && rest.First <= t.Last {
		if id <= t.Last {
			return Part{IDRange: layout.IDRange{First: rest.First, Last: t.Last}, IsIndexed: true, Times: t.times, tail: t}
		}
		rest.First = t.Last + 1
	}
	return Part{IDRange: rest, Times: layout.Always}
}

// Renew returns a part with its range's current file. While events arrive, the builder keeps replacing the newest
// file with a longer one, and deletes the old one.
func (x *Index) Renew(p Part, h *view.Horizon) Part {
	if p.File == nil {
		return p
	}
	if f := x.FileFor(p.File.First, h); f != nil && f.Last >= p.Last {
		p.File = f
	}
	return p
}

// Find returns the events of a part that may have a value from each list of hashes. It ignores a list with more than
// limit events. ok is false if that leaves no list, or if the part isn't indexed or can't be read.
func (x *Index) Find(p Part, required [][]uint64, limit int) (common Candidates, ok bool) {
	switch {
	case p.File != nil:
		file := x.NewScatteredReader(p.File)
		defer func() { _ = file.Close() }() // It was only read.
		s := search{bucket: NewReader(file, &p.File.Header).Bucket, origin: p.File.First, ids: p.IDRange, limit: limit}
		common, ok, err := s.findCommon(required)
		if err != nil {
			x.NoteFailure(p.File, err)
		}
		return common, ok
	case p.tail != nil:
		bucket := func(number int) ([]byte, error) { return p.tail.table[number], nil }
		common, ok, _ = search{bucket: bucket, origin: p.tail.First, ids: p.IDRange, limit: limit}.findCommon(required)
		return common, ok
	}
	return nil, p.IsIndexed
}

// search looks for hashes in the table of a file or a tail.
type search struct {
	bucket func(number int) (entries []byte, err error)
	// origin is the id with the offset 0.
	origin uint64
	// The search wants up to limit events among ids.
	ids   layout.IDRange
	limit int
}

func (s search) findCommon(required [][]uint64) (common Candidates, ok bool, err error) {
	for _, hashes := range required {
		switch found, areFew, err := s.find(hashes); {
		case err != nil:
			return nil, false, err
		case areFew && ok:
			common = slices.DeleteFunc(common, found.lacks)
		case areFew:
			common, ok = found, true
		}
	}
	return common, ok, nil
}

// find returns the events with one of the hashes. ok is false if there are more than the limit.
func (s search) find(hashes []uint64) (found Candidates, ok bool, err error) {
	for _, hash := range hashes {
		bucket, tag := splitHash(hash)
		entries, err := s.bucket(bucket)
		if err != nil {
			return nil, false, err
		}
		// Counting first saves collecting the events of a frequent value only to drop them.
		count := 0
		for range s.candidates(entries, tag) {
			count++
			if len(found)+count > s.limit {
				return nil, false, nil
			}
		}
		found = slices.AppendSeq(slices.Grow(found, count), s.candidates(entries, tag))
	}
	found.Sort()
	return found, true, nil
}

// candidates yields the wanted events among a bucket's entries.
func (s search) candidates(entries []byte, tag uint32) iter.Seq[Candidate] {
	return func(yield func(Candidate) bool) {
		for rest := entries; len(rest) >= EntryLen; rest = rest[EntryLen:] {
			offset := binary.BigEndian.Uint32(rest) ^ tag
			if offset >= MaxFileIDs { // the tags differ
				continue
			}
			id := s.origin + uint64(offset)
			if id < s.ids.First || id > s.ids.Last {
				continue
			}
			if !yield(Candidate{ID: id, block: id - uint64(binary.BigEndian.Uint16(rest[4:]))}) {
				return
			}
		}
	}
}

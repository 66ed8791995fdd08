package store

import (
	"context"
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/raftfsm/internal/column"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// With [Options.Columns], each file of the field index ends with columns, which package column describes. They are
// built in the same pass, and are dropped with their file. Unlike the index's hashes, they contain plain values, so
// the rules for erased events matter all the more. parallel_columns.go reads them.

// indexID identifies what the index's files contain. Without columns, it's what version 0.7.0 has, which sweeps
// any other files away.
func (s *Store) indexID() uint64 {
	if s.columns == nil {
		return s.indexed.ID()
	}
	names := []byte{column.Version}
	for _, f := range s.columns {
		names = binary.AppendUvarint(append(names, byte(f.Origin)), uint64(len(f.Path)))
		names = append(names, f.Path...)
	}
	return s.indexed.ID() + xxhash.Sum64(names)
}

// readDirectory returns the directory of a file's columns.
func (s *Store) readDirectory(file io.ReaderAt, h *indexHeader) (*column.Directory, error) {
	return column.ReadDirectory(file, int64(h.Size), len(s.columns), Checksum(h.encode()))
}

// columnsBuilder collects the columns of a file.
type columnsBuilder struct {
	*column.Builder
	values *eval.Reader
	fields int
}

// newColumnsBuilder returns nil if the store has no columns.
func (s *Store) newColumnsBuilder(h *indexHeader) *columnsBuilder {
	if s.columns == nil {
		return nil
	}
	return &columnsBuilder{
		Builder: column.NewBuilder(len(s.columns), int(h.Last-h.First+1)),
		values:  eval.NewReader(s.columns...), fields: len(s.columns),
	}
}

func (b *columnsBuilder) add(offset int, e *eval.Event) {
	b.Add(offset, e.Timestamp)
	b.values.Load(e)
	for field := range b.fields {
		if v := b.values.Value(field); !v.Missing() {
			b.Set(offset, field, v.ColumnValue())
		}
	}
}

// addErased only keeps the topic and the timestamp, as a purged block does.
func (b *columnsBuilder) addErased(offset int, e *eval.Event) {
	b.Add(offset, e.Timestamp)
	topic := eval.Value{Kind: eval.String, Raw: e.Topic}
	b.Set(offset, eval.TopicColumn, topic.ColumnValue())
}

// encode encodes one column in each step. It does nothing if b is nil.
func (b *columnsBuilder) encode(ctx context.Context, pace Pace) error {
	for more := b != nil; more; {
		err := pace(ctx, func() error {
			more = b.EncodeNext()
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Coverage reports how far the index's files have come.
type Coverage struct {
	// Covered and Uncovered count the positions from the first that retention has kept.
	Covered, Uncovered uint64
	// The files cover all events starting with the position Since, except the newest.
	Since uint64
	// Bytes is the size of the files.
	Bytes uint64
}

// Coverage returns the zero value if the store has neither an index nor columns.
func (s *Store) Coverage() (c Coverage) {
	x := s.index.Load()
	if x == nil {
		return c
	}
	from, newest := s.currentHorizon().First, s.LastID()
	c.Since = newest + 1
	hasGap := false
	for last := newest; last >= from; {
		if gap, ok := x.gapAt(last, s.currentHorizon()); ok {
			start := max(gap.First, from)
			if !hasGap {
				c.Since = start
			}
			c.Covered += last - start + 1
			last = start - 1
			continue
		}
		first, _ := x.rangeOf(last)
		start := max(first, from)
		f := x.file(first)
		if f != nil {
			c.Bytes += uint64(f.Size)
		}
		covered := uint64(0)
		if f != nil && f.verified.Load() && f.Last >= start {
			covered = min(f.Last, last) - start + 1
		}
		// The newest range is always a little behind.
		hasGap = hasGap || covered <= last-start && c.Covered > 0
		if covered > 0 && !hasGap {
			c.Since = start
		}
		c.Covered += covered
		c.Uncovered += last - start + 1 - covered
		last = first - 1
	}
	return c
}

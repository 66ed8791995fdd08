package fieldindex

import (
	"context"
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog/raftfsm/internal/column"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// With [Config.Columns], each file of the field index ends with columns, which package column describes. They are
// built in the same pass, and are dropped with their file. Unlike the index's hashes, they contain plain values, so
// the rules for erased events matter all the more. Package read reads them.

// indexID identifies what the index's files contain. Without columns, it's what version 0.7.0 has, which sweeps
// any other files away.
func (ix *Indexer) indexID() uint64 {
	if ix.columns == nil {
		return ix.indexed.ID()
	}
	names := []byte{column.Version}
	for _, f := range ix.columns {
		names = binary.AppendUvarint(append(names, byte(f.Origin)), uint64(len(f.Path)))
		names = append(names, f.Path...)
	}
	return ix.indexed.ID() + xxhash.Sum64(names)
}

// readDirectory returns the directory of a file's columns.
func (ix *Indexer) readDirectory(file io.ReaderAt, h *Header) (*column.Directory, error) {
	return column.ReadDirectory(file, int64(h.Size), len(ix.columns), layout.Checksum(h.encode()))
}

// columnsBuilder collects the columns of a file.
type columnsBuilder struct {
	*column.Builder
	values *eval.Reader
	fields int
}

// newColumnsBuilder returns nil if the store has no columns.
func (ix *Indexer) newColumnsBuilder(h *Header) *columnsBuilder {
	if ix.columns == nil {
		return nil
	}
	return &columnsBuilder{
		Builder: column.NewBuilder(len(ix.columns), int(h.Last-h.First+1)),
		values:  eval.NewReader(ix.columns...), fields: len(ix.columns),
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
func (b *columnsBuilder) encode(ctx context.Context, pace view.Pace) error {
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

// DictionaryBytes returns the size of the dictionaries of some columns.
func (f *File) DictionaryBytes(fields []int) (bytes int) {
	for _, field := range fields {
		bytes += f.Columns.DictionaryBytes(field)
	}
	return bytes
}

package parquetfile

import (
	"cmp"
	"io"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress/zstd"

	"github.com/oncelog/oncelog/raftfsm/query"
)

const (
	// rowGroupBytes is the size before compression at which a row group ends. A whole row group is in memory.
	rowGroupBytes = 24 << 20
	// A text of more than longText bytes counts dictionaryCopies times as much toward that size. It probably
	// doesn't repeat, and the library needs several copies of a dictionary to build and write it.
	longText         = 100
	dictionaryCopies = 6
)

// codec is shared, because it reuses its compressors.
var codec = &zstd.Codec{Level: zstd.SpeedFastest}

// Tally counts what happened to the values of a column.
type Tally struct {
	Column
	// Found is the number of events that have the field. Of their values, Rounded had too many places, and
	// Skipped became NULL, the first at the position FirstSkipped.
	Found        uint64 `json:"found"`
	Rounded      uint64 `json:"rounded"`
	Skipped      uint64 `json:"skipped"`
	FirstSkipped uint64 `json:"first_skipped,omitempty"`
}

// Add adds the counts of a later file.
func (t *Tally) Add(later Tally) {
	t.Found += later.Found
	t.Rounded += later.Rounded
	t.Skipped += later.Skipped
	t.FirstSkipped = cmp.Or(t.FirstSkipped, later.FirstSkipped)
}

// Writer writes one file. No value makes it fail.
type Writer struct {
	file    *parquet.GenericWriter[any]
	fields  *query.Fields
	tallies []Tally
	// values has each column's values during a Write. converted holds the bytes that aren't in Write's argument.
	values    [][]parquet.Value
	converted []byte
	// groupBytes is the size of the current row group.
	groupBytes int
}

// NewWriter starts a file with the fixed columns, followed by the given ones. It doesn't buffer out.
func NewWriter(out io.Writer, columns []Column) (*Writer, error) {
	w := &Writer{values: make([][]parquet.Value, fixedColumns+len(columns))}
	var names []string
	for _, c := range columns {
		names = append(names, c.Field)
		w.tallies = append(w.tallies, Tally{Column: c})
	}
	var err error
	if w.fields, err = query.NewFields(names...); err != nil {
		return nil, err
	}
	w.file = newFile(out, fieldsWith(columns))
	return w, nil
}

func newFile(out io.Writer, fields []parquet.Field) *parquet.GenericWriter[any] {
	return parquet.NewGenericWriter[any](out,
		parquet.NewSchema("event", orderedGroup{fields: fields}), parquet.Compression(codec), parquet.WriteBufferSize(0),
		// The library's defaults, version 2 and delta encoding, break Spark 3.2 and Iceberg's reader.
		parquet.DataPageVersion(1), parquet.DefaultEncoding(&parquet.Plain),
		// Without statistics, each page would claim to have no NULLs. They stay small, because texts of any
		// length have fixed [bounds].
		parquet.DataPageStatistics(true),
		// The library would cut the bounds of an event_id or a source in the middle of a character.
		parquet.ColumnIndexSizeLimit(func([]string) int { return math.MaxInt }),
	)
}

// Write adds whole events from [AppendEvent].
func (w *Writer) Write(events []byte) (int, error) {
	if len(events) == 0 {
		return 0, nil
	}
	w.converted = w.converted[:0]
	var e event
	for rest := events; len(rest) > 0; {
		rest = e.cut(rest)
		w.addFixed(&e)
		w.addFields(&e)
	}
	for i, column := range w.file.ColumnWriters() {
		if _, err := column.WriteRowValues(w.values[i]); err != nil {
			return 0, err
		}
		w.values[i] = w.values[i][:0]
	}
	w.groupBytes += len(events) + len(w.converted)
	if w.groupBytes < rowGroupBytes {
		return len(events), nil
	}
	w.groupBytes = 0
	return len(events), w.file.Flush()
}

// Close completes the file.
func (w *Writer) Close() error { return w.file.Close() }

// Tallies returns the counts for the columns that NewWriter was given.
func (w *Writer) Tallies() []Tally { return w.tallies }

func (w *Writer) addFixed(e *event) {
	w.add(idColumn, parquet.Int64Value(int64(e.ID)))
	w.add(topicColumn, parquet.ByteArrayValue(e.Topic))
	w.add(eventIDColumn, parquet.ByteArrayValue(e.EventID))
	w.add(sourceColumn, parquet.ByteArrayValue(e.Source))
	w.add(timestampColumn, parquet.Int64Value(e.timestampMicros))
	w.add(processedAtColumn, parquet.Int64Value(e.processedAtMicros))
	w.add(payloadColumn, parquet.ByteArrayValue(e.Payload))
}

func (w *Writer) addFields(e *event) {
	w.fields.Load(&e.Event)
	var skipped []string
	for i := range w.tallies {
		text, ok := w.fields.Text(i)
		if !ok {
			w.addNullable(fixedColumns+i, parquet.NullValue())
			continue
		}
		t := &w.tallies[i]
		value, isRounded := w.convert(text, t.Type)
		w.addNullable(fixedColumns+i, value)
		if t.Type == stringType && len(text) > longText {
			w.groupBytes += (dictionaryCopies - 1) * len(text)
		}
		t.Found++
		if isRounded {
			t.Rounded++
		}
		if value.IsNull() {
			t.Add(Tally{Skipped: 1, FirstSkipped: e.ID})
			skipped = append(skipped, t.Name)
		}
	}
	names := parquet.NullValue()
	if len(skipped) > 0 {
		names = parquet.ByteArrayValue([]byte(strings.Join(skipped, ",")))
	}
	w.addNullable(skippedColumn, names)
}

func (w *Writer) add(column int, v parquet.Value) { w.values[column] = append(w.values[column], v) }

func (w *Writer) addNullable(column int, v parquet.Value) {
	if !v.IsNull() {
		v = v.Level(0, 1, column)
	}
	w.add(column, v)
}

// convert returns the value of a field's text, or NULL if the type has no such value.
func (w *Writer) convert(text []byte, t Type) (_ parquet.Value, isRounded bool) {
	start := len(w.converted)
	switch t {
	case stringType:
		if utf8.Valid(text) { // engines reject a whole file for one invalid string
			w.converted = append(w.converted, text...)
			return parquet.ByteArrayValue(w.converted[start:]), false
		}
	case booleanType:
		if string(text) == "true" || string(text) == "false" {
			return parquet.BooleanValue(string(text) == "true"), false
		}
	case integerType:
		if n, isRounded, ok := scaled(text, 0); ok && n.isInt64() {
			return parquet.Int64Value(int64(n.lo)), isRounded
		}
	default:
		if n, isRounded, ok := scaled(text, t.scale()); ok {
			w.converted = n.appendTo(w.converted)
			return parquet.FixedLenByteArrayValue(w.converted[start:]), isRounded
		}
	}
	return parquet.NullValue(), false
}

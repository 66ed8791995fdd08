package parquetfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/oncelog/oncelog"
)

// Content is the bytes of a file.
type Content interface {
	io.ReaderAt
	Size() int64
}

// Read calls use with each event of a file, and returns the columns after the fixed ones, without their
// fields. It relies only on the schema and the rows, because an engine may have rewritten the file.
func Read(content Content, use func(oncelog.Record)) (columns []Column, _ error) {
	err := withFile(content, func(f *parquet.File) error {
		for _, field := range f.Schema().Fields()[fixedColumns:] {
			if field.Name() != FolderKey { // DuckDB adds it by default when it rewrites a file
				columns = append(columns, Column{Name: field.Name(), Type: typeOf(field)})
			}
		}
		return eachRow(f, func(_ parquet.Row, r oncelog.Record) error {
			use(r)
			return nil
		})
	})
	return columns, err
}

// HasEvents reports whether some content is a Parquet file that starts with the fixed columns.
func HasEvents(content Content) bool {
	return withFile(content, func(*parquet.File) error { return nil }) == nil
}

// FilledColumns returns the names of the columns after the fixed ones that aren't NULL in all rows.
func FilledColumns(content Content) (names []string, _ error) {
	err := withFile(content, func(f *parquet.File) error {
		for _, group := range f.Metadata().RowGroups {
			for _, chunk := range group.Columns[fixedColumns:] {
				if chunk.MetaData.Statistics.NullCount < chunk.MetaData.NumValues {
					names = append(names, chunk.MetaData.PathInSchema[0])
				}
			}
		}
		return nil
	})
	return names, err
}

// withFile calls use with a file that starts with the fixed columns.
func withFile(content Content, use func(*parquet.File) error) (err error) {
	// The footer has no checksum, and the library panics if it contradicts itself.
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("%v", problem)
		}
	}()
	f, err := parquet.OpenFile(content, content.Size(), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return err
	}
	if err := checkFields(f.Schema().Fields()); err != nil {
		return err
	}
	return use(f)
}

func checkFields(fields []parquet.Field) error {
	for _, f := range fields {
		if !f.Leaf() || f.Repeated() {
			return fmt.Errorf("the column %s is a list or a structure", f.Name())
		}
	}
	for i, want := range fixedFields {
		if i >= len(fields) || fields[i].Name() != want.Name() || typeOf(fields[i]) != typeOf(want) {
			return fmt.Errorf("column %d should be %s, with the type %s", i+1, want.Name(), typeOf(want))
		}
	}
	return nil
}

// typeOf returns Parquet's name for a type that no [Column] can have.
func typeOf(node parquet.Node) Type {
	if logical := node.Type().LogicalType(); logical != nil {
		if d, ok := logical.Value.(*format.DecimalType); ok && d.Precision == precision {
			return decimalType(int(d.Scale))
		}
	}
	switch name := node.Type().String(); name {
	case "STRING":
		return stringType
	case "INT64", "INT(64,true)":
		return integerType
	case "BOOLEAN":
		return booleanType
	default:
		return Type(name)
	}
}

// eachRow calls use with each row and its event. The row is only valid during the call.
func eachRow(f *parquet.File, use func(parquet.Row, oncelog.Record) error) error {
	for _, group := range f.RowGroups() {
		if err := readGroup(group, use); err != nil {
			return err
		}
	}
	return nil
}

func readGroup(group parquet.RowGroup, use func(parquet.Row, oncelog.Record) error) error {
	rows := group.Rows()
	defer func() { _ = rows.Close() }() // it only reads
	row := make([]parquet.Row, 1)
	for range group.NumRows() {
		n, err := rows.ReadRows(row)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}
		r := recordOf(row[0])
		if slices.ContainsFunc(row[0][:skippedColumn], parquet.Value.IsNull) || r.Validate() != nil {
			return fmt.Errorf("the row with the id %d lacks a part of its event, such as the payload", r.ID)
		}
		if err := use(row[0], r); err != nil {
			return err
		}
	}
	return nil
}

func recordOf(row parquet.Row) oncelog.Record {
	return oncelog.Record{
		ID:          row[idColumn].Uint64(),
		ProcessedAt: time.UnixMicro(row[processedAtColumn].Int64()).UTC(),
		Event: oncelog.Event{
			Topic:     string(row[topicColumn].ByteArray()),
			EventID:   string(row[eventIDColumn].ByteArray()),
			Source:    string(row[sourceColumn].ByteArray()),
			Timestamp: time.UnixMicro(row[timestampColumn].Int64()).UTC(),
			Payload:   bytes.Clone(row[payloadColumn].ByteArray()),
		},
	}
}

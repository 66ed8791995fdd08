package parquetfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/oncelog/oncelog"
)

// Read calls use with each event of a file, and returns the columns after the fixed ones, without their
// fields. It relies only on the schema and the rows, because an engine may have rewritten the file.
func Read(content []byte, use func(oncelog.Record)) (columns []Column, err error) {
	// The footer has no checksum, and the library panics if it contradicts itself.
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("%v", problem)
		}
	}()
	f, err := parquet.OpenFile(bytes.NewReader(content), int64(len(content)),
		parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, err
	}
	if columns, err = columnsOf(f.Schema().Fields()); err != nil {
		return nil, err
	}
	for _, group := range f.RowGroups() {
		if err := readGroup(group, use); err != nil {
			return nil, err
		}
	}
	return columns, nil
}

func columnsOf(fields []parquet.Field) (columns []Column, _ error) {
	for i, want := range fixedFields {
		if i >= len(fields) || fields[i].Name() != want.Name() || typeOf(fields[i]) != typeOf(want) {
			return nil, fmt.Errorf("column %d should be %s, with the type %s", i+1, want.Name(), typeOf(want))
		}
	}
	for _, f := range fields[fixedColumns:] {
		if f.Name() != FolderKey { // DuckDB adds it by default when it rewrites a file
			columns = append(columns, Column{Name: f.Name(), Type: typeOf(f)})
		}
	}
	return columns, nil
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

func readGroup(group parquet.RowGroup, use func(oncelog.Record)) error {
	rows := group.Rows()
	defer func() { _ = rows.Close() }() // it only reads memory
	row := make([]parquet.Row, 1)
	for range group.NumRows() {
		n, err := rows.ReadRows(row)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n == 0 {
			return io.ErrUnexpectedEOF
		}
		use(recordOf(row[0]))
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

package parquetfile

import (
	"bufio"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/oncelog/oncelog"
)

// Rewrite writes a file with the same schema, and with the rows of the events that keep accepts. It builds all
// dictionaries, statistics and indexes from these rows, so nothing of the others remains. The same rows always
// give the same bytes.
func Rewrite(out io.Writer, content Content, keep func(oncelog.Record) bool) error {
	return withFile(content, func(f *parquet.File) error {
		return copyRows(out, f, fieldsLike(f.Schema().Fields()), keep)
	})
}

// Repair writes a file with all rows, for which [NeedsRepair] is false.
func Repair(out io.Writer, content Content) error {
	return withFile(content, func(f *parquet.File) error {
		fields := fieldsLike(f.Schema().Fields())
		copy(fields, fixedFields)
		return copyRows(out, f, fields, func(oncelog.Record) bool { return true })
	})
}

// fieldsLike returns fields with the names, types and repetitions of a file's fields, and with our encodings.
func fieldsLike(originals []parquet.Field) (fields []parquet.Field) {
	for i, original := range originals {
		var node parquet.Node
		switch {
		case i < fixedColumns:
			node = fixedFields[i]
		case typeOf(original) == stringType:
			node = stringType.node()
		default:
			node = parquet.Leaf(original.Type())
		}
		repetition := parquet.Required
		if original.Optional() {
			repetition = parquet.Optional
		}
		fields = append(fields, named(original.Name(), repetition(node)))
	}
	return fields
}

func copyRows(out io.Writer, from *parquet.File, fields []parquet.Field, keep func(oncelog.Record) bool) error {
	to := newFile(out, fields)
	groupBytes := 0
	err := eachRow(from, func(row parquet.Row, r oncelog.Record) error {
		if !keep(r) {
			return nil
		}
		for i, v := range row {
			if fields[i].Required() {
				row[i] = v.Level(0, 0, i) // the original column may have been optional
			}
			groupBytes += bytesInGroup(v)
		}
		if _, err := to.WriteRows([]parquet.Row{row}); err != nil || groupBytes < rowGroupBytes {
			return err
		}
		groupBytes = 0
		return to.Flush()
	})
	if err != nil {
		return err
	}
	return to.Close()
}

// bytesInGroup returns how much a value counts toward rowGroupBytes.
func bytesInGroup(v parquet.Value) int {
	if v.Kind() != parquet.ByteArray {
		return decimalBytes // no other type is larger
	}
	size := len(v.ByteArray())
	if v.Column() >= fixedColumns && size > longText {
		return dictionaryCopies * size
	}
	return size
}

// NeedsRepair reports whether a file has one of two flaws. Version 0.7.0 wrote pages that claim to have no
// NULLs, and DuckDB makes all columns optional, which BigQuery rejects next to files where they are required.
func NeedsRepair(content Content) (isFlawed bool, _ error) {
	err := withFile(content, func(f *parquet.File) error {
		isFlawed = slices.ContainsFunc(f.Schema().Fields()[:skippedColumn], parquet.Field.Optional)
		for _, group := range f.Metadata().RowGroups {
			for _, chunk := range group.Columns {
				nulls, err := nullsInPages(content, &chunk.MetaData)
				if err != nil {
					return err
				}
				isFlawed = isFlawed || nulls != chunk.MetaData.Statistics.NullCount
			}
		}
		return nil
	})
	return isFlawed, err
}

// nullsInPages adds up the NULLs that the headers of a chunk's pages claim.
func nullsInPages(content Content, chunk *format.ColumnMetaData) (nulls int64, _ error) {
	pages := bufio.NewReader(io.NewSectionReader(content, chunk.DataPageOffset, chunk.TotalCompressedSize))
	headers := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(pages))
	for values := int64(0); values < chunk.NumValues; {
		var header format.PageHeader
		if err := headers.Decode(&header); err != nil {
			return 0, err
		}
		// A header has only one of these.
		v1, v2 := header.DataPageHeader.V, header.DataPageHeaderV2.V
		values += int64(v1.NumValues + v2.NumValues)
		nulls += v1.Statistics.NullCount + int64(v2.NumNulls)
		if _, err := pages.Discard(int(header.CompressedPageSize)); err != nil {
			return 0, err
		}
	}
	return nulls, nil
}

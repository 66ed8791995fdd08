package parquetfile

import (
	"slices"

	"github.com/parquet-go/parquet-go"
)

// These are the indexes of the columns that each file starts with.
const (
	idColumn = iota
	topicColumn
	eventIDColumn
	sourceColumn
	timestampColumn
	processedAtColumn
	payloadColumn
	skippedColumn
	fixedColumns
)

// fixedFields has a signed id and microseconds, because Spark has trouble with unsigned numbers and
// nanoseconds. The payload is a string, because engines reparse the JSON type, which rounds its numbers.
var fixedFields = []parquet.Field{
	idColumn:          named("id", parquet.Int(64)),
	topicColumn:       named("topic", repetitive(parquet.String())),
	eventIDColumn:     named("event_id", parquet.String()),
	sourceColumn:      named("source", repetitive(parquet.String())),
	timestampColumn:   named("timestamp", parquet.Timestamp(parquet.Microsecond)),
	processedAtColumn: named("processed_at", parquet.Timestamp(parquet.Microsecond)),
	payloadColumn:     named("payload", textWithin(anyObject)),
	skippedColumn:     named("skipped", parquet.Optional(repetitive(parquet.String()))),
}

func named(name string, node parquet.Node) parquet.Field {
	return parquet.Group{name: node}.Fields()[0]
}

func repetitive(node parquet.Node) parquet.Node {
	return parquet.Encoded(node, &parquet.RLEDictionary)
}

// isReserved includes the folders' key, because DuckDB silently replaces such a column with the folder's value.
func isReserved(name string) bool {
	return name == FolderKey || slices.ContainsFunc(fixedFields, func(f parquet.Field) bool { return f.Name() == name })
}

func (t Type) node() parquet.Node {
	switch t {
	case stringType:
		return repetitive(textWithin(anyText))
	case integerType:
		return parquet.Int(64)
	case booleanType:
		return parquet.Leaf(parquet.BooleanType)
	}
	return parquet.Decimal(t.scale(), precision, parquet.FixedLenByteArrayType(decimalBytes))
}

func fieldsWith(columns []Column) []parquet.Field {
	fields := slices.Clone(fixedFields)
	for _, c := range columns {
		fields = append(fields, named(c.Name, parquet.Optional(c.Type.node())))
	}
	return fields
}

// orderedGroup keeps its fields in order. A [parquet.Group] sorts them, so a new column would move others.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

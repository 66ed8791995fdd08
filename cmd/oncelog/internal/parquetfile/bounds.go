package parquetfile

import (
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
)

// A file's index has bounds for the values of each page, which engines use to skip pages. The library keeps
// each page's least and greatest value in memory, at full length, until the file ends. For large values,
// that is twice the file's text. So text columns replace these values before the library sees them.

// boundBytes is the length that the library shortens a bound to when it writes the index.
const boundBytes = 32

type boundsFunc func(least, greatest []byte) (lower, upper []byte)

// objectBounds returns bounds for any JSON object. With [parquet.SkipPageBounds] alone, the index would claim
// that all values are empty.
func objectBounds(_, _ []byte) (lower, upper []byte) { return []byte("{"), []byte("|") }

// shortBounds keeps one byte too many, so that the library still rounds the upper bound up.
func shortBounds(least, greatest []byte) (lower, upper []byte) {
	return least[:min(len(least), boundBytes+1)], greatest[:min(len(greatest), boundBytes+1)]
}

func textWith(bounds boundsFunc) parquet.Node {
	return parquet.Leaf(&boundedType{parquet.String().Type(), bounds})
}

type boundedType struct {
	parquet.Type
	bounds boundsFunc
}

func (t *boundedType) NewColumnIndexer(int) parquet.ColumnIndexer {
	return &boundedIndexer{t.Type.NewColumnIndexer(boundBytes), t.bounds}
}

func (t *boundedType) NewDictionary(column, values int, data encoding.Values) parquet.Dictionary {
	return &boundedDictionary{t.Type.NewDictionary(column, values, data), t.bounds}
}

// boundedDictionary exists because a column with a dictionary gets its indexer from the dictionary's type.
// It doesn't work with [parquet.DictionaryMaxBytes], which needs the library's own type.
type boundedDictionary struct {
	parquet.Dictionary
	bounds boundsFunc
}

func (d *boundedDictionary) Type() parquet.Type { return &boundedType{d.Dictionary.Type(), d.bounds} }

type boundedIndexer struct {
	parquet.ColumnIndexer
	bounds boundsFunc
}

func (i *boundedIndexer) IndexPage(values, nulls int64, least, greatest parquet.Value) {
	lower, upper := i.bounds(least.ByteArray(), greatest.ByteArray())
	i.ColumnIndexer.IndexPage(values, nulls, parquet.ByteArrayValue(lower), parquet.ByteArrayValue(upper))
}

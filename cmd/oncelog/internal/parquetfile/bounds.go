package parquetfile

import (
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
)

// bounds enclose the values of a text column. The format requires them to be UTF-8.
//
// A file's index has bounds for each page, which engines use to skip pages. The library keeps each page's least
// and greatest value in memory until the file ends, which for large values is twice the file's text.
// It also copies both values into the page's header, twice. [parquet.SkipPageBounds] only prevents the first,
// and the index then claims that all values are empty. [parquet.SkipPageStatistics] prevents the second, but the
// header then claims that the page has no NULLs. So the types below give the index fixed bounds that are true,
// and leave only the number of NULLs in the statistics.
type bounds struct{ lower, upper string }

var (
	anyObject = bounds{"{", "|"}
	// No text is greater than all others. This bound is the last character of Unicode, and a column's dictionary
	// raises it for a text that begins with that character.
	anyText = bounds{"", "\U0010FFFF"}
)

func textWithin(b bounds) parquet.Node {
	return parquet.Leaf(&boundedType{Type: parquet.String().Type(), bounds: b})
}

type boundedType struct {
	parquet.Type
	bounds bounds
	// dictionary is nil if the column has none.
	dictionary parquet.Dictionary
}

// currentBounds returns bounds that enclose the row group's values so far.
func (t *boundedType) currentBounds() bounds {
	b := t.bounds
	if t.dictionary == nil {
		return b
	}
	for i := range int32(t.dictionary.Len()) {
		if text := t.dictionary.Index(i).ByteArray(); string(text) > b.upper {
			b.upper = string(text)
		}
	}
	return b
}

func (t *boundedType) NewColumnIndexer(sizeLimit int) parquet.ColumnIndexer {
	return &boundedIndexer{t.Type.NewColumnIndexer(sizeLimit), t}
}

func (t *boundedType) NewDictionary(column, values int, data encoding.Values) parquet.Dictionary {
	return &boundedDictionary{t.Type.NewDictionary(column, values, data), t.bounds}
}

func (t *boundedType) NewColumnBuffer(column, values int) parquet.ColumnBuffer {
	return boundedBuffer{t.Type.NewColumnBuffer(column, values)}
}

type boundedBuffer struct{ parquet.ColumnBuffer }

func (b boundedBuffer) Page() parquet.Page { return boundedPage{b.ColumnBuffer.Page()} }

// boundedPage hides its least and greatest value from the statistics.
type boundedPage struct{ parquet.Page }

func (boundedPage) Bounds() (least, greatest parquet.Value, ok bool) { return least, greatest, false }

// boundedDictionary exists because a column with a dictionary gets its indexer from the dictionary's type.
// It doesn't work with [parquet.DictionaryMaxBytes], which needs the library's own type.
type boundedDictionary struct {
	parquet.Dictionary
	bounds bounds
}

func (d *boundedDictionary) Type() parquet.Type {
	return &boundedType{d.Dictionary.Type(), d.bounds, d.Dictionary}
}

type boundedIndexer struct {
	parquet.ColumnIndexer
	column *boundedType
}

func (i *boundedIndexer) IndexPage(values, nulls int64, _, _ parquet.Value) {
	b := i.column.currentBounds()
	if nulls == values {
		b = bounds{} // the format requires that for a page without values
	}
	i.ColumnIndexer.IndexPage(values, nulls, parquet.ValueOf(b.lower), parquet.ValueOf(b.upper))
}

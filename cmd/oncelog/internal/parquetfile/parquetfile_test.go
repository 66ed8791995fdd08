package parquetfile

import (
	"bytes"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func newWriter(tb testing.TB, out io.Writer, texts ...string) *Writer {
	tb.Helper()
	columns, err := ParseColumns(texts...)
	require.NoError(tb, err)
	w, err := NewWriter(out, columns)
	require.NoError(tb, err)
	return w
}

func eventWith(id int, payload string) []byte {
	at := time.Unix(1.8e9+int64(id), 0)
	return AppendEvent(nil, &oncelog.Record{ID: uint64(id), ProcessedAt: at.Truncate(time.Hour), Event: oncelog.Event{
		Topic: "usage", EventID: strconv.Itoa(id), Source: "api", Timestamp: at, Payload: []byte(payload),
	}})
}

func TestWrongColumns(t *testing.T) {
	t.Parallel()
	for texts, says := range map[string]string{
		"a:float": "no type", "a:": "no type", "a:decimal39": "no type", "a:decimal-1": "no type", "a:decimal06": "no type",
		"a:decimal(9,2)": "no type", "A": "name=A", "a.b": "name=a.b", "=a": "name=a", "a=": "is missing",
		"id": "already has", "skipped=a": "already has", "processed_date": "already has", "a a=b": "two columns",
		"a=b[0]": "/payload/b/0", "a=timestamp": "isn't a field", "a=b,c": "repeat --column",
	} {
		_, err := ParseColumns(strings.Fields(texts)...)
		require.ErrorContains(t, err, says, texts)
	}
}

func TestScalingAgreesWithFractions(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	power := func(base, n int) *big.Int {
		return new(big.Int).Exp(big.NewInt(int64(base)), big.NewInt(int64(n)), nil)
	}
	for range 20_000 {
		alphabet := []string{"0123456789", "9", "05", "45"}[random.IntN(4)]
		text := []string{"9", "-9", "2", "-1"}[random.IntN(4)]
		for range random.IntN(40) {
			text += string(alphabet[random.IntN(len(alphabet))])
		}
		text += fmt.Sprint("e-", random.IntN(41))
		scale := random.IntN(precision + 1)

		exact, _ := new(big.Rat).SetString(text)
		exact.Mul(exact, new(big.Rat).SetInt(power(10, scale)))
		want, rest := new(big.Int).DivMod(exact.Num(), exact.Denom(), new(big.Int))
		if half := rest.Lsh(rest, 1).Cmp(exact.Denom()); half > 0 || half == 0 && want.Bit(0) == 1 {
			want.Add(want, big.NewInt(1))
		}
		got, isRounded, ok := scaled([]byte(text), scale)
		require.Equal(t, want.CmpAbs(power(10, precision)) < 0, ok, "%s at %d", text, scale)
		if ok {
			require.Equal(t, []bool{!exact.IsInt(), want.IsInt64()}, []bool{isRounded, got.isInt64()}, "%s at %d", text, scale)
			require.Equal(t, want.Mod(want, power(2, 128)).FillBytes(make([]byte, 16)), got.appendTo(nil), "%s at %d", text, scale)
		}
	}
}

func TestValues(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{ // the column skipped, a string, an integer and a boolean
		`null`:                  "<null> <null> <null> <null>",
		`""`:                    "i,b  <null> <null>",
		`2.50`:                  "b 2.5 2 <null>",
		`"1e2"`:                 "b 1e2 100 <null>",
		`false`:                 "i false <null> false",
		`"true"`:                "i true <null> true",
		`[1]`:                   "i,b [1] <null> <null>",
		`-9223372036854775808`:  "b -9223372036854775808 -9223372036854775808 <null>",
		`9223372036854775807.5`: "i,b 9223372036854775807.5 <null> <null>",
	} {
		var file bytes.Buffer
		w := newWriter(t, &file, "s=v", "i=v:integer", "b=v:boolean")
		_, err := w.Write(eventWith(1, `{"v":`+value+`}`))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		rows := make([]parquet.Row, 1)
		n, _ := parquet.NewReader(bytes.NewReader(file.Bytes())).ReadRows(rows)
		require.Equal(t, 1, n)
		require.Equal(t, "["+want+"]", fmt.Sprintf("%s", rows[0][skippedColumn:]), value)
	}
}

// Engines skip row groups and pages by their bounds, so a false bound silently loses rows.
func TestBoundsAreTrueAndEncodingsAreCommon(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	var file bytes.Buffer
	w := newWriter(t, &file, "s", "d=n:decimal", "n:integer", "b:boolean")
	for id := 1; id <= 300; id++ {
		payload := fmt.Sprintf(`{"s":"%s%d","n":%d,"b":%t}`,
			strings.Repeat("é", random.IntN(30)), random.Int(), random.IntN(2000)-1000, random.IntN(2) == 0)
		if random.IntN(2) == 0 {
			payload = "{}"
		}
		if id%100 == 0 {
			w.groupBytes = rowGroupBytes
		}
		_, err := w.Write(eventWith(id, payload))
		require.NoError(t, err)
		for _, column := range w.file.ColumnWriters() {
			if random.IntN(4) == 0 {
				require.NoError(t, column.Flush())
			}
		}
	}
	require.NoError(t, w.Close())
	f, err := parquet.OpenFile(bytes.NewReader(file.Bytes()), int64(file.Len()))
	require.NoError(t, err)
	require.Len(t, f.RowGroups(), 3)
	for i, group := range f.RowGroups() {
		for j, chunk := range group.ColumnChunks() {
			for _, pages := range f.Metadata().RowGroups[i].Columns[j].MetaData.EncodingStats {
				require.NotEqual(t, format.DataPageV2, pages.PageType)
				require.Contains(t, []format.Encoding{format.Plain, format.RLEDictionary}, pages.Encoding)
			}
			requireTrueBounds(t, chunk.(*parquet.FileColumnChunk))
		}
	}
}

// The format requires bounds that are values of the column's type.
func TestBoundsOfTextsAreUTF8(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"acme", "a" + strings.Repeat("é", 20), strings.Repeat("\U0010FFFF", 9) + "z"} {
		e := oncelog.Event{Topic: "t", EventID: text, Source: text, Payload: []byte(`{"name":"` + text + `"}`)}
		e.Timestamp = time.Unix(1, 0)
		written := fileOf(t, AppendEvent(nil, &oncelog.Record{ID: 1, Event: e, ProcessedAt: e.Timestamp}))
		for _, content := range []*bytes.Reader{written, bytes.NewReader(without(t, written, 0))} {
			f, err := parquet.OpenFile(content, content.Size())
			require.NoError(t, err)
			for i, chunk := range f.RowGroups()[0].ColumnChunks() {
				requireTrueBounds(t, chunk.(*parquet.FileColumnChunk))
				if chunk.Type().Kind() != parquet.ByteArray {
					continue
				}
				lower, upper := f.ColumnIndexes()[i].MinValues[0], f.ColumnIndexes()[i].MaxValues[0]
				require.True(t, utf8.Valid(lower) && utf8.Valid(upper), "column %d: %q to %q", i, lower, upper)
			}
		}
	}
}

func requireTrueBounds(t *testing.T, chunk *parquet.FileColumnChunk) {
	t.Helper()
	index, err := chunk.ColumnIndex()
	require.NoError(t, err)
	pages, compare := chunk.Pages(), chunk.Type().Compare
	least, greatest, hasBounds := chunk.Bounds()
	for i := range index.NumPages() {
		page, err := pages.ReadPage()
		require.NoError(t, err)
		require.Equal(t, page.NumNulls(), index.NullCount(i), "column %d", chunk.Column())
		require.Equal(t, page.NumNulls() == page.NumValues(), index.NullPage(i), "column %d", chunk.Column())
		values := make([]parquet.Value, page.NumValues())
		n, _ := page.Values().ReadValues(values)
		require.Len(t, values, n)
		for _, v := range values {
			if !v.IsNull() {
				require.True(t, compare(index.MinValue(i), v) <= 0 && compare(v, index.MaxValue(i)) <= 0, "%+v", v)
				require.True(t, !hasBounds || compare(least, v) <= 0 && compare(v, greatest) <= 0, "%+v", v)
			}
		}
	}
	require.NoError(t, pages.Close())
}

// An engine that believes a page's header skips the NULLs, and moves the other values to the wrong rows.
func TestPagesCountTheirNullsInSmallHeaders(t *testing.T) {
	t.Parallel()
	var file bytes.Buffer
	w := newWriter(t, &file, "s", "d=n:decimal", "n:integer", "b:boolean", "never", "none:decimal")
	for id, payload := range []string{`{}`, `{"n":-1,"b":true,"s":"` + strings.Repeat("x", 100_000) + `"}`, `{"n":"n/a"}`} {
		_, err := w.Write(eventWith(id+1, payload))
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	f, err := parquet.OpenFile(bytes.NewReader(file.Bytes()), int64(file.Len()))
	require.NoError(t, err)
	nulls := make(map[string]int64)
	for _, chunk := range f.Metadata().RowGroups[0].Columns {
		page := bytes.NewReader(file.Bytes()[chunk.MetaData.DataPageOffset:])
		var header format.PageHeader
		require.NoError(t, thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(page)).Decode(&header))
		name, statistics := chunk.MetaData.PathInSchema[0], header.DataPageHeader.V.Statistics
		nulls[name] = statistics.NullCount
		require.Less(t, page.Size()-int64(page.Len()), int64(200), "the size of the header of %s", name)
		if slices.Contains([]string{"payload", "s", "never", "none"}, name) {
			require.Equal(t, format.Statistics{NullCount: nulls[name]}, statistics, "%s has no bounds, not even empty ones", name)
		}
	}
	require.Equal(t, map[string]int64{
		"id": 0, "topic": 0, "event_id": 0, "source": 0, "timestamp": 0, "processed_at": 0, "payload": 0,
		"skipped": 2, "s": 2, "d": 2, "n": 2, "b": 2, "never": 3, "none": 3,
	}, nulls)
}

func BenchmarkWriter(b *testing.B) {
	const chunks, perChunk = 100, 2000
	random := rand.New(rand.NewPCG(1, 1))
	var events [chunks][]byte
	for id := range chunks * perChunk {
		payload := fmt.Sprintf(`{"customer":"customer-%d","request":"%016x","tokens":%d,"amount":%d.%06d}`,
			random.IntN(1000), random.Uint64(), random.IntN(5000), random.IntN(100), random.IntN(1e6))
		events[id/perChunk] = append(events[id/perChunk], eventWith(id, payload)...)
	}
	var file bytes.Buffer
	for b.Loop() {
		file.Reset()
		w := newWriter(b, &file, "customer", "tokens:integer", "amount:decimal")
		for _, chunk := range events {
			_, err := w.Write(chunk)
			require.NoError(b, err)
		}
		require.NoError(b, w.Close())
	}
	b.ReportMetric(float64(b.N)*chunks*perChunk/b.Elapsed().Seconds(), "events/s")
	f, err := parquet.OpenFile(bytes.NewReader(file.Bytes()), int64(file.Len()))
	require.NoError(b, err)
	for _, c := range f.Metadata().RowGroups[0].Columns {
		b.ReportMetric(float64(c.MetaData.TotalCompressedSize)/float64(c.MetaData.NumValues), c.MetaData.PathInSchema[0]+"-B")
	}
}

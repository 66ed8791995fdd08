package duckdb

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/file"
)

// randomEvents returns lines of events, and a batch of CloudEvents. The fields amount and tokens always fit
// their columns, and odd often doesn't.
func randomEvents() (events, cloudEvents io.Reader) {
	r := rand.New(rand.NewPCG(1, 1))
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	var lines bytes.Buffer
	var batch []string
	for i := range 10_000 {
		at := pick("1678-01-01T00:00:00.000000001Z", "2261-12-31T23:59:59.999999999Z", "1969-12-31T23:59:59.9999995Z",
			time.Unix(0, r.Int64N(9e18)).UTC().Format(time.RFC3339Nano))
		customer := pick("acme", "Müller", `M\u00fcller`, "株式会社", "شركة", "🦆", `\ud83e\udd86`, `a,\"b\"\n`)
		payload := fmt.Sprintf(`{"note":%s,"customer":"%s%d","amount":%s,"tokens":%d,"odd":%s,"paid":%s}`,
			pick(`"\u0000<\u2028>"`, `{"amount":1.0}`, `"`+strings.Repeat("я", r.IntN(300))+`"`), customer, i/len(amounts),
			pick("null", `"12.50"`, "2.5e-7", "-0", fmt.Sprintf("%d.%018d", r.Int64N(2e17)-1e17, r.Int64N(1e18))), int64(r.Uint64()),
			slices.Concat(amounts, []string{"1e20", "1.4999999999999999e-06"})[i%(len(amounts)+2)], pick("true", "false", "null"))
		if i%11 == 0 {
			batch = append(batch, fmt.Sprintf(
				`{"specversion":"1.0","type":"usage","id":"%d","time":%q,"source":"/cloud","subject":"s","data":%s}`, i, at, payload))
			continue
		}
		fmt.Fprintf(&lines, `{"topic":"usage","event_id":"é%d","timestamp":%q,"source":"api","payload":%s}`+"\n", i, at, payload)
	}
	return &lines, strings.NewReader("[" + strings.Join(batch, ",") + "]")
}

func TestEnginesReadParquetExactly(t *testing.T) {
	program := build(t)
	url := serve(t, program)
	oncelog := commandsAt(t, program, url)
	t.Chdir(t.TempDir())
	events, cloudEvents := randomEvents()
	oncelog(events, "publish")
	response, err := http.Post(url+"/publish/batch", "application/cloudevents-batch+json", cloudEvents)
	check(t, err)
	check(t, response.Body.Close())
	var report struct {
		Files []struct {
			Columns []struct{ Rounded, Skipped int }
		}
	}
	check(t, json.Unmarshal(oncelog(nil, "export", "--dir=lake", "--format=parquet", "--file-size=1MiB", "--json",
		"--column=customer", "--column=amount:decimal", "--column=tokens:integer", "--column=paid:boolean", "--column=odd:decimal",
		"--column=cloud=data.amount:decimal"), &report))
	const lake = " FROM 'lake/*/*.parquet' "

	inDuckDB, inArrow := readWithDuckDB(t, "lake"), readWithArrow(t, "lake")
	stored := storedRows(t, oncelog(nil, "events", "--json"))
	if len(stored) != 10_000 || len(inDuckDB) != len(stored) || len(inArrow) != len(stored) {
		t.Fatalf("oncelog has %d events, DuckDB %d, and Arrow %d", len(stored), len(inDuckDB), len(inArrow))
	}
	for i, want := range stored {
		if !slices.Equal(want, inDuckDB[i][:len(want)]) || !slices.Equal(inDuckDB[i], inArrow[i]) {
			t.Fatalf("oncelog: %q\nDuckDB:  %q\nArrow:   %q", want, inDuckDB[i], inArrow[i])
		}
	}

	for _, c := range []struct{ sum, column, where, sql string }{
		{"amount", "amount", "", "true"},
		{"data.amount", "cloud", "subject", "source = '/cloud'"},
		{"amount", "amount", "customer=🦆7", "customer = '🦆7'"},
		{"tokens", "tokens", "paid=true", "paid"},
		{"amount", "amount", "amount<0", "amount < 0"},
		{"odd", "odd", "customer odd!=1e20 odd!=1.4999999999999999e-06", "source = 'api' AND payload NOT SIMILAR TO '.*odd.:(1e20|1.4999).*'"},
	} {
		args := []string{"aggregate", "--sum", c.sum, "--skip-invalid", "--by=customer", "--output=csv"}
		for condition := range strings.FieldsSeq(c.where) {
			args = append(args, "--where", condition)
		}
		want := table(t, oncelog(nil, args...))
		got := query(t, "", "SELECT customer, count(*), sum("+c.column+")"+lake+"WHERE "+c.sql+" GROUP BY 1")
		if len(want) == 0 || !slices.Equal(want, got) {
			t.Errorf("%v: oncelog's %d sums differ from DuckDB's %d", c, len(want), len(got))
		}
	}

	var rounded, skipped int
	for _, f := range report.Files {
		for _, c := range f.Columns {
			rounded += c.Rounded
			skipped += c.Skipped
		}
	}
	got := query(t, "", "SELECT max(skipped), count(*) FILTER (odd = 0.0000015), count(skipped)"+lake)
	if want := fmt.Sprintf("odd %d %d", rounded, skipped); got[0] != want || rounded == 0 {
		t.Errorf("the export has reported %q, but the files have %q", want, got)
	}
}

// storedRows returns the first columns that the rows of events must have.
func storedRows(t *testing.T, lines []byte) (rows [][]string) {
	for line := range bytes.Lines(lines) {
		var e struct {
			ID            json.Number
			Topic, Source string
			EventID       string `json:"event_id"`
			Timestamp     time.Time
			ProcessedAt   time.Time `json:"processed_at"`
			Payload       json.RawMessage
		}
		check(t, json.Unmarshal(line, &e))
		rows = append(rows, []string{
			e.ID.String(), e.Topic, e.EventID, e.Source,
			integerText(e.Timestamp.UnixMicro()), integerText(e.ProcessedAt.UnixMicro()), string(e.Payload),
		})
	}
	return rows
}

// readWithDuckDB returns the rows of all files in a directory.
func readWithDuckDB(t *testing.T, dir string) [][]string {
	text, err := csvOf("", "SELECT * EXCLUDE (processed_date) "+
		"REPLACE (epoch_us(timestamp) AS timestamp, epoch_us(processed_at) AS processed_at) "+
		"FROM read_parquet('"+dir+"/*/*.parquet', union_by_name = true) ORDER BY id")
	check(t, err)
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	check(t, err)
	return rows[1:]
}

// readWithArrow returns the rows of all files in a directory, with the texts that DuckDB's CSV has.
func readWithArrow(t *testing.T, dir string) (rows [][]string) {
	paths, err := filepath.Glob(dir + "/*/*.parquet")
	check(t, err)
	for _, path := range paths {
		f, err := file.OpenParquetFile(path, false)
		check(t, err)
		for i := range f.NumRowGroups() {
			rows = append(rows, readGroup(t, f.RowGroup(i))...)
		}
		check(t, f.Close())
	}
	return rows
}

func readGroup(t *testing.T, group *file.RowGroupReader) [][]string {
	rows := make([][]string, group.NumRows())
	for i := range group.NumColumns() {
		column, err := group.Column(i)
		check(t, err)
		switch c := column.(type) {
		case *file.Int64ColumnChunkReader:
			appendColumn(t, rows, c.ReadBatch, integerText)
		case *file.BooleanColumnChunkReader:
			appendColumn(t, rows, c.ReadBatch, strconv.FormatBool)
		case *file.ByteArrayColumnChunkReader:
			appendColumn(t, rows, c.ReadBatch, func(v parquet.ByteArray) string { return string(v) })
		case *file.FixedLenByteArrayColumnChunkReader:
			appendColumn(t, rows, c.ReadBatch, decimalText)
		}
	}
	return rows
}

func appendColumn[T any](t *testing.T, rows [][]string, read func(int64, []T, []int16, []int16) (int64, int, error), text func(T) string) {
	value := make([]T, 1)
	for i := range rows {
		_, notNull, err := read(1, value, make([]int16, 1), nil)
		check(t, err)
		var cell string
		if notNull == 1 {
			cell = text(value[0])
		}
		rows[i] = append(rows[i], cell)
	}
}

func integerText(n int64) string { return strconv.FormatInt(n, 10) }

func decimalText(v parquet.FixedLenByteArray) string {
	n := new(big.Int).SetBytes(v)
	if v[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), 128))
	}
	return new(big.Rat).SetFrac(n, big.NewInt(1e18)).FloatString(18)
}

package eventfile

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// byID describes payloads whose field "id" is the event_id.
func byID() *Payloads {
	return &Payloads{Topic: "t", Source: "s", IDs: []Field{{"id", []string{"id"}}}}
}

// outcomes reads payloads with KeepGoing and AsIs. It returns each payload, "skipped" with each skipped line,
// and "stopped" with the error that ends the input.
func outcomes(source io.Reader) (all []string) {
	b := NewBatches(source, Options{Payloads: byID(), KeepGoing: true, AsIs: true})
	for {
		v, err := b.value()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			return append(all, "stopped "+err.Error())
		}
		for _, invalid := range v.Skipped {
			all = append(all, "skipped "+invalid.Error())
		}
		for _, e := range v.Events {
			all = append(all, string(e.Payload))
		}
	}
}

// requireOutcomes checks the beginning of each outcome of each text, however its bytes arrive.
func requireOutcomes(t *testing.T, cases map[string][]string) {
	t.Helper()
	for text, want := range cases {
		for _, source := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			got := outcomes(source)
			require.Len(t, got, len(want), "%q: %q", text, got)
			for i := range want {
				require.True(t, strings.HasPrefix(got[i], want[i]), "%q:\n got %s\nwant %s", text, got[i], want[i])
			}
		}
	}
}

const first, second, third = `{"id":"1","of":"a"}`, `{"id":"2","of":"b"}`, `{"id":"3","of":"c"}`

func TestJoinedTables(t *testing.T) {
	t.Parallel()
	inWindows := func(text string) string { return inUTF16(t, unicode.LittleEndian, unicode.UseBOM, text) }
	both := []string{first, second}
	const another = "stopped line 3: another table begins here"
	requireOutcomes(t, map[string][]string{
		"id,of\n1,a\nid,of\n2,b\n":                                        both,
		"\ufeffid,of\r\n1,a\r\n\ufeff\"id\",\"of\"\n2,b":                  both,
		"id,of\n1,a\n\ufeff2,b":                                           both,
		"sep=,\nid,of\n1,a\nsep=,\nid,of\n2,b\n":                          both,
		inWindows("id\tof\r\n1\ta\r\n") + inWindows("id\tof\r\n2\tb\r\n"): both,
		gzipped(t, "id,of\n1,a\n") + gzipped(t, "id,of\n2,b\n"):           both,
		"\ufeff" + first + "\n\ufeff[" + second + "]":                     both,
		"id,of\n1,a\nof,id\nb,2\n":                                        {first, another},
		"id,of\n1,a\nID,OF\n2,b\n":                                        {first, another},
		"id,of\n1,a\nid,of,more\n2,b,c\n":                                 {first, another},
		"id,of\n1,a\n\ufeffid,name\n2,b\n":                                {first, another},
		"id,of\n1,aid,of\n2,b\n":                                          {"skipped line 2: 3 fields for 2 columns", second},
		"id,\n1,\nid,\n":                                                  {`{"id":"1"}`, `skipped line 3: "id" could be a value or a repeated header`},
		"id,of\nid,Indonesian\n":                                          {`{"id":"id","of":"Indonesian"}`},
	})
	const table = "Topic,Event ID,timestamp,source,payload\na,1,2026-03-01,s,{}\n"
	events, err := readAll(table + table)
	require.NoError(t, err)
	require.Len(t, events, 2)
}

func TestLineEndings(t *testing.T) {
	t.Parallel()
	all := []string{first, second, third}
	requireOutcomes(t, map[string][]string{
		"id,of\r1,a\r2,b\r3,c\n":                     all,
		"id,of\r1,a\n2,b\r\n3,c\r":                   all,
		"id,of\n1,a\r\n2,b\n\r3,c\r":                 all,
		"id,of\r\r\n1,a\r\r\n2,\"b\"\r\r\n3,c\r\r\n": all,
		first + "\r" + second + "\r\n" + third:       all,
		"id,of\r\n1,\"a\r\nb\rc\nd\"\r\n":            {`{"id":"1","of":"a\r\nb\rc\nd"}`},
		"id,of\r1,\"a\rb\"\r":                        {`{"id":"1","of":"a\rb"}`},
		"id,of\n1,a\rb\n":                            {`{"id":"1","of":"a\rb"}`},
		"id,of\n1,a\r2,b\n3,c":                       {"skipped line 2: the line endings are mixed", third},
		"id,of\n1,\"a\"\r2,b\n3,c":                   {"skipped line 2: the line endings are mixed", third},
		"id,of\r1,a\r\r,b":                           {first, "skipped line 4: id is empty"},
		"id,of\r\r\n1,a\r\r\n,b":                     {first, "skipped line 3: id is empty"},
		first + "\r\r{}":                             {first, "skipped line 3: id is missing"},
	})
}

func TestHeaders(t *testing.T) {
	t.Parallel()
	requireOutcomes(t, map[string][]string{
		"Amount, net, EUR;id\n3,50;1":  {`{"Amount, net, EUR":"3,50","id":"1"}`},
		"id,a;b;c\n1,x;y;z":            {`{"id":"1","a;b;c":"x;y;z"}`},
		"\"two\nlines\";id\na;1":       {`{"two\nlines":"a","id":"1"}`},
		"sep=:\nid:of\n1:a":            {first},
		"sep=x,id\na,1":                {`{"sep=x":"a","id":"1"}`},
		",,\n\nid|of\n1|a":             {first},
		"[of],id\na,1":                 {`{"[of]":"a","id":"1"}`},
		"Orders of March,\nid,of\n1,a": {first},
		"id,gr\xf6\xdfe\n1,a":          {`stopped line 1: "id,gr\xf6\xdfe" is not UTF-8`},
		"id,\"of\n1,a":                 {"stopped line 1: a quote is misplaced or never closed"},
		"of,ID\na,1":                   {`{"of":"a","ID":"1"}`},
		"of,_id\na,1":                  {`stopped line 1: there is no column id; did you mean "_id"?`},
		"id;of\n1,a":                   {`skipped line 2: 1 field for 2 columns, separated by ";"`},
	})
}

func TestKeepGoingInATable(t *testing.T) {
	t.Parallel()
	around := func(row string) string { return "id,of\n1,a\n" + row + "\n3,c\n" }
	requireOutcomes(t, map[string][]string{
		around(",b"):          {first, "skipped line 3: id is empty", third},
		around("2,\xff"):      {first, `skipped line 3: of "\xff" is not UTF-8`, third},
		around("2"):           {first, "skipped line 3: 1 field for 2 columns", third},
		around(`2,5" disk`):   {first, "skipped line 3: a quote is misplaced or never closed", third},
		around(`2,"5" disk"`): {first, "skipped line 3: a quote is misplaced or never closed", third},
		around(",\"b\n9,x\""): {first, "skipped line 3: id is empty; the row continues to line 4", third},
		// The lines of a text in quotes must never become rows.
		around("2,\"b\n9,x"):          {first, "stopped line 3: a quote is misplaced or never closed"},
		around("2\",\"b\n9,x\n\""):    {first, "stopped line 3: a quote is misplaced or never closed"},
		around("2,\"b\n4,\"d\n9,x\""): {first, "stopped line 3: a quote is misplaced or never closed"},
	})
}

func TestAnOpenQuoteAfterASpaceStopsATable(t *testing.T) {
	t.Parallel()
	rows := rowReader{text: plainText("\"a\" , \"b\n9,x\"\n"), separator: ",", trims: true}
	_, err := rows.read()
	require.Equal(t, &quoteError{open: true}, err)
}

// A payload whose quotes aren't escaped must not swallow the rows after it.
func TestASplitPayloadEndsWithItsLine(t *testing.T) {
	t.Parallel()
	const table = "topic,event_id,timestamp,source,payload\n" + `a,1,2026-03-01,s,{"a":1,"b":2}` + "\na,2,2026-03-01,s,{}\n"
	b := NewBatches(strings.NewReader(table), Options{KeepGoing: true})
	for _, events := range []int{0, 1} {
		v, err := b.value()
		require.NoError(t, err)
		require.Len(t, v.Events, events)
	}
}

// Whatever the fields contain, a table that follows RFC 4180 arrives as written. So does one with
// another separator, line ending or encoding.
func TestRFC4180ArrivesAsWritten(t *testing.T) {
	t.Parallel()
	pieces := []string{"a", "BM", "ü", "𝄞", "\ufffd", " ", ",", ";", "\t", "|", `"`, `""`, "\r", "\n", "\r\n", `\`, "[", "#", "sep=", "007", "1E+5"}
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...string) string { return from[random.IntN(len(from))] }
		anyText := func() (text string) {
			for range random.IntN(5) {
				text += pick(pieces...)
			}
			return text
		}
		separator, ending := pick(",", ",", ";", "\t", "|"), pick("\r\n", "\r\n", "\n", "\r")
		columns := make([]string, 1+random.IntN(4))
		for i := range columns {
			columns[i] = fmt.Sprintf("c%s%d", anyText(), i)
		}
		id := random.IntN(len(columns))
		columns[id] = "id"
		rows, want := [][]string{columns}, []map[string]string{}
		for n := range random.IntN(5) {
			row, payload := make([]string, len(columns)), map[string]string{}
			for i, name := range columns {
				if row[i] = anyText(); i == id {
					row[i] = fmt.Sprint(n)
				}
				payload[name] = row[i]
			}
			rows, want = append(rows, row), append(want, payload)
		}
		var lines []string
		for _, row := range rows {
			for i, field := range row {
				if strings.ContainsAny(field, "\"\r\n"+separator) || random.IntN(4) == 0 {
					row[i] = `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
				}
			}
			lines = append(lines, strings.Join(row, separator))
		}
		text := pick("", byteOrderMark) + strings.Join(lines, ending) + pick("", ending)
		if random.IntN(4) == 0 {
			text = inUTF16(t, unicode.LittleEndian, unicode.UseBOM, text)
		}
		got := []map[string]string{}
		for _, outcome := range outcomes(iotest.OneByteReader(strings.NewReader(text))) {
			var payload map[string]string
			require.NoError(t, json.Unmarshal([]byte(outcome), &payload), "seed %d: %q: %s", seed, text, outcome)
			got = append(got, payload)
		}
		require.Equal(t, want, got, "seed %d: %q", seed, text)
	}
}

// FuzzRows compares rowReader with encoding/csv, on texts without the carriage returns and byte
// order marks that they treat differently.
func FuzzRows(f *testing.F) {
	for _, seed := range []string{"a,b\n1,2", "\"a\n\"\"b\",\n\n,", "a\"b", `"a"b`, `"a`, "0\n\"0"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.NewReplacer("\r", "r", byteOrderMark, "m").Replace(text)
		theirs := csv.NewReader(strings.NewReader(text))
		theirs.FieldsPerRecord = -1
		for ours := (&rowReader{text: plainText(text), separator: ","}); ; {
			for ours.text.hasAt(ours.text.next, "\n") { // encoding/csv skips empty lines
				ours.text.next++
			}
			want, wantErr := theirs.Read()
			got, err := ours.read()
			require.Equal(t, wantErr != nil, err != nil, "%v, %v", wantErr, err)
			if err != nil {
				return
			}
			require.Equal(t, want, got)
		}
	})
}

// plainText returns a text whose encoding isn't detected.
func plainText(s string) *text { return &text{source: strings.NewReader(s), loneCR: true, line: 1} }

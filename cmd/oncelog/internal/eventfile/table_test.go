package eventfile

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func fieldsOf(names ...string) (fields []Field) {
	for _, name := range names {
		fields = append(fields, Field{name, []string{name}})
	}
	return fields
}

// readWarned returns the payloads in a text, and its warnings and its error, one per line.
func readWarned(p Payloads, text string) (payloads, said string) {
	p.Topic, p.Source = "usage", "shop"
	if !p.Lines {
		p.IDs = fieldsOf("id")
	}
	if !strings.ContainsAny(text[max(0, len(text)-2):], "\r\n") {
		text += "\n" // an unfinished line has a warning of its own
	}
	b := NewBatches(strings.NewReader(text), Options{Payloads: &p})
	var lines []string
	for {
		v, err := b.value()
		for _, e := range v.Events {
			payloads += string(e.Payload)
		}
		lines = append(lines, v.Warnings...)
		if err != nil {
			if !errors.Is(err, io.EOF) {
				lines = append(lines, err.Error())
			}
			return payloads, strings.Join(lines, "\n")
		}
	}
}

// oneCell returns a table with a cell in the column n.
func oneCell(separator, cell string) string {
	return "id" + separator + "n\n1" + separator + `"` + cell + `"`
}

func TestColumnsOfNumbers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mark                  DecimalMark
		separator, cell, want string
	}{
		{0, ",", "1200", "1200"},
		{0, ",", "1.200", "1.200"},
		{0, ";", "0.125", "0.125"},
		{0, ",", " +007 ", "7"},
		{0, ",", "−.5", "-0.5"},
		{0, ",", "1.5E-07", "1.5E-07"},
		{0, ",", "12345678901234567890.10", "12345678901234567890.10"},
		{0, ",", "1,200.50", "1200.50"},
		{DecimalPoint, ",", "1,200", "1200"},
		{DecimalPoint, ";", "1.200", "1.200"},
		{DecimalPoint, ";", "1'200.50", "1200.50"},
		{DecimalPoint, ",", "12,34,567.5", "1234567.5"},
		{DecimalComma, ";", "1.200", "1200"},
		{DecimalComma, ";", "-0,10", "-0.10"},
		{DecimalComma, "\t", "1.200.000,5", "1200000.5"},
		{DecimalComma, ";", "1\u202f200,50", "1200.50"},
		{0, ",", "- $20.00", "-20.00"},
		{0, ",", "$-1,020.00", "-1020.00"},
		{0, ",", "£7.40", "7.40"},
		{DecimalComma, ";", "-1.212,50\u00a0€", "-1212.50"},
		{DecimalComma, ";", " € 12,50 ", "12.50"},
	} {
		got, said := readWarned(Payloads{Numbers: fieldsOf("n"), Decimal: c.mark}, oneCell(c.separator, c.cell))
		assert.Equal(t, `{"id":"1","n":`+c.want+`}`, got+said, c.cell)
	}
	for _, c := range []struct {
		mark                  DecimalMark
		separator, cell, says string
	}{
		{0, ";", "1.200", "could be 1.200 or 1200; add --decimal point or --decimal comma"},
		{0, ",", "1,200", "could be 1200 or 1.200"},
		{0, ";", "0,10", "is only a number with --decimal comma"},
		{DecimalPoint, ";", "1,20", "is only a number with --decimal comma"},
		{DecimalComma, ";", "0.10", "is only a number with --decimal point"},
		{DecimalComma, ";", "01.03.2026", "is not a number"},
		{DecimalComma, ";", "5,00 kg", "is not a number; format the column as a plain number"},
		{0, ",", "$5 €", "is not a number"},
		{0, ",", "-$-5", "is not a number"},
		{0, ",", "$", "is not a number"},
		{0, ",", "-", "is not a number"},
		{0, ",", "#N/A", "is not a number"},
	} {
		got, said := readWarned(Payloads{Numbers: fieldsOf("n"), Decimal: c.mark}, oneCell(c.separator, c.cell))
		assert.Empty(t, got, c.cell)
		assert.Contains(t, said, `line 2: n "`+c.cell+`" `+c.says)
	}
}

func TestAColumnHasOneCurrency(t *testing.T) {
	t.Parallel()
	got, said := readWarned(Payloads{Numbers: fieldsOf("a", "b")}, "id,a,b\n1,$1,£2\n2,0,£3\n3,€4,£5")
	require.Equal(t, `{"id":"1","a":1,"b":2}{"id":"2","a":0,"b":3}`, got) //nolint:testifylint // These are two JSON values.
	require.Contains(t, said, `line 4: a "€4" can't be summed with the column's amounts in $`)
}

func TestColumnsWithTypes(t *testing.T) {
	t.Parallel()
	typed := Payloads{Numbers: fieldsOf("n"), Booleans: fieldsOf("b")}
	for text, want := range map[string]string{
		"n,id,b\n,1,TRUE\n2,2,f\n3,3, ": `{"id":"1","b":true}{"n":2,"id":"2","b":false}{"n":3,"id":"3"}`,
		"n,id,b\n1,1,maybe":             `line 2: b "maybe" must be true or false, yes or no, or 1 or 0`,
		"N_,id,b\n1,1,1":                `line 1: there is no column n; did you mean "N_"?`,
		`{"id":1,"n":"2"}`: "the input is JSON, whose values keep their types; " +
			"leave out --numbers and --booleans",
		"\n": "",
	} {
		got, said := readWarned(typed, text)
		assert.Equal(t, want, got+said)
	}
	got, said := readWarned(Payloads{Numbers: fieldsOf("id")}, "id,of\n7,a\n007,b")
	require.JSONEq(t, `{"id":7,"of":"a"}`, got)
	require.Contains(t, said, `line 3: id "007" would become another event_id`)
}

func TestDoubtsAboutNumbers(t *testing.T) {
	t.Parallel()
	require.Equal(t, `line 2: tokens "1.200" counts as 1.2 in totals, and not as 1200; `+
		"to read it as 1200, add --numbers tokens --decimal comma\n"+
		`line 2: net price "0,10" is not a number for totals, which skip it; `+
		"to read it as 0.10, add --numbers 'net price' --decimal comma\n"+
		"to accept what you don't correct, add --as-is", checked(Payloads{}, "id;tokens;net price\n1;1.200;0,10\n2;2.400;0,20\n"))
	require.Contains(t, checked(Payloads{}, "id\tprice\ttokens\n1\t0,10\t1.200\n"), "counts as 1.2",
		"one decimal comma shows where a file comes from")

	for cell, says := range map[string]string{
		"1,200": "--decimal point", "1,200.50": "--decimal point", "1'200": "--decimal point", " 5": "--trim",
		".5": "--decimal point", "1.200.000": "--decimal comma", "1 200,5": "--decimal comma",
		"$5.00": "--decimal point", "- $20.00": "--decimal point", "5,00 €": "--decimal comma",
		"12%": "plain numbers", "(5.00)": "plain numbers",
	} {
		assert.Contains(t, checked(Payloads{}, oneCell(",", cell)), says, cell)
	}
	for _, cell := range []string{
		"", "1200", "-0.10", "0.125", "1234.567", "1e3", "007", "+4930123456", "030 123 456", "192.168.100.200",
		"1.2.3", "01.03.2026", "2026-03-01", "10:15", "1,2,3", "A17", "5 apples", "555-0100", "(030) 1234", "$5 off",
	} {
		assert.Empty(t, checked(Payloads{}, oneCell(";", cell)), cell)
	}
	require.Empty(t, checked(Payloads{}, oneCell(",", "1.200")))
}

// A table has one decimal mark, and --numbers must accept every cell of a column.
func TestTheAdviceOnNumbersFitsAllRows(t *testing.T) {
	t.Parallel()
	for rows, says := range map[string]string{
		"1|1,200|\n2|0,10|\n":     `"1,200" .* as 1.200, add --numbers a --decimal comma\n`,
		"1|1,200|\n2||0,10\n":     `--numbers a --decimal comma\n.*--numbers b --decimal comma\n`,
		"1|1,200.50|0,10\n":       `--numbers a --decimal point\n.*as plain numbers\n`,
		"1|n/a|\n2|0,10|\n3|1|\n": `as plain numbers\n`,
		"1|$1.50|\n2|€2.50|\n":    `as plain numbers\n`,
		"1|$1.50|\n2|0|\n3||x\n":  `--numbers a --decimal point\n`,
	} {
		assert.Regexp(t, says, checked(Payloads{}, "id|a|b\n"+rows))
	}
	assert.Contains(t, checked(Payloads{Numbers: fieldsOf("a")}, "id|a|b\n1|0.5|0,10\n"), "as plain numbers")
}

func TestSpacesAfterSeparatorsAreOneDoubt(t *testing.T) {
	t.Parallel()
	require.Regexp(t, `^line 2: the cells of customer, user keep the spaces around them, so " acme" differs from "acme" in `+
		"totals and conditions; add --trim\n.*--as-is$", checked(Payloads{}, "id, customer, user\n1, acme, u1\n2, acme, u2\n"))
}

func TestEachColumnWithSpacesIsNamed(t *testing.T) {
	t.Parallel()
	p := Payloads{Time: fieldsOf("time"), Numbers: fieldsOf("tokens")}
	said := checked(p, "id, time, tokens, note,customer\n1, 2026-03-01, 5, hi,\n2, 2026-03-01, 5, hi,bolt\u00a0\n")
	require.Regexp(t, `^line 2: the cells of note, customer keep .*\n.*$`, said)
}

func TestTrimMakesPaddedTablesPlain(t *testing.T) {
	t.Parallel()
	const want = `{"customer":"Smith, J.","id":"1","note":""}{"customer":"acme","id":"2","note":"a  b"}`
	for _, text := range []string{
		"customer,id,note\n\"Smith, J.\",1,\nacme,2,a  b\n",
		"customer, \"id\", note\r\n \"Smith, J.\", 1, \r\n\" acme\", 2, a  b \r\n",
		"A title\ncustomer  | id | note\nSmith, J. | 1  |\nacme      | 2  | a  b\n",
		"customer\tid\tnote\n Smith, J.\t 1\t\nacme\u00a0\t2\ta  b\n",
	} {
		got, said := readWarned(Payloads{Trim: true}, text)
		require.Equal(t, want, got, said) //nolint:testifylint // These are two JSON values.
		require.NotContains(t, said, "--trim")
	}
	_, said := readWarned(Payloads{}, "customer, id\nacme, 1\n")
	require.Contains(t, said, `id " 1" has white space at its start or end; add --trim`)
	_, said = readWarned(Payloads{}, "id, customer\n1, \"Foo, Inc\"\n")
	require.Regexp(t, "line 2: a quote is misplaced.*add --trim", said)
	_, said = readWarned(Payloads{Trim: true}, "id,customer\n1,\"Foo, Inc\" \n")
	require.Contains(t, said, "line 2: a quote is misplaced")
	_, said = readWarned(Payloads{Trim: true}, `{"id":" 1"}`)
	require.Contains(t, said, "the input is JSON")
}

func TestTypeAdvice(t *testing.T) {
	t.Parallel()
	e := &oncelog.Event{Payload: []byte(`{"a":"1","b":"2","n":1.5}`)}
	for detail, want := range map[string]string{
		"must be an integer":        "unless you add --numbers a,b",
		"must be null or a number":  "unless you add --numbers a,b",
		"must be one of 200, 404":   "unless you add --numbers a,b",
		"must be a boolean":         "unless you add --booleans a,b",
		"must be an array":          "so publish such payloads as JSON",
		`must be one of "200", "x"`: "",
		"must have the format date": "",
	} {
		var faults []oncelog.FieldError
		for _, pointer := range []string{"/payload/a", "/payload/b", "/payload/n", "/topic"} {
			faults = append(faults, oncelog.FieldError{Pointer: pointer, Detail: detail})
		}
		assert.Equal(t, want, strings.TrimPrefix(TypeAdvice(e, faults), "a table's cells are strings, "), detail)
	}
}

func TestFlagsWithoutEffect(t *testing.T) {
	t.Parallel()
	const with, without = `{"timestamp":"2026-03-01"}` + "\n", `{"time":"2026-03-01","msg":"a"}` + "\n"
	p := Payloads{Topic: "app", Source: "web1", Lines: true, Time: fieldsOf("timestamp")}
	for _, c := range []struct {
		text, warning string
		refused       bool
	}{
		{"", "", false},
		{"banner\n" + with + without + "plain\n", "", false},
		{"banner\n" + without + without, "on line 2, so such a line gets the current time: " +
			"timestamp is missing; the fields are msg, time", true},
		{`{"@timestamp":"2026-03-01"}`, `did you mean "@timestamp"?`, true},
		{`{"timestamp":"01/02/2026"}`, "could begin with the day or with the month", true},
		{without + with, "on line 1", false},
		{with + `{"timestamp":"soon"}`, "on line 2", false},
		{"plain\nplain\n", "no line is a JSON object", false},
		{strings.Repeat("plain\n", plainLines) + with, "no line is a JSON object", false},
	} {
		_, said := readWarned(p, c.text)
		assert.Contains(t, said, c.warning, c.text)
		assert.Equal(t, c.warning == "", said == "", said)
		assert.NotContains(t, said, "\n", "one warning is enough")
		assert.Equal(t, c.refused, checked(p, c.text) != "", c.text)
	}
	p.Time, p.IDs = nil, fieldsOf("request.id")
	require.Contains(t, checked(p, `{"request":{"id":7}}`),
		"--event-id-from has no effect on any line; correct the flag, or leave it out: "+
			"line 1: request.id is missing; did you mean /request/id?")
}

// Three bytes show whether a text has a byte order mark.
func TestAShortFirstLineInAnOpenPipe(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"ok\n", "(a\n", "{}\n", "\xff\xfea\x00\n\x00", gzipped(t, "ok\n")} {
		synctest.Test(t, func(t *testing.T) {
			pipe, tail := io.Pipe()
			b := NewBatches(pipe, Options{Payloads: &Payloads{Topic: "app", Source: "web1", Lines: true}})
			go b.Run(t.Context())
			_, err := io.WriteString(tail, line)
			require.NoError(t, err)
			first, err := b.Next(t.Context()) // If this waits for more, synctest reports a deadlock.
			require.NoError(t, err)
			require.Len(t, first.Events, 1, "%q", line)
			require.NoError(t, tail.Close())
		})
	}
}

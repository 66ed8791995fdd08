package query

import (
	"io"
	"iter"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
)

// WriteCSV writes the rows of an aggregation as CSV: a header, and one line per row. The columns are
// the window, the fields of By, the count and the functions. It calls w.Write once per line.
func WriteCSV(w io.Writer, a *oncelog.Aggregation, rows iter.Seq[oncelog.Row]) error {
	var line csvLine
	if a.Window != "" {
		line.add("window")
	}
	for _, field := range a.By {
		line.addText(oncelog.Value{Text: field})
	}
	line.add("count")
	for _, f := range a.Functions {
		line.addText(oncelog.Value{Text: f.String()})
	}
	if err := line.writeTo(w); err != nil {
		return err
	}
	for row := range rows {
		if a.Window != "" {
			line.add(row.WindowText())
		}
		for _, v := range row.By {
			line.addText(v)
		}
		line.add(strconv.FormatUint(row.Count, 10))
		for i, v := range row.Values {
			if a.Functions[i].Kind == oncelog.Last || v.Null {
				line.addText(v)
			} else {
				line.add(v.Text) // a sum is a number even if it has too many digits to be numeric
			}
		}
		if err := line.writeTo(w); err != nil {
			return err
		}
	}
	return nil
}

// csvLine is a line with a comma after each cell. Package encoding/csv isn't used because it
// writes null and the empty text alike.
type csvLine []byte

// add adds a cell that needs no quotes.
func (l *csvLine) add(cell string) { *l = append(append(*l, cell...), ',') }

// addText adds a text from an event or a request. As in PostgreSQL's CSV, null is an empty cell, and
// the empty text is a pair of quotes.
func (l *csvLine) addText(v oncelog.Value) {
	text := v.Text
	isFormula := text != "" && strings.IndexByte("=+-@\t\r", text[0]) >= 0 && !IsNumeric(text)
	if isFormula || losesDigits(text) {
		text = "'" + text // else a spreadsheet would run it, or merge two ids into one number
	}
	// In some countries, spreadsheets split at semicolons, so a formula could begin after one.
	if text == "" && !v.Null || needsQuotes(text) {
		text = `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	}
	l.add(text)
}

// needsQuotes is much quicker than strings.ContainsAny for short texts.
func needsQuotes(text string) bool {
	for i := range len(text) {
		switch text[i] {
		case '"', ',', ';', '\t', '\r', '\n':
			return true
		}
	}
	return false
}

// losesDigits reports whether a spreadsheet would take an id for a number, and change it: it drops the
// zeros of 007, keeps only 15 digits, and reads 12e3 as 12000.
func losesDigits(text string) bool {
	const kept, digits = 15, "0123456789"
	text = strings.TrimPrefix(text, "-")
	if text == "" || text[0] < '0' || text[0] > '9' {
		return false
	}
	rest := strings.TrimLeft(text, digits)
	if rest == "" {
		return len(text) > kept || len(text) > 1 && text[0] == '0'
	}
	exponent := rest[1:]
	return (rest[0] == 'e' || rest[0] == 'E') && exponent != "" && strings.TrimLeft(exponent, digits) == ""
}

// writeTo ends the line, writes it and empties it.
func (l *csvLine) writeTo(w io.Writer) error {
	line := *l
	line[len(line)-1] = '\n'
	*l = line[:0]
	_, err := w.Write(line)
	return err
}

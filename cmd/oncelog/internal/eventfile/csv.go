package eventfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/oncelog/oncelog/internal/english"
)

// csvReader reads events from CSV, as databases and spreadsheets write it.
type csvReader struct {
	rows     rowReader
	schema   *schema
	findings *findings
	columns  []string
	// named is the number of columns that have a name.
	named int
	// key is the column that a repeated header must have.
	key string
	// hasTitle is set if lines above the header were ignored.
	hasTitle bool
	// part is the number of repeated headers so far.
	part uint32
}

// noHeaderError is the error of a first line that names none of the required columns.
type noHeaderError struct{ *LineError }

func (e noHeaderError) Unwrap() error { return e.LineError }

var errControl = errors.New("the names of the columns contain control characters; save the file as JSON or CSV")

var usualSeparators = []string{",", ";", "\t", "|"}

// separatorLine matches the line that tells Excel the separator.
var separatorLine = regexp.MustCompile(`^\x{feff}?"?sep=([^"\r\n])"?[,;\t|]*\s*$`)

// newCSVReader reads the header, which has the names of the columns.
func newCSVReader(t *text, s *schema, noQuotes bool, found *findings) (*csvReader, error) {
	c := &csvReader{rows: rowReader{text: t, noQuotes: noQuotes, trims: s.trims}, schema: s, findings: found}
	separators := usualSeparators
	for {
		line, err := t.readLine()
		if err != nil {
			return nil, c.failure(err)
		}
		if named := separatorLine.FindSubmatch(line); named != nil {
			separators = append([]string{string(named[1])}, usualSeparators...)
		} else if len(bytes.Trim(line, whiteSpace+",;")) > 0 { // spreadsheets write empty rows as ,,,
			break
		}
		t.drop(t.next)
	}
	err := c.readHeader(separators)
	// Someone who mistypes an event must get the error without typing more lines.
	// Without a required column, every row would pass for the header.
	if err != nil && len(s.required) > 0 && (s.respell != nil || t.next < len(t.held)) {
		h, ambiguous := c.findHeader(separators)
		if ambiguous != nil {
			return nil, ambiguous
		}
		if h != nil {
			err = c.useHeader(h)
		}
	}
	if err != nil {
		invalid := &LineError{Line: t.line, Err: err}
		if c.schema.found(c.columns) == 0 {
			return nil, noHeaderError{invalid}
		}
		return nil, invalid
	}
	for _, name := range c.columns {
		if name != "" {
			c.named++
		}
	}
	c.key = cmp.Or(slices.Concat(c.schema.required, c.columns)...)
	// Unless the header ends with one, a lone carriage return is a part of its field.
	t.loneCR = t.held[t.next-1] == '\r'
	c.rows.lazyQuotes = s.lazyQuotes
	return c, nil
}

// readHeader chooses the separator that yields the required columns. Counting isn't enough, since
// "Amount, net, EUR;id" needs no quotes.
func (c *csvReader) readHeader(separators []string) error {
	t := c.rows.text
	var failed error
	end := t.next
	for _, separator := range separators {
		t.next = 0
		rows := rowReader{text: t, separator: separator, noQuotes: c.rows.noQuotes, trims: c.schema.trims}
		fields, err := rows.read()
		if err != nil {
			failed = cmp.Or(failed, err)
			continue
		}
		names := c.names(fields)
		if cmp.Or(c.schema.found(names)-c.schema.found(c.columns), len(names)-len(c.columns)) > 0 {
			c.rows.separator = separator
			c.columns = names
			end = t.next
		}
	}
	t.next = end
	header := bytes.TrimSpace(t.held[:end])
	switch {
	case bytes.ContainsFunc(header, isControl):
		return errControl // An archive can contain a readable header after its own.
	case !utf8.Valid(header):
		return fmt.Errorf("%.40q %w", header, errNotUTF8)
	case t.isGarbled(header):
		return fmt.Errorf("%.40q %w", header, errWrongEncoding)
	case c.columns == nil:
		return failed
	}
	if twice := duplicate(c.columns); twice != "" && (c.schema.found(c.columns) > 0 || len(c.schema.required) == 0) {
		return fmt.Errorf("there are two columns with the name %q", twice)
	}
	err := c.schema.check(c.columns)
	if errors.Is(err, errNoEventColumns) {
		return fmt.Errorf("%.40q %w", header, err)
	}
	return err
}

func isControl(r rune) bool { return r < ' ' && !strings.ContainsRune(whiteSpace, r) }

// names returns the names of the columns in a header.
func (c *csvReader) names(fields []string) []string {
	names := make([]string, len(fields))
	for i, field := range fields {
		names[i] = c.schema.name(field)
	}
	return names
}

// duplicate returns a name that occurs twice, or "".
func duplicate(names []string) string {
	seen := make(map[string]bool, len(names))
	for _, name := range names {
		if name != "" && seen[name] {
			return name
		}
		seen[name] = true
	}
	return ""
}

// read implements eventReader.
func (c *csvReader) read() (Batch, error) {
	for t := c.rows.text; ; {
		t.drop(t.next)
		fields, err := c.rows.read()
		if malformed, ok := errors.AsType[*quoteError](err); ok {
			if len(fields) > len(c.columns) {
				err = c.countError(fields)
			}
			return Batch{}, c.malformed(err, !malformed.open)
		}
		if err != nil {
			return Batch{}, c.failure(err)
		}
		// Spreadsheets write rows that were used before, and joined files repeat their first lines.
		if isBlank(fields) || strings.HasPrefix(fields[0], "sep=") && separatorLine.Match(c.rowText()) {
			continue
		}
		if t.isGarbled(c.rowText()) {
			return Batch{}, c.invalid(fmt.Errorf("the row %w", errWrongEncoding), true)
		}
		if c.isHeader(fields) {
			switch {
			case c.named == 1:
				const advice = "%q could be a value or a repeated header; remove it, or publish it as JSON"
				return Batch{}, c.invalid(fmt.Errorf(advice, c.key), true)
			case !slices.Equal(c.names(fields), c.columns):
				const advice = "another table begins here, with other columns; publish each table separately"
				return Batch{}, c.invalid(errors.New(advice), false)
			}
			c.part++
			continue
		}
		if len(fields) != len(c.columns) {
			return Batch{}, c.malformed(c.countError(fields), true)
		}
		if c.mayBeTitle(fields) {
			const advice = "%.40q could be a row or another title; remove all titles, comments and footnotes"
			return Batch{}, c.invalid(fmt.Errorf(advice, fields[0]), true)
		}
		for i, field := range fields {
			if c.columns[i] == "" && field != "" {
				return Batch{}, c.invalid(fmt.Errorf("%.40q is in a column without a name", field), true)
			}
		}
		event, err := c.schema.event(row{c.columns, fields, c.rows.separator, c.part})
		if err != nil {
			return Batch{}, c.invalid(err, true)
		}
		if c.joinsRows() {
			c.findings.doubt("--quotes", "a quoted cell joins %d lines that could each be a row; %s", len(c.rows.endings), adviceOnQuotes)
		}
		return single(event, t.line), nil
	}
}

// joinsRows reports whether the current row has several lines, each with the header's number of tabs. Many programs
// write tabs without quoting, so that "red in one row and 27" in a later one only look like a quoted cell.
func (c *csvReader) joinsRows() bool {
	if c.rows.separator != "\t" || len(c.rows.endings) == 1 {
		return false
	}
	for line := range bytes.FieldsFuncSeq(c.rowText(), func(r rune) bool { return r == '\r' || r == '\n' }) {
		if bytes.Count(line, []byte("\t")) != len(c.columns)-1 {
			return false
		}
	}
	return true
}

// rowText returns the current row as the input has it.
func (c *csvReader) rowText() []byte { return c.rows.text.held[:c.rows.text.next] }

func (c *csvReader) countError(fields []string) error {
	advice := "a field with a separator must be in quotes, and each quote in it doubled"
	switch {
	case c.rows.noQuotes:
		advice = "with --quotes none, no field can contain a separator or a line break"
	case bytes.ContainsRune(c.rowText(), '"'):
		advice += "; " + adviceOnQuotes
	}
	return fmt.Errorf("%s for %s, separated by %q; %s",
		english.Count(len(fields), "field"), english.Count(len(c.columns), "column"), c.rows.separator, advice)
}

func isBlank(fields []string) bool {
	return !slices.ContainsFunc(fields, func(field string) bool { return strings.TrimSpace(field) != "" })
}

// isHeader reports whether a row names columns. One name alone can be data, as in a table of
// languages with the row "id,Indonesian".
func (c *csvReader) isHeader(fields []string) bool {
	has := func(name string) bool {
		isName := func(field string) bool { return strings.EqualFold(strings.TrimSpace(field), name) }
		return name != "" && slices.ContainsFunc(fields, isName)
	}
	if !has(c.key) {
		return false
	}
	repeated := 0
	for _, name := range c.columns {
		if has(name) {
			repeated++
		}
	}
	beginsFile := bytes.HasPrefix(c.rows.text.held, []byte(byteOrderMark))
	return beginsFile || repeated == c.named || repeated >= 2 && 2*repeated >= c.named
}

// malformed returns the error for a row that doesn't split into its fields. If the row has several
// lines, a stray quote may have swallowed other rows, and it's unknown where the next one begins.
func (c *csvReader) malformed(err error, ends bool) error {
	isOneLine := len(c.rows.endings) == 1
	if before, _, hasCR := strings.Cut(c.rows.line, "\r"); hasCR && isOneLine && strings.Count(before, `"`)%2 == 0 {
		err = errors.New("the line endings are mixed: a carriage return is outside quotes; " +
			"save the file with one kind of line ending")
	}
	return c.invalid(err, ends && isOneLine)
}

// invalid returns the error for the current row.
func (c *csvReader) invalid(err error, skippable bool) error {
	t := c.rows.text
	if len(c.rows.endings) > 1 {
		err = fmt.Errorf("%w; the row continues to line %d", err, t.line+len(c.rows.endings)-1)
	}
	return &LineError{t.line, err, skippable}
}

// failure returns the error for a text that ends or can't be read.
func (c *csvReader) failure(err error) error {
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	return &LineError{Line: c.rows.text.line, Err: err}
}

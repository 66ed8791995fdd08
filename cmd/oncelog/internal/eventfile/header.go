package eventfile

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A table's first line is its header if it has the columns exactly as the flags name them. Otherwise,
// the header may be below a title or comments, and may have the names in another case.

// headerLines is how many lines are searched for the header.
const headerLines = 20

// header is a line that names all the columns that a schema needs.
type header struct {
	// at is the index where the line begins.
	at        int
	separator string
	columns   []string
}

// findHeader returns the only one of the first lines that can be the header, or nil if there is none.
// It leaves the text where it was.
func (c *csvReader) findHeader(separators []string) (found *header, err error) {
	t := c.rows.text
	defer func(next int) { t.next = next }(t.next)
	var above []int
	for at, n := 0, 0; n < headerLines && !t.hasAt(at, `{"`); at, n = t.next, n+1 { // JSON may follow a greeting
		switch h := c.headerAt(at, separators); {
		case h == nil:
		case found == nil && slices.ContainsFunc(above, func(line int) bool { return c.isRowOf(h, line) }):
			// The table has begun earlier, and h is a row such as "id,Indonesian". So a flag is wrong.
			return nil, nil
		case found == nil:
			found = h
		case !slices.Equal(h.columns, found.columns): // joined files repeat their header
			return nil, &LineError{Line: t.lineAt(found.at), Err: fmt.Errorf("this line or line %d could be the header; "+
				"remove the lines above the header, and spell the columns in the flags as it does", t.lineAt(at))}
		}
		t.next = at
		line, failed := t.readLine() // the text returns its error again after the rows before it
		if failed != nil || found == nil && bytes.ContainsFunc(line, isControl) {
			break
		}
		above = append(above, at)
	}
	return found, nil
}

// headerAt returns the header that begins at an index, or nil.
func (c *csvReader) headerAt(at int, separators []string) (widest *header) {
	for _, separator := range separators {
		columns := c.names(c.fieldsAt(at, separator))
		fits := c.schema.spelledAs(columns, new(findings)).check(columns) == nil
		if fits && (widest == nil || len(columns) > len(widest.columns)) {
			widest = &header{at, separator, columns}
		}
	}
	return widest
}

// fieldsAt returns the fields of the row that begins at an index, or nil if it is malformed.
func (c *csvReader) fieldsAt(at int, separator string) []string {
	rows := rowReader{text: c.rows.text, separator: separator, lazyQuotes: true, noQuotes: c.rows.noQuotes, trims: c.schema.trims}
	rows.text.next = at
	fields, err := rows.read()
	if err != nil {
		return nil
	}
	return fields
}

// isRowOf reports whether the line at an index could belong to the same table as h.
func (c *csvReader) isRowOf(h *header, at int) bool {
	fields := c.fieldsAt(at, h.separator)
	return width(fields) >= width(h.columns) && !comment.MatchString(fields[0])
}

// comment matches the start of a comment, but neither the heading "#" nor an id such as #1001.
var comment = regexp.MustCompile(`^#\D`)

// width counts fields without the empty ones at the end, with which spreadsheets pad a title.
func width(fields []string) int {
	n := len(fields)
	for n > 0 && strings.TrimSpace(fields[n-1]) == "" {
		n--
	}
	return n
}

// useHeader drops the lines above a header, and reads it.
func (c *csvReader) useHeader(h *header) error {
	t := c.rows.text
	t.drop(h.at)
	c.hasTitle = h.at > 0
	if c.hasTitle {
		c.findings.say("line %d is the header, so the lines above it are ignored", t.line)
	}
	c.schema = c.schema.spelledAs(h.columns, c.findings)
	c.columns = nil
	return c.readHeader([]string{h.separator})
}

// mayBeTitle reports whether a row could be the title of a second file that was joined to the first.
func (c *csvReader) mayBeTitle(fields []string) bool {
	return c.hasTitle && (width(fields) == 1 && c.named > 1 || comment.MatchString(fields[0]))
}

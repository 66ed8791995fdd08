package eventfile

import (
	"encoding/csv"
	"errors"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// rowReader splits a text into rows and fields with encoding/csv. That package only ends a line at LF, and turns CRLF
// within quotes into LF. Payloads must keep their line breaks, so it gets each line with LF, and read puts the
// original endings back. Don't copy or configure a rowReader after its first row, because its parser reads from it.
type rowReader struct {
	text      *text
	separator string
	// lazyQuotes keeps a quote that neither begins nor ends a field, even if it isn't doubled.
	lazyQuotes bool
	// noQuotes makes each line a row, and a quote an ordinary character.
	noQuotes bool
	// trims removes the white space around each field.
	trims  bool
	parser *csv.Reader

	// The remaining fields describe the last row. line is its current line, of which the parser hasn't read unread.
	line, unread string
	endings      []string
}

// quoteError is a quote that RFC 4180 doesn't allow.
type quoteError struct {
	// open is set if the row may continue after the line with the error.
	open bool
}

func (*quoteError) Error() string {
	return "a quote is misplaced or never closed; put the whole field in quotes and double each quote in it, " +
		"or add --trim if spaces follow the separators; " + adviceOnQuotes
}

const adviceOnQuotes = "if the table doesn't quote its fields, add --quotes none"

// read returns the fields of the next row. With an error, it returns the fields that it has found.
func (r *rowReader) read() (fields []string, err error) {
	r.endings = r.endings[:0]
	if r.noQuotes {
		fields, err = r.split()
	} else {
		fields, err = r.parse()
	}
	if r.trims {
		for i := range fields {
			fields[i] = strings.TrimSpace(fields[i])
		}
	}
	return fields, err
}

// split reads a row without quoted fields.
func (r *rowReader) split() ([]string, error) {
	if err := r.nextLine(); err != nil {
		return nil, err
	}
	return strings.Split(r.line, r.separator), nil
}

// parse reads a row whose fields may be quoted.
func (r *rowReader) parse() ([]string, error) {
	if r.parser == nil {
		r.parser = csv.NewReader(r)
		r.parser.Comma, _ = utf8.DecodeRuneInString(r.separator)
		r.parser.FieldsPerRecord = -1
		r.parser.LazyQuotes = r.lazyQuotes
		r.parser.TrimLeadingSpace = r.trims && !unicode.IsSpace(r.parser.Comma) // or it would drop empty fields
	}
	fields, err := r.parser.Read()
	if misplaced, ok := errors.AsType[*csv.ParseError](err); ok {
		rest := r.line[min(misplaced.Column-1, len(r.line)):]
		if r.trims {
			rest = strings.ReplaceAll(rest, " ", "")
		}
		last := strings.LastIndex(rest, r.separator+`"`)
		return fields, &quoteError{open: last >= 0 && strings.Count(rest[last:], `"`)%2 == 1}
	}
	endings := r.endings
	for i, field := range fields {
		if strings.Contains(field, "\n") {
			fields[i], endings = withEndings(field, endings)
		}
	}
	return fields, err
}

// withEndings replaces each LF in a field with the next of some line endings, and also returns the unused ones.
func withEndings(field string, endings []string) (_ string, unused []string) {
	lines := strings.Split(field, "\n")
	for i := range len(lines) - 1 {
		lines[i] += endings[i]
	}
	return strings.Join(lines, ""), endings[len(lines)-1:]
}

// Read implements [io.Reader] for the parser, which only asks for a row's next line while a quote is open.
func (r *rowReader) Read(p []byte) (int, error) {
	if r.unread == "" {
		if err := r.nextLine(); err != nil {
			return 0, err
		}
		r.unread = r.line + "\n"
		// The parser would skip an empty line, and the text would lose the number of the row's first line.
		if r.line == "" && len(r.endings) == 1 {
			r.unread = `""` + "\n"
		}
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

func (r *rowReader) nextLine() error {
	// A separator has split an unquoted payload such as {"a":1,"b":2}, so its last quote opens no field.
	if r.lazyQuotes && len(r.endings) == 1 && r.hasBareQuote() {
		return &quoteError{}
	}
	line, err := r.text.readLine()
	if errors.Is(err, io.EOF) && len(r.endings) > 0 {
		return &quoteError{open: true}
	}
	if err != nil {
		return err
	}
	r.line = strings.TrimRight(string(line), "\r\n")
	r.endings = append(r.endings, string(line[len(r.line):]))
	if len(r.endings) == 1 {
		r.line = strings.TrimLeft(r.line, "\r"+byteOrderMark)
	}
	return nil
}

// hasBareQuote reports whether the current line has a quote within a field that doesn't begin with one.
func (r *rowReader) hasBareQuote() bool {
	strict := csv.NewReader(strings.NewReader(r.line))
	strict.Comma = r.parser.Comma
	_, err := strict.Read()
	return errors.Is(err, csv.ErrBareQuote)
}

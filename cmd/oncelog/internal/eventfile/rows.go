package eventfile

import (
	"errors"
	"io"
	"strings"
)

// rowReader splits a text into rows and fields, as RFC 4180 describes. Package encoding/csv can't
// be used, because it removes the carriage returns of line breaks within quotes.
type rowReader struct {
	text      *text
	separator string
	// lazyQuotes keeps a quote that neither begins nor ends a field, even if it isn't doubled.
	lazyQuotes bool
	// trims removes the white space around each field, inside and outside of its quotes.
	trims bool

	// The remaining fields describe the last row. rest is what is left of its current line.
	fields []string
	rest   string
	lines  int
	// hasLoneCR is set if a carriage return is outside quotes and doesn't end the line.
	hasLoneCR bool
	// hasBareQuote is set if a field without quotes around it contains one.
	hasBareQuote bool
}

// quoteError is a quote that RFC 4180 doesn't allow.
type quoteError struct {
	problem string
	// open is set if the row may continue after the line with the error.
	open bool
}

const spaceBeforeQuote = "a space comes before a field's opening quote"

func (e *quoteError) Error() string {
	if e.problem == spaceBeforeQuote {
		return e.problem + "; remove the spaces after the separators, or add --trim"
	}
	return e.problem + "; put the whole field in quotes, and double each quote in it"
}

// read returns the fields of the next row. They are valid until the next call. If a quoted field
// has no end, read returns the fields up to that one with the error.
func (r *rowReader) read() ([]string, error) {
	r.fields = r.fields[:0]
	r.lines = 0
	r.hasLoneCR = false
	r.hasBareQuote = false
	if err := r.nextLine(); err != nil {
		return nil, err
	}
	r.rest = strings.TrimLeft(r.rest, "\r"+byteOrderMark)
	for more := true; more; {
		var quoted, plain string
		var isQuoted bool
		if r.trims {
			r.rest = strings.TrimLeft(r.rest, " ")
		}
		r.rest, isQuoted = strings.CutPrefix(r.rest, `"`)
		if isQuoted {
			var err error
			if quoted, err = r.quoted(); err != nil {
				return append(r.fields, ""), err
			}
		}
		plain, r.rest, more = strings.Cut(r.rest, r.separator)
		if !more {
			plain = strings.TrimRight(plain, "\r\n")
		}
		r.hasLoneCR = r.hasLoneCR || strings.Contains(plain, "\r")
		r.hasBareQuote = r.hasBareQuote || strings.Contains(plain, `"`)
		if r.trims {
			quoted, plain = strings.TrimSpace(quoted), strings.TrimSpace(plain)
		}
		switch {
		case isQuoted && plain != "":
			return nil, r.misplaced("a field continues after its closing quote")
		case !r.lazyQuotes && plain != "" && strings.HasPrefix(strings.TrimLeft(plain, " "), `"`):
			return nil, r.misplaced(spaceBeforeQuote)
		case r.hasBareQuote && !r.lazyQuotes:
			return nil, r.misplaced("a field contains a quote but doesn't begin with one")
		}
		r.fields = append(r.fields, quoted+plain)
	}
	return r.fields, nil
}

func (r *rowReader) nextLine() error {
	line, err := r.text.readLine()
	if err != nil {
		return err
	}
	r.rest = string(line)
	r.lines++
	return nil
}

// quoted reads a field from after its opening quote to after its closing quote.
func (r *rowReader) quoted() (string, error) {
	var field strings.Builder
	for {
		part, rest, isQuote := strings.Cut(r.rest, `"`)
		field.WriteString(part)
		r.rest = rest
		switch {
		case !isQuote && r.hasBareQuote:
			// The row isn't quoted at all, and a separator has split a payload such as {"a":1,"b":2}.
			return "", &quoteError{"a quote is never closed", false}
		case !isQuote:
			if err := r.nextLine(); errors.Is(err, io.EOF) {
				return "", &quoteError{"a quote is never closed", true}
			} else if err != nil {
				return "", err
			}
		case strings.HasPrefix(rest, `"`):
			field.WriteByte('"')
			r.rest = rest[1:]
		case r.lazyQuotes && rest != "" && rest[0] != '\r' && rest[0] != '\n' && !strings.HasPrefix(rest, r.separator):
			field.WriteByte('"')
		default:
			return field.String(), nil
		}
	}
}

// misplaced returns the error for a quote in the field before rest.
func (r *rowReader) misplaced(problem string) error {
	rest := r.separator + r.rest
	last := strings.LastIndex(rest, r.separator+`"`)
	return &quoteError{problem, last >= 0 && strings.Count(rest[last:], `"`)%2 == 1}
}

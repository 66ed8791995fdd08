package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// HTTP doesn't guarantee that a response is whole. If a node dies, a proxy may end its response as if nothing had
// happened, and may drop or replace its Content-Length. So the client only trusts what the body itself says.

// errCutOff means that a response has ended before its body did.
var errCutOff = fmt.Errorf("the response was cut off: %w", io.ErrUnexpectedEOF)

// incompleteAnswer returns the error for a response that was cut off.
func incompleteAnswer(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		err = ended(ctx)
	}
	return &transportError{cause: err, sent: true}
}

// isCutOff reports whether a response should be JSON, and has only the beginning of a value.
func isCutOff(h http.Header, body []byte) bool {
	if !strings.Contains(h.Get("Content-Type"), "json") {
		return false
	}
	err := jsontext.NewDecoder(bytes.NewReader(body), jsontext.AllowDuplicateNames(true)).SkipValue()
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// arraySplitter splits a JSON array of objects into its elements. It only finds where each one ends, and leaves
// their syntax to the decoder.
type arraySplitter struct {
	opened, closed bool
	// seen is how many bytes of the current element were examined. depth and inString are the state after them.
	seen, depth int
	inString    bool
}

// split is a [bufio.SplitFunc]. It returns an error if the stream ends before the array.
func (s *arraySplitter) split(data []byte, atEOF bool) (advance int, element []byte, err error) {
	for ; advance < len(data); advance++ {
		switch c, inside := data[advance], s.opened && !s.closed; {
		case c == '{' && inside:
			element = s.element(data[advance:])
			if element == nil && atEOF {
				return 0, nil, errCutOff
			}
			return advance + len(element), element, nil
		case c == '[' && !s.opened:
			s.opened = true
		case c == ']' && inside:
			s.closed = true
		case c == ',' && inside, c == ' ', c == '\n', c == '\r', c == '\t':
		default:
			return 0, nil, fmt.Errorf("%w: it isn't a JSON array of events", wire.ErrAnswer)
		}
	}
	if atEOF && !s.closed {
		return 0, nil, errCutOff
	}
	return advance, nil, nil
}

// element returns the object at the start of data, or nil if it continues after data.
func (s *arraySplitter) element(data []byte) []byte {
	i, depth, inString := s.seen, s.depth, s.inString
	for ; i < len(data); i++ {
		switch c := data[i]; {
		case !isDelimiter[c]:
		case c == '"':
			inString = !inString
		case c == '\\':
			i++ // The next byte may be a quote, and may not have arrived yet.
		case inString:
		case c == '{':
			depth++
		case depth > 1:
			depth--
		default:
			s.seen, s.depth = 0, 0
			s.inString = false
			return data[:i+1]
		}
	}
	s.seen, s.depth, s.inString = i, depth, inString
	return nil
}

// isDelimiter marks the bytes that decide where an object ends.
var isDelimiter = [256]bool{'"': true, '\\': true, '{': true, '}': true}

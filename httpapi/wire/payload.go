package wire

import (
	"errors"
	"fmt"
	"sync"

	"github.com/oncelog/oncelog"
)

// CompactPayload checks that text is one I-JSON object within the limits of a payload. It returns a
// copy without the white space between tokens, and changes nothing else. The error is a
// [*SyntaxError], an [oncelog.ErrInvalid] with the pointer "/payload", or an [oncelog.ErrTooLarge].
func CompactPayload(text []byte) ([]byte, error) {
	return appendPayload(make([]byte, 0, len(text)), text)
}

// nameStacks holds memory for scanner.names. A local array would escape to the heap, and is larger
// than most payloads.
var nameStacks = sync.Pool{New: func() any { return new([fewNames][]byte) }}

// appendPayload appends the result of CompactPayload to dst. On error, it appends nothing.
func appendPayload(dst, text []byte) ([]byte, error) {
	names := nameStacks.Get().(*[fewNames][]byte)
	defer func() {
		clear(names[:]) // they point into the text
		nameStacks.Put(names)
	}()
	s := scanner{text: text, out: dst, names: names[:0]}
	s.skipSpace()
	isObject := s.peek() == '{'
	if _, err := s.compact(); err != nil {
		return dst, payloadError(err)
	}
	if err := s.end(); err != nil {
		return dst, payloadError(err)
	}
	if !isObject {
		return dst, payloadInvalid("must be a JSON object")
	}
	return s.out, nil
}

// payloadError returns the API's error for an error in reading a payload.
func payloadError(err error) error {
	switch {
	case errors.Is(err, errTooDeep):
		return payloadInvalid(fmt.Sprintf("nests deeper than %d levels", oncelog.MaxPayloadDepth))
	case errors.Is(err, errTooLong):
		return fmt.Errorf("a payload of more than %d bytes: %w", oncelog.MaxPayloadBytes, oncelog.ErrTooLarge)
	}
	return err
}

func payloadInvalid(detail string) error {
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{{Pointer: "/payload", Detail: detail}}}
}

// asInvalidEvent makes a syntax error in the payload of a Go program's event match [oncelog.ErrInvalid] too. A
// caller that only checks for that error would otherwise take its own mistake for an outage.
func asInvalidEvent(err error) error {
	if !errors.Is(err, ErrNotJSON) {
		return err
	}
	return &malformedPayloadError{err}
}

type malformedPayloadError struct{ syntax error }

func (e *malformedPayloadError) Error() string { return e.syntax.Error() }

func (e *malformedPayloadError) Unwrap() []error {
	return []error{e.syntax, payloadInvalid("is " + e.syntax.Error())}
}

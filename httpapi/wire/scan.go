package wire

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
)

// SyntaxError describes why a text is not I-JSON.
type SyntaxError struct {
	// Offset is the position of the error, in bytes from the start of the text.
	Offset int
	Detail string
}

// Error returns the reason and the offset.
func (e *SyntaxError) Error() string {
	return fmt.Sprintf("not I-JSON: %s at byte %d", e.Detail, e.Offset)
}

var (
	errTooDeep = errors.New("nests too deep")
	errTooLong = errors.New("too long")
)

// scanner reads one JSON text in memory. When a method is called, pos is at the first byte to read.
// When the method returns, pos is after the last byte that it read.
type scanner struct {
	text []byte
	pos  int

	// out receives decoded strings and compact values, which outlive the text.
	//
	// Invariant: bytes in a result never change, because strings point to them. So out only grows,
	// and when it's full, the scanner replaces it instead of reusing it.
	out []byte

	// copying is set while a value is copied to out[start:]. text[mark:pos] was read but not yet
	// copied.
	copying bool
	start   int
	mark    int

	// depth is the number of objects and arrays that are open.
	depth int
	// names is a stack of the names of all open objects, the innermost last.
	names [][]byte
}

// reset makes the scanner read text. Decoded strings and values are never longer than the text, so
// out does not grow while reading it.
func (s *scanner) reset(text []byte) {
	s.text = text
	s.pos = 0
	s.depth = 0
	s.copying = false
	s.names = s.names[:0]
	if cap(s.out)-len(s.out) < len(text) {
		s.out = make([]byte, 0, max(len(text), arenaBytes))
	}
}

// arenaBytes is the minimum size of out. It saves an allocation for each small event.
const arenaBytes = 16 << 10

// release drops all references to the text, which the caller may reuse.
func (s *scanner) release() {
	s.text = nil
	clear(s.names[:cap(s.names)])
}

// peek returns the next byte, or 0 at the end. No token contains a 0 byte, so callers don't need to
// distinguish the two.
func (s *scanner) peek() byte {
	if s.pos < len(s.text) {
		return s.text[s.pos]
	}
	return 0
}

// skipSpace skips white space between tokens.
func (s *scanner) skipSpace() {
	if s.pos == len(s.text) || s.text[s.pos] > ' ' {
		return
	}
	s.copyPending()
	for s.pos < len(s.text) && isSpace(s.text[s.pos]) {
		s.pos++
	}
	s.mark = s.pos
}

// copyPending copies the text read since mark, if a value is being copied.
func (s *scanner) copyPending() {
	if s.copying {
		s.out = append(s.out, s.text[s.mark:s.pos]...)
	}
	s.mark = s.pos
}

// end returns an error unless the rest of the text is white space.
func (s *scanner) end() error {
	s.skipSpace()
	if s.pos < len(s.text) {
		return s.unexpected("the end of the text")
	}
	return nil
}

// compact reads a value and returns a copy without white space between tokens. If the copy exceeds
// [oncelog.MaxPayloadBytes], it returns errTooLong.
func (s *scanner) compact() ([]byte, error) {
	s.start = len(s.out)
	s.mark = s.pos
	s.copying = true
	err := s.value()
	s.copyPending()
	if err == nil {
		err = s.checkLength()
	}
	s.copying = false
	if err != nil {
		return nil, err
	}
	return s.out[s.start:len(s.out):len(s.out)], nil
}

// checkLength returns errTooLong once the value being copied exceeds the limit.
func (s *scanner) checkLength() error {
	if s.copying && len(s.out)-s.start+s.pos-s.mark > oncelog.MaxPayloadBytes {
		return errTooLong
	}
	return nil
}

// skip reads and drops a value, with the same limits as for any other value.
func (s *scanner) skip() error {
	before := len(s.out)
	_, err := s.compact()
	s.out = s.out[:before]
	return err
}

func (s *scanner) value() error {
	switch s.peek() {
	case '{':
		return s.nested((*scanner).object)
	case '[':
		return s.nested((*scanner).array)
	case '"':
		_, _, err := s.str()
		return err
	case 't':
		return s.literal("true")
	case 'f':
		return s.literal("false")
	case 'n':
		return s.literal("null")
	case '-', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9':
		return s.number()
	}
	return s.unexpected("a value")
}

// nested reads an object or array one level deeper.
func (s *scanner) nested(read func(*scanner) error) error {
	if s.depth == oncelog.MaxPayloadDepth {
		return errTooDeep
	}
	s.depth++
	err := read(s)
	s.depth--
	return err
}

func (s *scanner) object() error {
	return s.members(func([]byte) error {
		if err := s.checkLength(); err != nil {
			return err
		}
		return s.value()
	})
}

func (s *scanner) array() error { return s.elements(s.value) }

// elements reads an array. It calls element at the start of each value, and element must read the
// value.
func (s *scanner) elements(element func() error) error {
	s.pos++
	s.skipSpace()
	if s.peek() == ']' {
		s.pos++
		return nil
	}
	for {
		if err := element(); err != nil {
			return err
		}
		s.skipSpace()
		switch s.peek() {
		case ',':
			s.pos++
			s.skipSpace()
		case ']':
			s.pos++
			return nil
		default:
			return s.unexpected("',' or ']'")
		}
	}
}

// members reads an object. It calls member at the start of each value, and member must read the
// value. The name is only valid during the call.
func (s *scanner) members(member func(name []byte) error) error {
	set := nameSet{base: len(s.names)}
	s.pos++
	s.skipSpace()
	if s.peek() == '}' {
		s.pos++
		return nil
	}
	for {
		name, err := s.memberName(&set)
		if err != nil {
			return err
		}
		if err := member(name); err != nil {
			return err
		}
		s.skipSpace()
		switch s.peek() {
		case ',':
			s.pos++
			s.skipSpace()
		case '}':
			s.pos++
			s.names = s.names[:set.base]
			return nil
		default:
			return s.unexpected("',' or '}'")
		}
	}
}

// memberName reads a name and the colon after it. The name must be new in its object.
func (s *scanner) memberName(set *nameSet) ([]byte, error) {
	if s.peek() != '"' {
		return nil, s.unexpected("a name in quotes")
	}
	at := s.pos
	name, escaped, err := s.str()
	if err != nil {
		return nil, err
	}
	if escaped {
		if name, err = s.unquote(nil, at); err != nil {
			return nil, err
		}
	}
	if !s.addName(set, name) {
		return nil, &SyntaxError{at, fmt.Sprintf("the name %q a second time in one object", clip(name))}
	}
	s.skipSpace()
	if s.peek() != ':' {
		return nil, s.unexpected("':'")
	}
	s.pos++
	s.skipSpace()
	return name, nil
}

func (s *scanner) literal(word string) error {
	for i := range len(word) {
		if s.peek() != word[i] {
			return s.unexpected(word)
		}
		s.pos++
	}
	return nil
}

func (s *scanner) number() error {
	if s.peek() == '-' {
		s.pos++
	}
	// After a leading zero, another digit isn't part of the number, so the caller rejects it.
	if s.peek() == '0' {
		s.pos++
	} else if err := s.digits(); err != nil {
		return err
	}
	if s.peek() == '.' {
		s.pos++
		if err := s.digits(); err != nil {
			return err
		}
	}
	if s.peek()|0x20 != 'e' {
		return nil
	}
	s.pos++
	if c := s.peek(); c == '+' || c == '-' {
		s.pos++
	}
	return s.digits()
}

// digits reads one or more decimal digits.
func (s *scanner) digits() error {
	if !isDigit(s.peek()) {
		return s.unexpected("a digit")
	}
	for isDigit(s.peek()) {
		s.pos++
	}
	return nil
}

// unexpected returns the error for a text that doesn't have what is wanted at pos.
func (s *scanner) unexpected(wanted string) error {
	if s.pos >= len(s.text) {
		return &SyntaxError{s.pos, "the text ends where " + wanted + " should be"}
	}
	if bytes.HasPrefix(s.text[s.pos:], []byte("\ufeff")) {
		return &SyntaxError{s.pos, "a byte order mark"}
	}
	r, _ := utf8.DecodeRune(s.text[s.pos:])
	return &SyntaxError{s.pos, fmt.Sprintf("%q where %s should be", r, wanted)}
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }

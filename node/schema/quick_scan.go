package schema

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"github.com/go-json-experiment/json/jsontext"
)

const (
	// The quick path leaves a payload to the library if it nests deeper than quickDepth, or if an object has more than
	// quickMembers properties, or more than that many other members.
	quickDepth   = 8
	quickMembers = 64
	// Up to quickDepth, a guard never charges more than layerSteps for a value, plus layerStepsPerByte for each
	// byte of its JSON. Numbers and patterns cost extra.
	layerSteps        = 120
	layerStepsPerByte = 3
)

// acceptsQuickly reports whether the library would certainly accept a payload. It only understands JSON without
// white space, as the log stores it.
func (c *checker) acceptsQuickly(payload []byte, b Budget) (accepts bool) {
	c.meter = meter{left: b.stepsFor(payload)}
	c.scanner.meter = &c.meter
	c.scanner.rest = payload
	defer func() {
		c.scanner.rest = nil // an idle checker must not keep the payload alive
		// The quick path overestimates the steps, so the library may still have enough.
		if reason := recover(); reason != nil && reason != (outOfSteps{}) {
			panic(reason)
		}
	}()
	return c.scanner.value(c.shape, 0) && len(c.scanner.rest) == 0
}

// scanner compares JSON with shapes. Each of its methods consumes the start of rest, and reports whether that is
// certainly valid. Once a value is in doubt, rest means nothing.
type scanner struct {
	rest  []byte
	meter *meter
	// unescaped is a buffer for short texts.
	unescaped [256]byte
}

func (c *scanner) value(s *shape, depth int) (ok bool) {
	size := len(c.rest)
	if s == nil || size == 0 {
		return false
	}
	switch c.rest[0] {
	case '{':
		ok = s.types&typeObject != 0 && depth < quickDepth && c.object(s, depth+1)
	case '[':
		ok = s.types&typeArray != 0 && depth < quickDepth && c.array(s, depth+1)
	case '"':
		ok = s.types&typeString != 0 && c.string(s)
	case 't':
		ok = c.word("true") && s.allows(typeBoolean, "true")
	case 'f':
		ok = c.word("false") && s.allows(typeBoolean, "false")
	case 'n':
		ok = c.word("null") && (s.orNull || s.allows(typeNull, "null"))
	default:
		ok = c.number(s)
	}
	c.meter.spend(s.layers * (layerSteps + layerStepsPerByte*(size-len(c.rest))))
	return ok
}

// allows checks the type and the choices for a scalar other than a string.
func (s *shape) allows(t typeSet, literal string) bool {
	return s.types&t != 0 && (s.literals == nil || s.literals[literal])
}

func (c *scanner) word(word string) (found bool) {
	c.rest, found = bytes.CutPrefix(c.rest, []byte(word))
	return found
}

func (c *scanner) skip(char byte) (found bool) {
	if len(c.rest) == 0 || c.rest[0] != char {
		return false
	}
	c.rest = c.rest[1:]
	return true
}

func (c *scanner) object(s *shape, depth int) bool {
	// A name must not appear twice. seen has the bits of the properties, and others the hashes of all other names.
	var seen uint64
	others := make([]uint64, 0, quickMembers)
	c.skip('{')
	for n := 0; !c.skip('}'); n++ {
		if n > 0 && !c.skip(',') {
			return false
		}
		name, _, ok := c.text()
		if !ok || !c.skip(':') {
			return false
		}
		member, isProperty := s.properties[string(name)]
		if !isProperty {
			hash := xxhash.Sum64(name)
			if len(others) == quickMembers || slices.Contains(others, hash) {
				return false
			}
			others = append(others, hash)
			member.shape = s.others
		}
		if seen&member.bit != 0 || !c.value(member.shape, depth) {
			return false
		}
		seen |= member.bit
	}
	return seen&s.required == s.required
}

func (c *scanner) array(s *shape, depth int) bool {
	c.skip('[')
	n := 0
	for ; !c.skip(']'); n++ {
		if n > 0 && !c.skip(',') {
			return false
		}
		if !c.value(s.items, depth) {
			return false
		}
	}
	return s.itemCount.has(n)
}

func (c *scanner) string(s *shape) bool {
	text, length, ok := c.text()
	return ok && s.length.has(length) &&
		(s.texts == nil || s.texts[string(text)]) &&
		(s.format == nil || s.format.Validate(string(text)) == nil) &&
		(s.pattern == nil || s.pattern.MatchString(string(text)))
}

// isOrdinary is true for the bytes that are a whole character, and stand for themselves in a string.
var isOrdinary = func() (table [256]bool) {
	for char := ' '; char < utf8.RuneSelf; char++ {
		table[char] = char != '"' && char != '\\'
	}
	return table
}()

// text returns a string's text, which is valid until the next call, and its length in characters.
func (c *scanner) text() (text []byte, length int, ok bool) {
	quoted := c.rest
	if len(quoted) == 0 || quoted[0] != '"' {
		return nil, 0, false
	}
	end := 1
	for end < len(quoted) && isOrdinary[quoted[end]] {
		end++
	}
	ordinaryEnd := end
	for ; end < len(quoted) && quoted[end] != '"'; end++ {
		if quoted[end] == '\\' {
			end++
		}
	}
	if end >= len(quoted) {
		return nil, 0, false
	}
	c.rest = quoted[end+1:]
	if end == ordinaryEnd {
		return quoted[1:end], end - 1, true
	}
	text, err := jsontext.AppendUnquote(c.unescaped[:0], quoted[:end+1])
	return text, utf8.RuneCount(text), err == nil
}

func (c *scanner) number(s *shape) bool {
	start := c.rest
	t, ok := c.numberType()
	if !ok {
		return false
	}
	literal := string(start[:len(start)-len(c.rest)])
	digits, exponent := measure(json.Number(literal))
	if digits > maxDigits || exponent > maxDigits || !s.allows(t, literal) {
		return false
	}
	// A guard charges one fraction for the bounds, and up to two each for the type and the choices.
	c.meter.spend(s.boundsCost + 5*fractionCost(json.Number(literal)))
	if s.boundsCost == 0 {
		return true
	}
	rounded, _ := strconv.ParseFloat(literal, 64) // a number that is too large becomes infinite, and so stays in doubt
	if digits <= exactDigits && exponent == 0 {
		return rounded >= s.least && rounded <= s.most
	}
	return rounded > s.least && rounded < s.most
}

func (c *scanner) numberType() (t typeSet, ok bool) {
	c.skip('-')
	if !c.skip('0') && !c.digits() {
		return 0, false
	}
	t = typeInteger
	if c.skip('.') {
		t = typeFraction
		if !c.digits() {
			return 0, false
		}
	}
	if !c.skip('e') && !c.skip('E') {
		return t, true
	}
	if !c.skip('+') {
		c.skip('-')
	}
	return typeFraction, c.digits()
}

func (c *scanner) digits() (found bool) {
	n := 0
	for n < len(c.rest) && c.rest[n] >= '0' && c.rest[n] <= '9' {
		n++
	}
	c.rest = c.rest[n:]
	return n > 0
}

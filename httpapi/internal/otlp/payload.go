package otlp

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math"
	"strconv"

	"github.com/oncelog/oncelog"
)

var (
	errTooDeep  = fmt.Errorf("payload nests deeper than %d levels", oncelog.MaxPayloadDepth)
	errTooLarge = fmt.Errorf("a payload of more than %d bytes: %w", oncelog.MaxPayloadBytes, oncelog.ErrTooLarge)
)

// payload writes the values of OTLP as plain JSON. It keeps repeated names, so the text still has to
// be cleaned.
type payload struct {
	text []byte
	// depth is the number of open objects and arrays among the values.
	depth int
	// err is the first error. The text is useless after it.
	err error
}

func (p *payload) reset() { *p = payload{text: p.text[:0]} }

func (p *payload) fail(err error) { p.err = cmp.Or(p.err, err) }

// fits reports whether n more bytes can be written. Escapes can make a value six times as long, so
// the check must come before the writing.
func (p *payload) fits(n int) bool {
	if len(p.text)+n > oncelog.MaxPayloadBytes {
		p.fail(errTooLarge)
	}
	return p.err == nil
}

func (p *payload) raw(text string) { p.text = append(p.text, text...) }

// comma writes a comma, unless an object or an array has just begun.
func (p *payload) comma() {
	if c := p.text[len(p.text)-1]; c != '{' && c != '[' {
		p.raw(",")
	}
}

// name begins a member. The name includes its quotes and its colon.
func (p *payload) name(name string) {
	p.comma()
	p.raw(name)
}

func (p *payload) string(text []byte) {
	if p.fits(len(text)) {
		p.text = appendQuote(p.text, text)
	}
}

// anyValue returns the field that is set in an AnyValue. Its tag is 0 if there is none.
func (p *payload) anyValue(message []byte) (value field) {
	f := fields{rest: message}
	for f.next() {
		switch f.tag {
		case valueString, valueBool, valueInt, valueDouble, valueArray, valueMap, valueBytes:
			value = f.field
		}
	}
	p.fail(f.err)
	return value
}

// value writes a result of anyValue.
func (p *payload) value(v field) {
	switch v.tag {
	case valueString:
		p.string(v.bytes)
	case valueBool:
		p.text = strconv.AppendBool(p.text, v.number != 0)
	case valueInt:
		p.text = strconv.AppendInt(p.text, int64(v.number), 10)
	case valueDouble:
		p.double(math.Float64frombits(v.number))
	case valueArray:
		p.list("[", "]", v.bytes, listValues, func(element []byte) { p.value(p.anyValue(element)) })
	case valueMap:
		p.object(v.bytes, listValues, "")
	case valueBytes:
		if p.fits(len(v.bytes)) {
			p.text = append(base64.StdEncoding.AppendEncode(append(p.text, '"'), v.bytes), '"')
		}
	default:
		p.raw("null")
	}
}

func (p *payload) double(f float64) {
	switch size := math.Abs(f); {
	case math.IsNaN(f):
		p.raw(`"NaN"`)
	case math.IsInf(f, 1):
		p.raw(`"Infinity"`)
	case math.IsInf(f, -1):
		p.raw(`"-Infinity"`)
	case f != 0 && size < 1e-6, size >= 1e21: // where JavaScript writes an exponent
		p.text = strconv.AppendFloat(p.text, f, 'e', -1, 64)
	default:
		p.text = strconv.AppendFloat(p.text, f, 'f', -1, 64)
	}
}

// object writes the KeyValues that have the tag in a message. It returns the value of the last one
// with the wanted key.
func (p *payload) object(message []byte, tag uint64, wanted string) (found field) {
	p.list("{", "}", message, tag, func(pair []byte) {
		var key []byte
		var value field
		f := fields{rest: pair}
		for f.next() {
			switch f.tag {
			case pairKey:
				key = f.bytes
			case pairValue:
				value = p.anyValue(f.bytes)
			}
		}
		p.fail(f.err)
		p.string(key)
		p.raw(":")
		p.value(value)
		if string(key) == wanted {
			found = value
		}
	})
	return found
}

// list writes an object or an array, and calls item for each field that has the tag in a message.
func (p *payload) list(open, end string, message []byte, tag uint64, item func([]byte)) {
	p.depth++
	if p.depth > oncelog.MaxPayloadDepth {
		p.fail(errTooDeep)
	}
	p.raw(open)
	f := fields{rest: message}
	for p.fits(0) && f.next() {
		if f.tag == tag {
			p.comma()
			item(f.bytes)
		}
	}
	p.fail(f.err)
	p.raw(end)
	p.depth--
}

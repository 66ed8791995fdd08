package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

const (
	// maxDigits limits the digits of a number, and its exponent. The library computes with exact
	// fractions, so 1e9999999 would have ten million digits.
	maxDigits = 400
	// maxDepth limits the nesting of a schema, which needs two levels for each level of a payload.
	// The time to compile a schema grows with the cube of its depth.
	maxDepth = 2*oncelog.MaxPayloadDepth + 8
)

// decoder turns JSON into the values that the library expects. It can be reused.
type decoder struct {
	text   bytes.Buffer
	tokens jsontext.Decoder
	// depth is how deeply the last text was nested.
	depth int
}

// decode returns the value of a text, or what is wrong with it.
func (d *decoder) decode(text []byte) (any, *oncelog.FieldError) {
	d.text = *bytes.NewBuffer(text)
	d.depth = 0
	d.tokens.Reset(&d.text)
	defer func() { // an idle decoder must not keep the text alive
		d.text = bytes.Buffer{}
		d.tokens.Reset(&d.text)
	}()
	v, err := d.value()
	if err == nil {
		_, err = d.tokens.ReadToken()
		if errors.Is(err, io.EOF) {
			return v, nil
		}
		if err == nil {
			return nil, &oncelog.FieldError{Detail: "must be a single JSON value"}
		}
	}
	if broken, ok := errors.AsType[violation](err); ok {
		path := slices.Collect(d.tokens.StackPointer().Tokens())
		return nil, &oncelog.FieldError{Pointer: pointer(path), Detail: string(broken)}
	}
	return nil, &oncelog.FieldError{Detail: "is not JSON: " + describeSyntax(text, err)}
}

func (d *decoder) value() (any, error) {
	token, err := d.tokens.ReadToken()
	if err != nil {
		return nil, err
	}
	d.depth = max(d.depth, d.tokens.StackDepth())
	if d.depth > maxDepth {
		return nil, violation(fmt.Sprintf("nests deeper than %d levels", maxDepth))
	}
	switch token.Kind() {
	case jsontext.KindBeginObject:
		return d.object()
	case jsontext.KindBeginArray:
		return d.array()
	case jsontext.KindString:
		return token.String(), nil
	case jsontext.KindTrue, jsontext.KindFalse:
		return token.Bool(), nil
	case jsontext.KindNumber:
		n := json.Number(token.String())
		if digits, exponent := measure(n); digits > maxDigits || exponent > maxDigits {
			const rule = "must have at most %d digits, and an exponent from -%[1]d to %[1]d"
			return nil, violation(fmt.Sprintf(rule, maxDigits))
		}
		return n, nil
	default:
		return nil, nil //nolint:nilnil // the value null
	}
}

func (d *decoder) object() (any, error) {
	object := make(map[string]any)
	for {
		token, err := d.tokens.ReadToken()
		if err != nil || token.Kind() == jsontext.KindEndObject {
			return object, err
		}
		name := token.String() // the next read invalidates the token
		if object[name], err = d.value(); err != nil {
			return nil, err
		}
	}
}

func (d *decoder) array() (any, error) {
	var array []any
	for d.tokens.PeekKind() != jsontext.KindEndArray {
		item, err := d.value()
		if err != nil {
			return nil, err
		}
		array = append(array, item)
	}
	_, err := d.tokens.ReadToken()
	return array, err
}

// measure returns how many digits a number has before its exponent, and the exponent without its
// sign.
func measure(n json.Number) (digits, exponent int) {
	for i, c := range []byte(n) {
		switch c {
		case 'e', 'E':
			exponent, _ = strconv.Atoi(strings.TrimLeft(string(n[i+1:]), "+-")) // the largest int if it overflows
			return digits, exponent
		case '-', '.':
		default:
			digits++
		}
	}
	return digits, 0
}

// fractionCost returns the steps for turning a number into a fraction.
func fractionCost(n json.Number) int {
	digits, exponent := measure(n)
	return 50 + 4*(digits+exponent)
}

// exact returns a text that equal numbers share, such as 1.0 and 1. It has a "/" unless the number is
// an integer.
func (m *meter) exact(n json.Number) string {
	if !strings.ContainsAny(string(n), ".eE") && n != "-0" {
		return string(n)
	}
	m.spend(2 * fractionCost(n))
	fraction, _ := new(big.Rat).SetString(string(n)) // decode has checked the number
	return fraction.RatString()
}

// appendKey appends a text that two values share if and only if they are equal.
func (m *meter) appendKey(key []byte, v any) []byte {
	m.spend(8)
	switch v := v.(type) {
	case map[string]any:
		key = append(key, '{')
		m.spend(16 * len(v))
		for _, name := range slices.Sorted(maps.Keys(v)) {
			key = m.appendKey(m.appendKey(key, name), v[name])
		}
		return append(key, '}')
	case []any:
		key = append(key, '[')
		for _, item := range v {
			key = m.appendKey(key, item)
		}
		return append(key, ']')
	case string:
		m.spend(len(v) / 16)
		return append(append(strconv.AppendInt(key, int64(len(v)), 10), '"'), v...)
	case json.Number:
		return append(append(key, m.exact(v)...), ',')
	case bool:
		return strconv.AppendBool(key, v)
	default:
		return append(key, 'n')
	}
}

// typeOf returns the name of a value's type in a schema. It's "number" for integers, too.
func typeOf(v any) string {
	switch v.(type) {
	case map[string]any:
		return "object"
	case []any:
		return "array"
	case string:
		return "string"
	case json.Number:
		return "number"
	case bool:
		return "boolean"
	default:
		return "null"
	}
}

package conflicts

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// sameValue reports whether two texts are the same JSON value. The order of an object's members doesn't count, and
// neither does the spelling of a string or a number. Text that isn't I-JSON equals nothing.
func sameValue(a, b []byte) bool {
	left, right := sortedTokens(a), sortedTokens(b)
	if left == nil || right == nil {
		return false
	}
	for {
		x, leftErr := left.ReadToken()
		y, rightErr := right.ReadToken()
		if leftErr != nil || rightErr != nil {
			return errors.Is(leftErr, io.EOF) && errors.Is(rightErr, io.EOF)
		}
		if !sameToken(x, y) {
			return false
		}
	}
}

// sortedTokens returns the tokens of a value with all members sorted by name, or nil if the text is invalid.
// [jsontext.Value.Canonicalize] would also round numbers to floats, and so make different amounts equal.
func sortedTokens(text []byte) *jsontext.Decoder {
	value := jsontext.Value(text).Clone()
	if err := value.Format(jsontext.ReorderRawObjects(true)); err != nil {
		return nil
	}
	return jsontext.NewDecoder(bytes.NewBuffer(value))
}

func sameToken(a, b jsontext.Token) bool {
	if a.Kind() != b.Kind() {
		return false
	}
	if a.Kind() == '0' {
		return decimalOf(a.String()) == decimalOf(b.String())
	}
	return a.String() == b.String()
}

// decimal is the number digits × 10^exponent. digits has a sign if it's negative, and no zeros at either end, so
// equal numbers have equal fields.
type decimal struct {
	digits   string
	exponent int64
}

// decimalOf returns the exact value of a JSON number.
func decimalOf(number string) decimal {
	mantissa, power, hasPower := strings.Cut(strings.ToLower(number), "e")
	unsigned, isNegative := strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(unsigned, ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	if padded == "" {
		return decimal{}
	}
	exponent, err := strconv.ParseInt(power, 10, 32)
	if hasPower && err != nil {
		return decimal{digits: number} // With such an exponent, only the same text is the same number.
	}
	d := decimal{digits: strings.TrimRight(padded, "0")}
	d.exponent = exponent - int64(len(fraction)) + int64(len(padded)-len(d.digits))
	if isNegative {
		d.digits = "-" + d.digits
	}
	return d
}

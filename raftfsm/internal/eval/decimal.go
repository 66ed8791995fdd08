package eval

import (
	"bytes"
	"cmp"
	"math"
	"math/big"
	"math/bits"
	"strconv"
	"strings"
)

// decimal is an exact number: narrow / 10^18 + wide / 10^40.
//
// Nearly all values fit into narrow. Its scale is fixed, so adding and comparing them takes two
// machine instructions, and no memory.
type decimal struct {
	narrow int128
	// wide is nil for 0. It's never modified, so decimals can share it.
	wide *big.Int
}

const (
	narrowPlaces = 18
	narrowUnit   = 1e18
	// wideBytes is the most memory that wide needs, for a sum of 2^64 values.
	wideBytes = 128
	// meanPlaces is the number of decimal places that a mean is rounded to.
	meanPlaces = 18
)

// int128 is a signed integer in two's complement.
type int128 struct {
	hi int64
	lo uint64
}

func (a int128) negated() int128 {
	lo, borrow := bits.Sub64(0, a.lo, 0)
	return int128{-a.hi - int64(borrow), lo}
}

var powersOfTen = func() (powers [narrowPlaces + 1]uint64) {
	powers[0] = 1
	for i := range narrowPlaces {
		powers[i+1] = 10 * powers[i]
	}
	return powers
}()

// bigPowersOfTen must not be modified.
var bigPowersOfTen = func() (powers [maxDigits + 1]*big.Int) {
	for i := range powers {
		powers[i] = new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(i)), nil)
	}
	return powers
}()

// parseDecimal returns the value of a numeric text. ok is false for any other text.
func parseDecimal(text []byte) (d decimal, ok bool) {
	if d.narrow, ok = parseNarrow(text); ok {
		return d, true
	}
	return parseUnusual(text)
}

// parseNarrow parses a JSON number without an exponent that has at most 19 digits before the point
// and 18 after it.
func parseNarrow(text []byte) (n int128, ok bool) {
	negative := len(text) > 0 && text[0] == '-'
	if negative {
		text = text[1:]
	}
	whole, digits := leadingDigits(text)
	if digits == 0 || digits > 19 || digits > 1 && text[0] == '0' {
		return int128{}, false
	}
	hi, lo := bits.Mul64(whole, narrowUnit)
	text = text[digits:]
	if len(text) > 0 {
		fraction, places := leadingDigits(text[1:])
		if text[0] != '.' || places == 0 || places > narrowPlaces || places != len(text)-1 {
			return int128{}, false
		}
		var carry uint64
		lo, carry = bits.Add64(lo, fraction*powersOfTen[narrowPlaces-places], 0)
		hi += carry
	}
	n = int128{int64(hi), lo}
	if negative {
		return n.negated(), true
	}
	return n, true
}

// leadingDigits returns how many digits text starts with, and their value if there are at most 19.
func leadingDigits(text []byte) (value uint64, n int) {
	for ; n < len(text) && isDigit(text[n]); n++ {
		value = 10*value + uint64(text[n]-'0')
	}
	return value, n
}

// parseUnusual is parseDecimal for a text that parseNarrow has rejected.
func parseUnusual(text []byte) (d decimal, ok bool) {
	var buffer [len("-.") + 2*maxDigits]byte
	plain, ok := appendPlain(buffer[:0], text)
	if !ok {
		return decimal{}, false
	}
	if d.narrow, ok = parseNarrow(plain); ok {
		return d, true
	}
	whole, fraction, _ := bytes.Cut(plain, []byte("."))
	digits, _ := new(big.Int).SetString(string(whole)+string(fraction), 10)
	return decimal{wide: digits.Mul(digits, bigPowersOfTen[maxDigits-len(fraction)])}, true
}

// scaled returns d × 10^40 as a new integer.
func (d decimal) scaled() *big.Int {
	n := big.NewInt(d.narrow.hi)
	n.Lsh(n, 64).Add(n, new(big.Int).SetUint64(d.narrow.lo)).Mul(n, bigPowersOfTen[maxDigits-narrowPlaces])
	if d.wide != nil {
		n.Add(n, d.wide)
	}
	return n
}

func (d decimal) plus(e decimal) decimal {
	lo, carry := bits.Add64(d.narrow.lo, e.narrow.lo, 0)
	hi := d.narrow.hi + e.narrow.hi + int64(carry)
	switch {
	case (hi^d.narrow.hi)&(hi^e.narrow.hi) < 0: // an overflow: the sign differs from those of both terms
		sum := d.scaled()
		return decimal{wide: sum.Add(sum, e.scaled())}
	case d.wide != nil && e.wide != nil:
		return decimal{int128{hi, lo}, new(big.Int).Add(d.wide, e.wide)}
	}
	return decimal{int128{hi, lo}, cmp.Or(d.wide, e.wide)}
}

func (d decimal) times(n uint64) decimal {
	carry, lo := bits.Mul64(d.narrow.lo, n)
	top, hi := bits.Mul64(uint64(d.narrow.hi), n)
	hi, overflow := bits.Add64(hi, carry, 0)
	fits := top == 0 && overflow == 0 && hi <= math.MaxInt64
	if fits && d.wide == nil && d.narrow.hi >= 0 {
		return decimal{narrow: int128{int64(hi), lo}}
	}
	product := d.scaled()
	return decimal{wide: product.Mul(product, new(big.Int).SetUint64(n))}
}

func (d decimal) negated() decimal {
	// The least int128 has no opposite.
	if d.wide == nil && d.narrow != (int128{hi: math.MinInt64}) {
		return decimal{narrow: d.narrow.negated()}
	}
	n := d.scaled()
	return decimal{wide: n.Neg(n)}
}

// compare returns -1, 0 or 1 if d is less than, equal to or greater than e.
func (d decimal) compare(e decimal) int {
	switch a, b := d.narrow, e.narrow; {
	case d.wide != nil || e.wide != nil:
		return d.scaled().Cmp(e.scaled())
	case a == b:
		return 0
	case a.hi < b.hi || a.hi == b.hi && a.lo < b.lo:
		return -1
	}
	return 1
}

// String returns the shortest plain form.
func (d decimal) String() string {
	var buffer [len("-.") + 20 + narrowPlaces + 1]byte
	return string(d.appendTo(buffer[:0]))
}

// appendTo appends the shortest plain form.
func (d decimal) appendTo(dst []byte) []byte {
	if d == (decimal{}) {
		return append(dst, '0')
	}
	size, isNegative := d.narrow, d.narrow.hi < 0
	if isNegative {
		size = size.negated()
	}
	if d.wide != nil || uint64(size.hi) >= narrowUnit { // the whole part needs more than 64 bits
		return append(dst, formatScaled(d.scaled(), maxDigits)...)
	}
	if isNegative {
		dst = append(dst, '-')
	}
	whole, fraction := bits.Div64(uint64(size.hi), size.lo, narrowUnit)
	dst = strconv.AppendUint(dst, whole, 10)
	if fraction == 0 {
		return dst
	}
	// Adding the unit keeps the fraction's leading zeros, after a 1 that the point replaces.
	fraction += narrowUnit
	// Prices have few places, so most of the zeros at the end needn't be written at all.
	if fraction%1e10 == 0 {
		fraction /= 1e10
	}
	point := len(dst)
	dst = strconv.AppendUint(dst, fraction, 10)
	dst[point] = '.'
	return bytes.TrimRight(dst, "0")
}

// mean returns the shortest plain form of d / n, rounded half to even to meanPlaces.
func (d decimal) mean(n uint64) string {
	divisor := new(big.Int).SetUint64(n)
	divisor.Mul(divisor, bigPowersOfTen[maxDigits-meanPlaces])
	// DivMod rounds down, even for a negative d.
	quotient, rest := new(big.Int).DivMod(d.scaled(), divisor, new(big.Int))
	if half := rest.Lsh(rest, 1).Cmp(divisor); half > 0 || half == 0 && quotient.Bit(0) == 1 {
		quotient.Add(quotient, big.NewInt(1))
	}
	return formatScaled(quotient, meanPlaces)
}

// formatScaled returns the shortest plain form of n / 10^places.
func formatScaled(n *big.Int, places int) string {
	digits, negative := strings.CutPrefix(n.String(), "-")
	digits = strings.Repeat("0", max(0, places+1-len(digits))) + digits
	point := len(digits) - places
	text := strings.TrimSuffix(digits[:point]+"."+strings.TrimRight(digits[point:], "0"), ".")
	if negative {
		return "-" + text
	}
	return text
}

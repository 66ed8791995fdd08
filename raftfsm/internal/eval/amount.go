package eval

import (
	"bytes"
	"math/big"
	"math/bits"
)

// Amount is an exact number that a meter adds up or compares. The zero Amount is 0.
type Amount struct{ d decimal }

// AmountOf returns a count as an amount.
func AmountOf(count uint64) Amount {
	hi, lo := bits.Mul64(count, narrowUnit)
	return Amount{decimal{narrow: int128{int64(hi), lo}}}
}

// ParseAmount returns the value of a text for which [IsNumeric] is true.
func ParseAmount(text []byte) (a Amount, ok bool) {
	a.d, ok = parseDecimal(text)
	return a, ok
}

// ParseSum returns the amount whose String is text. Unlike a value in an event, a sum can have more
// than 40 digits before the point.
func ParseSum(text []byte) (a Amount, ok bool) {
	if a.d.narrow, ok = parseNarrow(text); ok {
		return a, true
	}
	whole, fraction, _ := bytes.Cut(text, []byte("."))
	digits, ok := new(big.Int).SetString(string(whole)+string(fraction), 10)
	if !ok || len(fraction) > maxDigits {
		return Amount{}, false
	}
	return Amount{decimal{wide: digits.Mul(digits, bigPowersOfTen[maxDigits-len(fraction)])}}, true
}

// Plus returns a + b.
func (a Amount) Plus(b Amount) Amount { return Amount{a.d.plus(b.d)} }

// Minus returns a - b.
func (a Amount) Minus(b Amount) Amount { return Amount{a.d.plus(b.d.negated())} }

// Times returns a × n.
func (a Amount) Times(n uint64) Amount { return Amount{a.d.times(n)} }

// Compare returns -1, 0 or 1 if a is less than, equal to or greater than b.
func (a Amount) Compare(b Amount) int { return a.d.compare(b.d) }

// Exceeds reports whether a is greater than b.
func (a Amount) Exceeds(b Amount) bool { return a.d.compare(b.d) > 0 }

// IsZero reports whether a is 0.
func (a Amount) IsZero() bool {
	if a.d.wide == nil {
		return a.d.narrow == int128{}
	}
	return a.d.scaled().Sign() == 0
}

// Min returns the smaller of a and b.
func (a Amount) Min(b Amount) Amount {
	if a.Exceeds(b) {
		return b
	}
	return a
}

// Max returns the larger of a and b.
func (a Amount) Max(b Amount) Amount {
	if b.Exceeds(a) {
		return b
	}
	return a
}

// String returns the shortest plain form. Equal amounts have the same text, in whatever order they
// were added up, although their representations in memory may differ.
func (a Amount) String() string { return a.d.String() }

// AppendTo appends the result of String.
func (a Amount) AppendTo(dst []byte) []byte { return a.d.appendTo(dst) }

// AppendWithLength appends the result of String, after its length as a u8. Even a sum has at most 102 characters.
func (a Amount) AppendWithLength(dst []byte) []byte {
	start := len(dst) + 1
	dst = a.AppendTo(append(dst, 0))
	dst[start-1] = byte(len(dst) - start)
	return dst
}

// CutSum decodes what [Amount.AppendWithLength] has appended at the start of data, and returns the rest.
func CutSum(data []byte) (a Amount, rest []byte, ok bool) {
	if len(data) == 0 || len(data) <= int(data[0]) {
		return a, nil, false
	}
	end := 1 + int(data[0])
	a, ok = ParseSum(data[1:end])
	return a, data[end:], ok
}

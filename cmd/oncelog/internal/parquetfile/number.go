package parquetfile

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/oncelog/oncelog/raftfsm/query"
)

// int128 is an integer in two's complement.
type int128 struct{ hi, lo uint64 }

// decimalBytes is the size of an int128.
const decimalBytes = 16

// tooLarge is 10^precision.
var tooLarge = int128{0x4b3b4ca85a86c47a, 0x098a224000000000}

// timesPlus returns n × factor + term.
func (n int128) timesPlus(factor, term uint64) int128 {
	hi, lo := bits.Mul64(n.lo, factor)
	lo, carry := bits.Add64(lo, term, 0)
	return int128{n.hi*factor + hi + carry, lo}
}

func (n int128) negated() int128 { return int128{^n.hi, ^n.lo}.timesPlus(1, 1) }

func (n int128) isInt64() bool { return int64(n.hi) == int64(n.lo)>>63 }

func (n int128) appendTo(dst []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, n.hi), n.lo)
}

// scaled returns a number × 10^scale, rounded half to even. ok is false if totals would skip the text, or if
// the result has more digits than a decimal.
func scaled(text []byte, scale int) (n int128, isRounded, ok bool) {
	amount, ok := query.ParseAmount(text)
	if !ok {
		return n, false, false
	}
	var buffer [96]byte
	plain, isNegative := bytes.CutPrefix(amount.AppendTo(buffer[:0]), []byte("-"))
	whole, fraction, _ := bytes.Cut(plain, []byte("."))
	whole = bytes.TrimPrefix(whole, []byte("0"))
	if len(whole)+scale > precision {
		return n, false, false
	}
	places := min(scale, len(fraction))
	for _, digit := range whole {
		n = n.timesPlus(10, uint64(digit-'0'))
	}
	for _, digit := range fraction[:places] {
		n = n.timesPlus(10, uint64(digit-'0'))
	}
	for range scale - places {
		n = n.timesPlus(10, 0)
	}
	// The plain form has no trailing zeros, so "5" is exactly half, and any greater text is more.
	rest := fraction[places:]
	if string(rest) > "5" || string(rest) == "5" && n.lo%2 == 1 {
		n = n.timesPlus(1, 1)
	}
	if n == tooLarge {
		return n, false, false
	}
	if isNegative {
		n = n.negated()
	}
	return n, len(rest) > 0, true
}

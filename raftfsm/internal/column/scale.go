package column

import "math/bits"

const (
	// MaxMultiple limits [Scale.Most], so that the numbers of many batches add up in 64 bits.
	MaxMultiple = 1 << 46
	// scaleWords is the most words in a column with a scale. A column of amounts has one for each shape and odd value.
	scaleWords = 1 << 8
)

// Scale turns the plain numbers of a column into small multiples of one unit. If the column has 7, 0.5 and -1.25, the
// unit is 0.01, and the multiples are 700, 50 and -125.
type Scale struct {
	// Unit is as in [Numbers.Of], but always positive.
	Unit int64
	// Most is at least as far from 0 as any multiple.
	Most uint64

	base, wordMask uint64
	wordBits       uint8
	// factors has the multiple that the last digit is worth for each word, or 0 if the word isn't a shape.
	factors [scaleWords]int64
}

// Scale sets s for the codes that Read has returned. It returns false if the column has too many words, or if a multiple
// might exceed [MaxMultiple].
func (r *Reader) Scale(s *Scale) bool {
	greatestCode, carry := bits.Add64(r.header.Base, 1<<r.header.Width-1, 0)
	if r.header.Words > scaleWords || carry != 0 {
		return false
	}
	n := r.Numbers()
	finest, coarsest := int64(powersOfTen[MaxPlaces]), int64(0)
	for _, unit := range n.units {
		if size := max(unit, -unit); size != 0 {
			finest = min(finest, size)
			coarsest = max(coarsest, size)
		}
	}
	overflow, most := bits.Mul64(greatestCode>>n.wordBits, uint64(coarsest/finest))
	if overflow != 0 || most > MaxMultiple {
		return false
	}
	*s = Scale{Unit: finest, Most: most, base: n.base, wordMask: n.wordMask, wordBits: n.wordBits}
	for word, unit := range n.units {
		s.factors[word] = unit / finest
	}
	return true
}

// Of returns a code's multiple. ok is false exactly if [Numbers.Of] returns no unit.
func (s *Scale) Of(code uint64) (multiple int64, ok bool) {
	code += s.base
	factor := s.factors[uint8(code&s.wordMask)]
	return int64(code>>(s.wordBits&63)) * factor, factor != 0
}

package column

import "strconv"

const (
	// shapeMark is added to the kind in a word that is a shape.
	shapeMark = 0x80
	// MaxPlaces is the most decimal places that a shape has.
	MaxPlaces = 18
	// wordBits is enough for a word per event, and the missing value. The digits get the rest of a code.
	wordBits   = 19
	wordMask   = 1<<wordBits - 1
	digitLimit = 1 << (64 - wordBits)
)

// shape is how a number is written, apart from its digits.
type shape struct {
	isNegative bool
	places     uint8
}

// shapeOf splits a JSON number without an exponent. ok is false for any other text, and for too many digits.
func shapeOf(text []byte) (s shape, digits uint64, ok bool) {
	if len(text) > 0 && text[0] == '-' {
		s.isNegative = true
		text = text[1:]
	}
	point := -1
	for i, c := range text {
		switch {
		case c-'0' <= 9 && digits < digitLimit:
			digits = 10*digits + uint64(c-'0')
		case c == '.' && point < 0 && i > 0 && i < len(text)-1:
			point = i
		default:
			return s, 0, false
		}
	}
	whole, places := len(text), 0
	if point >= 0 {
		whole, places = point, len(text)-point-1
	}
	s.places = uint8(places)
	// The digits don't show a leading zero, and "007" isn't a number anyway.
	isPlain := whole == 1 || whole > 1 && text[0] != '0'
	return s, digits, isPlain && digits < digitLimit && places <= MaxPlaces
}

// appendWord appends the word of a shape.
func (s shape) appendWord(dst []byte, kind uint8) []byte {
	var minus byte
	if s.isNegative {
		minus = 1
	}
	return append(dst, kind+shapeMark, minus, s.places)
}

// shapeIn returns the shape in a word. ok is false if the word is a whole value.
func shapeIn(word []byte) (s shape, ok bool) {
	if word[0] < shapeMark {
		return s, false
	}
	return shape{isNegative: word[1] == 1, places: word[2]}, true
}

// appendNumber appends the text that shapeOf has split.
func (s shape) appendNumber(dst []byte, digits uint64) []byte {
	if s.isNegative {
		dst = append(dst, '-')
	}
	one := powersOfTen[s.places]
	dst = strconv.AppendUint(dst, digits/one, 10)
	if s.places == 0 {
		return dst
	}
	// Adding one keeps the fraction's leading zeros, after a 1 that the point replaces.
	point := len(dst)
	dst = strconv.AppendUint(dst, one+digits%one, 10)
	dst[point] = '.'
	return dst
}

// unit returns what the last digit is worth, times 10^MaxPlaces.
func (s shape) unit() int64 {
	unit := int64(powersOfTen[MaxPlaces-s.places])
	if s.isNegative {
		return -unit
	}
	return unit
}

var powersOfTen = func() (powers [MaxPlaces + 1]uint64) {
	powers[0] = 1
	for i := range MaxPlaces {
		powers[i+1] = 10 * powers[i]
	}
	return powers
}()

package eval

import "bytes"

// maxDigits is how many digits the plain form of a numeric value can have on each side of the point.
const maxDigits = 40

// IsNumeric reports whether text is exactly a JSON number whose plain form has at most 40 digits
// before the point and 40 after it.
func IsNumeric(text string) bool {
	_, numeric := appendPlain(nil, []byte(text))
	return numeric
}

func isDigit(c byte) bool { return c-'0' <= 9 }

// isPlain reports whether a JSON number is its own text because it has no exponent and no needless
// zeros. Nearly all numbers are.
func isPlain(number []byte) bool {
	fraction := false
	for _, c := range number {
		if c > '9' {
			return false
		}
		fraction = fraction || c == '.'
	}
	return string(number) != "-0" && (!fraction || number[len(number)-1] != '0')
}

// appendPlain appends the shortest plain form of a numeric text, such as 500 for 5.0e2. If the text
// isn't numeric, it appends nothing.
func appendPlain(dst, text []byte) (_ []byte, numeric bool) {
	unsigned, negative := bytes.CutPrefix(text, []byte("-"))
	whole, fraction, exponent, ok := splitNumber(unsigned)
	if !ok {
		return dst, false
	}
	// The value is 0.DIGITS × 10^point, where DIGITS is whole followed by fraction. Trim the zeros at
	// both ends of DIGITS.
	point := len(whole) + exponent
	if whole[0] == '0' {
		trimmed := bytes.TrimLeft(fraction, "0")
		whole, fraction, point = nil, trimmed, exponent-(len(fraction)-len(trimmed))
	}
	fraction = bytes.TrimRight(fraction, "0")
	if len(fraction) == 0 {
		whole = bytes.TrimRight(whole, "0")
	}
	digits := len(whole) + len(fraction)
	switch {
	case digits == 0:
		return append(dst, '0'), true
	case point > maxDigits || digits-point > maxDigits:
		return dst, false
	case negative:
		dst = append(dst, '-')
	}
	for i := min(0, point-1); i < max(digits, point); i++ {
		if i == point {
			dst = append(dst, '.')
		}
		switch {
		case i < 0 || i >= digits:
			dst = append(dst, '0')
		case i < len(whole):
			dst = append(dst, whole[i])
		default:
			dst = append(dst, fraction[i-len(whole)])
		}
	}
	return dst, true
}

// splitNumber returns the parts of a JSON number without a sign. ok is false for any other text.
func splitNumber(text []byte) (whole, fraction []byte, exponent int, ok bool) {
	whole, text = cutDigits(text)
	if len(whole) == 0 || len(whole) > 1 && whole[0] == '0' {
		return nil, nil, 0, false
	}
	if len(text) > 0 && text[0] == '.' {
		fraction, text = cutDigits(text[1:])
		if len(fraction) == 0 {
			return nil, nil, 0, false
		}
	}
	if len(text) < 2 || text[0] != 'e' && text[0] != 'E' {
		return whole, fraction, 0, len(text) == 0
	}
	sign := text[1]
	text = text[1:]
	if sign == '+' || sign == '-' {
		text = text[1:]
	}
	digits, text := cutDigits(text)
	for _, c := range digits {
		// No payload has enough zeros to make up for a larger exponent, which could overflow.
		exponent = min(exponent*10+int(c-'0'), 1e8)
	}
	if sign == '-' {
		exponent = -exponent
	}
	return whole, fraction, exponent, len(digits) > 0 && len(text) == 0
}

func cutDigits(text []byte) (digits, rest []byte) {
	i := 0
	for i < len(text) && isDigit(text[i]) {
		i++
	}
	return text[:i], text[i:]
}

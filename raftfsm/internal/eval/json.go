package eval

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"
)

// The functions in this file step through JSON that was validated when it was published. Unlike a
// decoder, they don't have to check every byte. An index that they return is at most len(p).

// eachByte times a byte repeats that byte in all eight places of a word.
const (
	eachByte = 0x0101010101010101
	highBits = 0x80 * eachByte
)

// firstOf returns the index of the first of eight bytes that is a or b, or 8. a and b must be ASCII.
func firstOf(word uint64, a, b byte) int {
	// These have a zero byte where word has the character. Subtracting 1 sets that byte's high bit. A
	// borrow can set wrong bits too, but only after the first right one.
	x, y := word^uint64(a)*eachByte, word^uint64(b)*eachByte
	return bits.TrailingZeros64(((x-eachByte)|(y-eachByte))&^word&highBits) / 8
}

// stringEnd returns the index of the quote that ends the string whose text starts at i, and whether
// the text contains an escape.
func stringEnd(p []byte, i int) (end int, escaped bool) {
	for i+8 <= len(p) {
		found := firstOf(binary.LittleEndian.Uint64(p[i:]), '"', '\\')
		if found == 8 {
			i += 8
			continue
		}
		i += found
		if p[i] == '"' {
			return i, escaped
		}
		i += 2
		escaped = true
	}
	for ; i < len(p) && p[i] != '"'; i++ {
		if p[i] == '\\' {
			i++
			escaped = true
		}
	}
	return min(i, len(p)), escaped
}

// literalEnd returns the index after the number, true, false or null that starts at i.
func literalEnd(p []byte, i int) int {
	// ']' and '}' differ only in the bit 0x20, which ',' has.
	for ; i+8 <= len(p); i += 8 {
		word := binary.LittleEndian.Uint64(p[i:]) | 0x20*eachByte
		if found := firstOf(word, ',', '}'); found < 8 {
			return i + found
		}
	}
	for i < len(p) && p[i] != ',' && p[i]|0x20 != '}' {
		i++
	}
	return i
}

// containerEnd returns the index after the object or array that starts at i.
func containerEnd(p []byte, i int) int {
	for depth := 0; i < len(p); i++ {
		switch p[i] {
		case '"':
			i, _ = stringEnd(p, i+1)
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return len(p)
}

// valueEnd returns the index after the value that starts at i, which must be below len(p).
func valueEnd(p []byte, i int) int {
	switch p[i] {
	case '"':
		// IndexByte is much faster for long texts, and most strings have no escaped quote.
		if n := bytes.IndexByte(p[i+1:], '"'); n >= 0 && p[i+n] != '\\' {
			return i + n + len(`""`)
		}
		end, _ := stringEnd(p, i+1)
		return min(end+1, len(p))
	case '{', '[':
		return containerEnd(p, i)
	}
	return literalEnd(p, i)
}

func startsNumber(c byte) bool { return c == '-' || isDigit(c) }

var shortEscapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// appendUnescaped appends the text of a string, given what is between its quotes.
func appendUnescaped(dst, s []byte) []byte {
	for {
		i := bytes.IndexByte(s, '\\')
		if i < 0 || i == len(s)-1 {
			return append(dst, s...)
		}
		dst = append(dst, s[:i]...)
		s = s[i:]
		const long = len(`\u0000`)
		if s[1] != 'u' || len(s) < long {
			dst = append(dst, shortEscapes[s[1]])
			s = s[2:]
			continue
		}
		r := hexRune(s[2:long])
		s = s[long:]
		if utf16.IsSurrogate(r) && len(s) >= long {
			r = utf16.DecodeRune(r, hexRune(s[2:long]))
			s = s[long:]
		}
		dst = utf8.AppendRune(dst, r)
	}
}

func hexRune(digits []byte) (r rune) {
	for _, c := range digits {
		if !isDigit(c) {
			c += 9 // the low four bits of 'a' and 'A' are 1
		}
		r = r<<4 | rune(c&0xf)
	}
	return r
}

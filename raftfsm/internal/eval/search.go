package eval

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// needle is a text to search for.
type needle struct {
	folded []byte
	// numberLike means that the text could be part of a number's plain form.
	numberLike bool
}

func newNeedle(text string) needle {
	return needle{folded: appendFolded(nil, []byte(text)), numberLike: strings.Trim(text, "-.0123456789") == ""}
}

// findsAll reports whether each search finds its text in a string or a number of the payload.
func (f *Filter) findsAll(payload []byte) bool {
	escapes := bytes.IndexByte(payload, '\\') >= 0
	for _, n := range f.searches {
		// Only escapes and numbers can have a text that isn't in the stored bytes. Without them, one
		// look at the whole payload rules out most events.
		if !escapes && !n.numberLike && !f.containsFolded(payload, n.folded) || !f.finds(payload, n.folded) {
			return false
		}
	}
	return true
}

// finds looks at each string and number of the payload p.
func (f *Filter) finds(p, folded []byte) bool {
	kept := len(f.scratch)
	for i := 0; i < len(p); i++ {
		var text []byte
		switch start := i; {
		case p[i] == '"':
			var escaped bool
			i, escaped = stringEnd(p, i+1)
			if i+1 < len(p) && p[i+1] == ':' {
				continue // a member's name
			}
			text = p[start+1 : i]
			if escaped {
				text = f.unescape(text)
			}
		case startsNumber(p[i]):
			i = literalEnd(p, i)
			text = f.text(&Value{Number, p[start:i]})
		default:
			continue
		}
		found := f.containsFolded(text, folded)
		f.scratch = f.scratch[:kept]
		if found {
			return true
		}
	}
	return false
}

// containsFolded reports whether a text contains another one whose case is already folded.
func (f *Filter) containsFolded(text, folded []byte) bool {
	f.folded = appendFolded(f.folded[:0], text)
	return bytes.Contains(f.folded, folded)
}

// appendFolded appends a text with each character replaced by the lowest character that equals it
// under Unicode's simple case folding. For ASCII letters, that's the capital.
func appendFolded(dst, text []byte) []byte {
	for len(text) > 0 {
		dst = slices.Grow(dst, len(text))
		n := foldASCII(dst[len(dst):cap(dst)], text)
		dst = dst[:len(dst)+n]
		text = text[n:]
		if len(text) > 0 {
			r, size := utf8.DecodeRune(text)
			dst = utf8.AppendRune(dst, foldRune(r))
			text = text[size:]
		}
	}
	return dst
}

// foldASCII copies text to dst in capitals, up to its first byte that isn't ASCII. It returns the
// number of bytes.
func foldASCII(dst, text []byte) (n int) {
	dst = dst[:len(text)]
	for ; n <= len(text)-8; n += 8 {
		word := binary.LittleEndian.Uint64(text[n:])
		if word&highBits != 0 {
			break
		}
		// The first sum sets the high bit of bytes from 'a' on, the second of bytes after 'z'. Two
		// bits lower is the bit that makes a letter small.
		small := (word + (0x80-'a')*eachByte) &^ (word + (0x7f-'z')*eachByte) & highBits
		binary.LittleEndian.PutUint64(dst[n:], word^small>>2)
	}
	for ; n < len(text) && text[n] < utf8.RuneSelf; n++ {
		dst[n] = text[n]
		if 'a' <= text[n] && text[n] <= 'z' {
			dst[n] -= 'a' - 'A'
		}
	}
	return n
}

func foldRune(r rune) rune {
	// SimpleFold steps through the equal characters in ascending order, and then wraps around.
	next := unicode.SimpleFold(r)
	for next > r {
		next = unicode.SimpleFold(next)
	}
	return next
}

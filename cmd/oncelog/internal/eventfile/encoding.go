package eventfile

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/oncelog/oncelog/internal/textfile"
)

const adviceOnUTF16 = "for UTF-16 without a byte order mark, add --encoding utf-16le or utf-16be"

var errNotUTF8 = errors.New("is not UTF-8; for a file from Excel on Windows, add --encoding windows-1252, " +
	"or else name its encoding")

var errWrongEncoding = errors.New("has bytes that don't exist in this --encoding; name the file's real encoding, " +
	"such as windows-1252 for a file from Excel on Windows")

// ParseEncoding returns the encoding with a name, such as windows-1252.
func ParseEncoding(name string) (encoding.Encoding, error) {
	switch e, err := htmlindex.Get(name); {
	case err != nil || e == encoding.Replacement:
		return nil, errors.New("no supported encoding has this name; use one such as windows-1252, shift_jis or utf-16le")
	case e == unicode.UTF8:
		return encoding.Nop, nil // Its decoder would hide invalid bytes, and change the ids of their lines.
	default:
		return e, nil
	}
}

// decode returns the text in a source, which may be compressed.
func decode(source io.Reader, e encoding.Encoding) (*text, error) {
	t := &text{loneCR: true, line: 1}
	fallback := transform.Transformer(transform.Nop)
	if e != nil {
		fallback = e.NewDecoder()
		if _, err := e.NewEncoder().String(replacement); err != nil {
			fallback = replacingDecoder{fallback, t}
		}
	}
	var err error
	t.source, err = textfile.NewReader(source, fallback)
	return t, err
}

// replacement is what a decoder writes for bytes that it doesn't know.
const replacement = "\ufffd"

// replacingDecoder decodes an encoding that lacks the replacement character. It notes that in its text once it's used,
// because a byte order mark selects another decoder.
type replacingDecoder struct {
	transform.Transformer
	text *text
}

// Transform implements [transform.Transformer].
func (d replacingDecoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	d.text.lacksReplacement = true
	return d.Transformer.Transform(dst, src, atEOF)
}

// isGarbled reports whether decoding has lost bytes in a part of the text. Möller and Müller could then be the same.
func (t *text) isGarbled(part []byte) bool {
	return t.lacksReplacement && bytes.Contains(part, []byte(replacement))
}

// checkFirstLine returns an error if a text begins like UTF-16, and no flag names its encoding. Its lines would get
// other ids than with the right encoding.
func (o *Options) checkFirstLine(text []byte) error {
	// After logrotate's copytruncate, a file can begin with a run of zeros.
	text = bytes.TrimLeft(text, "\x00"+whiteSpace)
	if end := bytes.IndexAny(text, "\x00\r\n"); o.Encoding != nil || end < 0 || text[end] != 0 {
		return nil
	}
	return errors.New("the first line contains a zero byte; " + adviceOnUTF16 + ", or else --encoding utf-8")
}

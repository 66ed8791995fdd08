package eventfile

import (
	"bytes"
	"errors"
	"io"

	"github.com/go-json-experiment/json/jsontext"
)

var errWrapper = errors.New("the object only wraps an array; to publish each element as an event, " +
	"pipe the JSON through: jq -c '.[][]'")

// isWrapper reports whether a text begins with an object whose only member is an array of objects, such as CloudTrail's
// {"Records": [...]}. The text may end within the array, because a wrapper can have any size.
func isWrapper(text []byte) bool {
	d := newLaxDecoder(bytes.NewReader(text))
	if !openWrapper(d) || d.PeekKind() != '{' {
		return false
	}
	ok, _ := skipWrapper(d)
	return ok
}

// mayOnlyWrap is false for a file that has anything but wrappers, such as a log that begins with {"errors": [...]}.
// The rest of a pipe is unknown.
func (o *Options) mayOnlyWrap() bool {
	if o.file == nil {
		return true
	}
	t, err := decode(o.reopen(), o.Encoding)
	if err != nil {
		return true
	}
	for d := newLaxDecoder(t.source); openWrapper(d); {
		if ok, isLast := skipWrapper(d); !ok || isLast {
			return ok
		}
	}
	return false
}

func newLaxDecoder(r io.Reader) *jsontext.Decoder {
	return jsontext.NewDecoder(r, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// openWrapper reports whether the next value begins like a wrapper, and reads it up to its array's first element.
func openWrapper(d *jsontext.Decoder) bool {
	return readsKind(d, '{') && readsKind(d, '"') && readsKind(d, '[')
}

func readsKind(d *jsontext.Decoder, kind jsontext.Kind) bool {
	token, _ := d.ReadToken()
	return token.Kind() == kind
}

// skipWrapper reports whether the rest of an open value fits a wrapper, and whether the text ends with it or within it.
func skipWrapper(d *jsontext.Decoder) (ok, isLast bool) {
	for d.PeekKind() == '{' || d.PeekKind() == jsontext.KindInvalid {
		if err := d.SkipValue(); err != nil {
			return errors.Is(err, io.ErrUnexpectedEOF), true
		}
	}
	ok = readsKind(d, ']') && readsKind(d, '}')
	return ok, d.PeekKind() == jsontext.KindInvalid && errors.Is(d.SkipValue(), io.EOF)
}

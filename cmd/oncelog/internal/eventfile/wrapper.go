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
	d := jsontext.NewDecoder(bytes.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	next := func(kind jsontext.Kind) bool {
		token, _ := d.ReadToken()
		return token.Kind() == kind
	}
	if !next('{') || !next('"') || !next('[') || d.PeekKind() != '{' {
		return false
	}
	for d.PeekKind() == '{' || d.PeekKind() == jsontext.KindInvalid {
		if err := d.SkipValue(); err != nil {
			return errors.Is(err, io.ErrUnexpectedEOF)
		}
	}
	return next(']') && next('}')
}

package wire

import (
	"bytes"
	"errors"
	"io"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// AppendCleanPayload appends the result of [CompactPayload] to dst, but also accepts the JSON of
// logs, which often isn't I-JSON: invalid UTF-8 and lone surrogates become U+FFFD, and of a repeated
// name, only the last member is kept. Don't take a topic or an event_id from the result without
// checking the original, because cleaning can make two different strings equal.
//
// The errors are those of CompactPayload, and contain nothing of the text. On error, it appends
// nothing.
func AppendCleanPayload(dst, text []byte) ([]byte, error) {
	out, err := appendPayload(dst, text)
	if !errors.Is(err, ErrNotJSON) {
		return out, err
	}
	in := jsontext.NewDecoder(bytes.NewBuffer(text),
		jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	c := cleaner{in: in}
	switch err := c.value(); {
	case errors.Is(err, errTooDeep), errors.Is(err, errTooLong):
		return dst, payloadError(err)
	case err != nil:
		return dst, &SyntaxError{int(c.in.InputOffset()), "invalid syntax"}
	}
	end := int(c.in.InputOffset())
	if _, err := c.in.ReadToken(); !errors.Is(err, io.EOF) {
		return dst, &SyntaxError{end, "more text after the value"}
	}
	return appendPayload(dst, c.out)
}

// cleaner copies JSON as I-JSON, and changes only what it must.
type cleaner struct {
	in  *jsontext.Decoder
	out []byte
}

func (c *cleaner) value() error {
	if len(c.out) > oncelog.MaxPayloadBytes {
		return errTooLong
	}
	kind := c.in.PeekKind()
	if kind != '{' && kind != '[' {
		_, err := c.scalar()
		return err
	}
	if c.in.StackDepth() == oncelog.MaxPayloadDepth {
		return errTooDeep
	}
	if err := c.bracket(); err != nil {
		return err
	}
	content := c.members
	if kind == '[' {
		content = c.elements
	}
	if err := content(); err != nil {
		return err
	}
	c.out = bytes.TrimSuffix(c.out, []byte(","))
	return c.bracket()
}

func (c *cleaner) bracket() error {
	token, err := c.in.ReadToken()
	c.out = append(c.out, byte(token.Kind()))
	return err
}

// scalar copies a value that contains no others. If the value is a string, scalar returns its text.
func (c *cleaner) scalar() (text []byte, err error) {
	raw, err := c.in.ReadValue()
	switch {
	case err != nil:
		return nil, err
	case len(raw) > oncelog.MaxPayloadBytes:
		return nil, errTooLong
	case raw.Kind() == '"':
		if text, err = jsontext.AppendUnquote(nil, raw); err != nil { // it has replaced what is invalid
			c.out, err = jsontext.AppendQuote(c.out, text)
			return text, err
		}
	}
	c.out = append(c.out, raw...)
	return text, nil
}

// elements copies the elements of an array, each followed by a comma.
func (c *cleaner) elements() error {
	for c.in.PeekKind() != ']' {
		if err := c.value(); err != nil {
			return err
		}
		c.out = append(c.out, ',')
	}
	return nil
}

// members copies the members of an object, each followed by a comma. It then removes the members
// whose names were repeated.
func (c *cleaner) members() error {
	type member struct {
		name       string
		start, end int
	}
	var all []member
	first, last := len(c.out), make(map[string]int)
	for c.in.PeekKind() != '}' {
		start := len(c.out)
		name, err := c.scalar()
		if err != nil {
			return err
		}
		c.out = append(c.out, ':')
		if err := c.value(); err != nil {
			return err
		}
		c.out = append(c.out, ',')
		last[string(name)] = len(all)
		all = append(all, member{string(name), start, len(c.out)})
	}
	kept := c.out[:first]
	for i, m := range all {
		if last[m.name] == i {
			kept = append(kept, c.out[m.start:m.end]...)
		}
	}
	c.out = kept
	return nil
}

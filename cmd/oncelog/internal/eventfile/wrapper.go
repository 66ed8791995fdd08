package eventfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// wrapper is an object whose purpose is to hold an array of events, such as CloudTrail's {"Records": [...]}.
type wrapper struct{ array string }

// identifier returns nil if an object has what identifies an event: the fields of --event-id-from, or else a whole event's.
type identifier func(object []byte) error

// findWrapper returns the wrapper that an input begins with, or nil. text is as much of the input as has arrived.
func findWrapper(text []byte, identify identifier) *wrapper {
	first, rest := firstWrapper(text, identify)
	if first == nil {
		return nil
	}
	for !isIncomplete(rest) {
		var next *wrapper
		next, rest = firstWrapper(rest, identify)
		// Among other values, the first one only happens to look like a wrapper.
		if next == nil || *next != *first {
			return nil
		}
	}
	return first
}

// isIncomplete reports whether a text ends before its first value does.
func isIncomplete(text []byte) bool {
	err := newLenientDecoder(text).SkipValue()
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// firstWrapper returns a text's first value if that's a wrapper, and the text after it. The text may end within the value.
func firstWrapper(text []byte, identify identifier) (_ *wrapper, rest []byte) {
	isEvent := func(element []byte) bool { return identify(element) == nil }
	d := newLenientDecoder(text)
	object, err := d.ReadValue()
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return findArray(text, isEvent), nil
	}
	if err != nil {
		return nil, nil
	}
	// An order is still an order if its id is wrong, even if its items have ids.
	cause := identify(object)
	if cause == nil {
		return nil, nil
	}
	found := findArray(object, func(element []byte) bool { return lacksField(cause) && isEvent(element) })
	return found, bytes.TrimSpace(text[d.InputOffset():])
}

// lacksField reports whether an error says that a payload lacks a field that a flag names, or that an event has no valid topic.
func lacksField(err error) bool {
	invalid, ok := errors.AsType[*oncelog.ValidationError](err)
	isAboutTopic := func(f oncelog.FieldError) bool { return f.Pointer == "/topic" }
	return errors.As(err, new(missingError)) || ok && slices.ContainsFunc(invalid.Fields, isAboutTopic)
}

func newLenientDecoder(text []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// findArray looks for an array of objects in the object that a text begins with. An order with its items isn't a
// wrapper. So the array must be the object's only member, unless isEvent accepts its first element.
func findArray(text []byte, isEvent func(element []byte) bool) *wrapper {
	d := newLenientDecoder(text)
	if begin, _ := d.ReadToken(); begin.Kind() != '{' {
		return nil
	}
	for isFirst := true; d.PeekKind() == '"'; isFirst = false {
		name, err := d.ReadToken()
		if err != nil {
			return nil
		}
		found := &wrapper{name.String()}
		element, err := readFirstObject(d)
		isOnlyMember := isFirst && (errors.Is(err, io.ErrUnexpectedEOF) || err == nil && d.PeekKind() == '}')
		if element != nil && (isOnlyMember || isEvent(element)) {
			return found
		}
		if err != nil {
			return nil
		}
	}
	return nil
}

// readFirstObject reads a value. If that is an array that begins with an object, it returns the object, even with an error.
func readFirstObject(d *jsontext.Decoder) (first []byte, err error) {
	if d.PeekKind() != '[' {
		return nil, d.SkipValue()
	}
	if _, err := d.ReadToken(); err != nil {
		return nil, err
	}
	for i := 0; d.PeekKind() != ']'; i++ {
		element, err := d.ReadValue()
		if err != nil {
			return first, err
		}
		if i == 0 && element.Kind() == '{' {
			first = element.Clone()
		}
	}
	_, err = d.ReadToken()
	return first, err
}

func (w *wrapper) advice() string {
	return fmt.Sprintf("to publish each element of the array %q as an event, pipe the JSON through: jq -c '%s'",
		w.array, jqElements(w.array))
}

// explain adds the advice to the error that the wrapper has caused. If w is nil, it returns err.
func (w *wrapper) explain(err error) error {
	if w == nil || err == nil {
		return err
	}
	if errors.Is(err, errLongEvent) { // No quote or bracket is missing.
		err = errors.New("an object has more than 32 MiB")
	}
	return wrapperError{fmt.Errorf("%w; %s", err, w.advice())}
}

// wrapperError is the error for a wrapper that was taken for an event.
type wrapperError struct{ error }

func (e wrapperError) Unwrap() error { return e.error }

// IsAboutWrapper reports whether an error is about an object that wraps many events, which nobody wants to skip.
func IsAboutWrapper(err error) bool { return errors.As(err, new(wrapperError)) }

var jqIdentifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// jqElements returns the filter for jq that yields the elements of a member.
func jqElements(name string) string {
	if jqIdentifier.MatchString(name) {
		return "." + name + "[]"
	}
	var escaped strings.Builder
	for _, r := range name {
		// A backslash could begin an interpolation, an apostrophe would end the shell's quotes, and people can't copy
		// what a terminal doesn't print.
		if !strings.ContainsRune(`"\'`, r) && unicode.IsPrint(r) {
			escaped.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
	}
	return `.["` + escaped.String() + `"][]`
}

package wire

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
)

// MaxFaults is the maximum number of errors in a response. If there are more, another entry
// mentions that.
const MaxFaults = 100

// noElement replaces the index if the text is a single event.
const noElement = -1

// errorList collects field errors, at most MaxFaults.
type errorList struct {
	// what is [oncelog.ValidationError.What].
	what   string
	fields []oncelog.FieldError
	// full is set if there were more errors. Decoding stops then.
	full bool
}

// add adds an error of a field. element is the index of the event in its batch, or noElement.
// member is "" for an error of the event itself.
func (l *errorList) add(element int, member, detail string) {
	l.addAt(pointerOf(element, member), detail)
}

func pointerOf(element int, member string) string {
	pointer := ""
	if element != noElement {
		pointer = "/" + strconv.Itoa(element)
	}
	if member != "" {
		pointer += "/" + pointerEscaper.Replace(clip([]byte(member)))
	}
	return pointer
}

// addAt adds an error of the value at a pointer.
func (l *errorList) addAt(pointer, detail string) {
	if len(l.fields) == MaxFaults {
		l.full = true
		return
	}
	l.fields = append(l.fields, oncelog.FieldError{Pointer: pointer, Detail: detail})
}

// check adds an error of the value at a pointer, unless that value is good.
func (l *errorList) check(good bool, pointer, format string, args ...any) {
	if !good {
		l.addAt(pointer, fmt.Sprintf(format, args...))
	}
}

// pointerEscaper escapes a name in a JSON pointer (RFC 6901, section 3).
var pointerEscaper = strings.NewReplacer("~", "~0", "/", "~1")

// err returns nil if there were no errors.
func (l *errorList) err() error {
	if len(l.fields) == 0 {
		return nil
	}
	fields := l.fields
	if l.full {
		fields = append(fields, oncelog.FieldError{Detail: "and there are more errors"})
	}
	return &oncelog.ValidationError{Fields: fields, What: l.what}
}

// elementError names the event of a batch that isn't I-JSON or is too large. It has the text and the kind of its cause.
type elementError struct {
	error
	fault oncelog.FieldError
}

func (e *elementError) Unwrap() error { return e.error }

// FieldErrors returns the errors of an event as a list, for the response to an invalid line. If err
// isn't an [oncelog.ValidationError], it becomes the only entry.
func FieldErrors(err error) []oncelog.FieldError {
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
		return invalid.Fields
	}
	return []oncelog.FieldError{{Detail: err.Error()}}
}

// ErrorsByEvent returns the errors of each event of a batch by its index, with pointers into the
// event.
func ErrorsByEvent(faults []oncelog.FieldError) map[int][]oncelog.FieldError {
	byEvent := make(map[int][]oncelog.FieldError)
	for _, e := range faults {
		index, field, _ := strings.Cut(strings.TrimPrefix(e.Pointer, "/"), "/")
		if i, err := strconv.Atoi(index); err == nil {
			e.Pointer = strings.TrimSuffix("/"+field, "/")
			byEvent[i] = append(byEvent[i], e)
		}
	}
	return byEvent
}

// clip shortens a name for a message. It does not split a character.
func clip(name []byte) string {
	const most = 64
	if len(name) <= most {
		return string(name)
	}
	n := most
	for n > 0 && !utf8.RuneStart(name[n]) {
		n--
	}
	return string(name[:n]) + "…"
}

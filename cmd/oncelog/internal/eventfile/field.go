package eventfile

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// Field is the place of a value in a payload.
type Field struct {
	name string
	path []string
}

// ParseField parses a JSON pointer, or the name of a field or a column.
func ParseField(name string) (f Field, err error) {
	switch {
	case name == "" || name == "/":
		return f, errors.New("must be the name of a field, such as order_id, or a JSON pointer, such as /order/id")
	case name[0] != '/':
		return Field{name, []string{name}}, nil
	case !jsontext.Pointer(name).IsValid():
		return f, errors.New("is not a JSON pointer: write ~1 for a slash in a name, and ~0 for a tilde")
	}
	return Field{name, slices.Collect(jsontext.Pointer(name).Tokens())}, nil
}

func (f *Field) String() string { return f.name }

// isColumn reports whether the field is a column of a table.
func (f *Field) isColumn(column string) bool { return len(f.path) == 1 && f.path[0] == column }

// withoutPunctuation makes order_id, order-id and "order id" equal.
var withoutPunctuation = strings.NewReplacer(" ", "", "_", "", "-", "", "@", "").Replace

// suggest returns the name that differs from the field's only in case and punctuation, or else lists
// the names. noun is what they are the names of.
func (f *Field) suggest(noun string, names []string) string {
	for _, name := range names {
		if strings.EqualFold(withoutPunctuation(name), withoutPunctuation(strings.TrimPrefix(f.name, "/"))) {
			return fmt.Sprintf("did you mean %q?", name)
		}
	}
	return fmt.Sprintf("the %ss are %.200s", noun, strings.Join(names, ", "))
}

// missingFrom returns the error for a table that has no column for this field.
func (f *Field) missingFrom(columns []string) error {
	named := slices.DeleteFunc(slices.Clone(columns), func(column string) bool { return column == "" })
	advice := f.suggest("column", named)
	if !strings.HasSuffix(advice, "?") {
		advice += "; if this line isn't the header, check the flags, or remove the lines above the header"
	}
	return fmt.Errorf("there is no column %s; %s", strings.TrimPrefix(f.name, "/"), advice)
}

// missingError is the error of a payload that lacks a field. Its text is only built on demand, because
// most lines of a log file may lack the field.
type missingError struct {
	field   *Field
	payload jsontext.Value
}

func (e missingError) Error() string {
	// Conditions write a nested field as order.id, so people try that here too.
	nested := Field{path: strings.Split(strings.TrimLeft(e.field.name, "/$."), ".")}
	if nested.in(e.payload) != nil {
		return fmt.Sprintf("%s is missing; did you mean /%s?", e.field, strings.Join(nested.path, "/"))
	}
	var names []string
	for name := range members(e.payload) {
		names = append(names, string(name))
	}
	if len(names) == 0 || len(e.field.path) > 1 {
		return fmt.Sprintf("%s is missing", e.field)
	}
	slices.Sort(names)
	return fmt.Sprintf("%s is missing; %s", e.field, e.field.suggest("field", names))
}

// in returns the value of this field in a payload, or nil.
func (f *Field) in(payload jsontext.Value) jsontext.Value {
	for _, part := range f.path {
		payload = memberOf(payload, part)
	}
	return payload
}

// of returns the text or the number in this field of a payload.
func (f *Field) of(payload jsontext.Value) (text string, isNumber bool, err error) {
	value := f.in(payload)
	if value == nil {
		return "", false, missingError{f, payload}
	}
	return f.textOf(value)
}

// textOf returns the text or the number in a value of this field.
func (f *Field) textOf(value jsontext.Value) (text string, isNumber bool, err error) {
	switch value.Kind() {
	case jsontext.KindNumber:
		return string(value), true, nil
	case jsontext.KindString:
		unquoted, err := jsontext.AppendUnquote(nil, value)
		if err == nil && len(unquoted) == 0 {
			err = fmt.Errorf("%s is empty", f.name)
		}
		return string(unquoted), false, err
	default:
		return "", false, fmt.Errorf("%s is %.40s, and must be a text or a number", f.name, value)
	}
}

// decoders saves a new decoder's allocations, which would cost more than finding a member.
var decoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// memberOf returns a member of a valid object or an element of a valid array, or nil if there is none.
func memberOf(value jsontext.Value, name string) jsontext.Value {
	if value.Kind() == jsontext.KindBeginArray {
		return elementOf(value, name)
	}
	for other, member := range members(value) {
		if string(other) == name {
			return slices.Clone(member)
		}
	}
	return nil
}

// members yields the names and values of a valid object, or nothing for another value. Both are only valid until the
// next ones.
func members(value jsontext.Value) iter.Seq2[[]byte, jsontext.Value] {
	return func(yield func([]byte, jsontext.Value) bool) {
		d := decoders.Get().(*jsontext.Decoder)
		defer decoders.Put(d)
		d.Reset(bytes.NewBuffer(value), jsontext.AllowDuplicateNames(true)) // There are none to look for.
		if first, err := d.ReadToken(); err != nil || first.Kind() != jsontext.KindBeginObject {
			return
		}
		for d.PeekKind() == jsontext.KindString {
			// The object is valid, so there are no errors.
			quoted, _ := d.ReadValue()
			name := quoted[1 : len(quoted)-1]
			if bytes.IndexByte(name, '\\') >= 0 {
				name, _ = jsontext.AppendUnquote(nil, quoted)
			}
			member, _ := d.ReadValue()
			if !yield(name, member) {
				return
			}
		}
	}
}

func elementOf(array jsontext.Value, index string) jsontext.Value {
	var elements []jsontext.Value
	i, err := strconv.Atoi(index)
	if err != nil || json.Unmarshal(array, &elements) != nil || i < 0 || i >= len(elements) {
		return nil
	}
	return elements[i]
}

package eval

import (
	"bytes"
	"iter"
)

// Reader shows other packages the values of events as filters and meters see them. What it returns is valid
// until the next Load. It isn't safe for concurrent use.
type Reader struct {
	lookup lookup
	slots  []int
}

// NewReader returns a reader that finds these fields, which must not lead into lists.
func NewReader(fields ...Field) *Reader {
	var set fieldSet
	slots := make([]int, len(fields))
	for i, f := range fields {
		slots[i] = set.add(f)
	}
	return &Reader{newLookup(&set), slots}
}

// Load finds the fields in an event.
func (r *Reader) Load(e *Event) { r.lookup.load(e) }

// Value returns the value of the field at index i.
func (r *Reader) Value(i int) *Value { return &r.lookup.values[r.slots[i]] }

// Text returns the text of a value that isn't missing.
func (r *Reader) Text(v *Value) []byte { return r.lookup.text(v) }

// Members yields the name and the JSON of each member of the object that p starts with.
func (r *Reader) Members(p []byte) iter.Seq2[[]byte, []byte] { return r.lookup.membersOf(p) }

// Leaves yields each value in a payload with the names that lead to it. It looks into objects, but a list
// is one value. The names are only valid until the next value.
func (r *Reader) Leaves(payload []byte) iter.Seq2[[]string, Value] {
	return func(yield func([]string, Value) bool) {
		var walk func(path []string, object []byte) bool
		walk = func(path []string, object []byte) bool {
			for name, member := range r.lookup.membersOf(object) {
				path := append(path, string(name))
				isObject := len(member) > len("{}") && member[0] == '{'
				more := true
				if isObject {
					more = walk(path, member)
				} else if len(member) > 0 {
					more = yield(path, r.lookup.valueAt(member))
				}
				if !more {
					return false
				}
			}
			return true
		}
		walk(make([]string, 0, 4), payload)
	}
}

// Values yields the values that the events have in the field, except missing ones. The caller may keep them.
func (f Field) Values(events []Event) iter.Seq[Value] {
	return func(yield func(Value) bool) {
		var fields fieldSet
		slot := fields.add(f)
		l := newLookup(&fields)
		pass := func(v Value) (enough bool) {
			if v.Missing() {
				return false
			}
			if len(l.scratch) > 0 {
				v.Raw = bytes.Clone(v.Raw) // the next value overwrites it
			}
			return !yield(v)
		}
		for i, enough := 0, false; i < len(events) && !enough; i++ {
			if f.Origin == InList {
				enough = l.anyValue(events[i].Payload, "."+f.Path, pass)
			} else {
				l.load(&events[i])
				enough = pass(l.values[slot])
			}
		}
	}
}

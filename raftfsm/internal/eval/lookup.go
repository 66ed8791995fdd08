package eval

import (
	"encoding/binary"
	"strconv"
)

// Kind is the type of a value.
type Kind uint8

// A field is Unseen if the event doesn't have it.
const (
	Unseen Kind = iota
	Null
	String
	Number
	// Literal is true, false, an object or an array, whose text is the stored JSON.
	Literal
)

// Value is what an event has in a field.
type Value struct {
	Kind Kind
	// Raw is the text of a string without its escapes, or else the stored JSON.
	Raw []byte
}

// Missing reports whether the field is absent or null.
func (v *Value) Missing() bool { return v.Kind <= Null }

// isBlank reports whether v is missing, or is the empty text that a table has in place of a missing value.
func (v *Value) isBlank() bool { return v.Missing() || v.Kind == String && len(v.Raw) == 0 }

// number returns the value of a number, or of a string that is exactly a number. ok is false if v
// isn't numeric.
func (v *Value) number() (d decimal, ok bool) {
	if v.Kind != Number && v.Kind != String {
		return decimal{}, false
	}
	return parseDecimal(v.Raw)
}

// Amount returns what a meter would add up for v. ok is false if v isn't numeric.
func (v *Value) Amount() (a Amount, ok bool) {
	a.d, ok = v.number()
	return a, ok
}

// lookup finds the fields of a query in one event after another.
type lookup struct {
	fields *fieldSet
	// values contains the current event's value for each slot. left is how many are still unseen.
	values []Value
	left   int
	// scratch holds the texts of the current event that differ from its stored bytes.
	scratch []byte
	// members remembers the members of the previous event in their order. The current event has had
	// met of them so far.
	members [32]member
	met     uint
}

// member is the name of an object's member, and where it leads. Most events have the same members
// in the same order as the previous event. Recognizing a name is faster than finding its end and
// looking it up.
type member struct {
	// from are the steps that led to the object, and to the steps that lead to the member's value.
	from, to steps
	// size is the length of the name with its closing quote, as it's stored. words has these bytes,
	// and masks selects them. If they don't fit, the member is never recognized.
	size         int
	words, masks [2]uint64
}

// steps is a place in both trees of a [fieldSet]. A step is nil if none of its tree's paths leads
// there.
type steps struct{ dotted, pointer *step }

// memberBytes is the size of [member.words].
const memberBytes = 16

func wordsOf(p []byte) (first, second uint64) {
	return binary.LittleEndian.Uint64(p), binary.LittleEndian.Uint64(p[8:])
}

func newLookup(fields *fieldSet) lookup {
	return lookup{fields: fields, values: make([]Value, len(fields.list))}
}

// load finds the values of an event. They are valid until the next call.
func (l *lookup) load(e *Event) {
	l.left = 0
	l.met = 0
	l.scratch = l.scratch[:0]
	for slot := range l.values {
		switch l.fields.list[slot].Origin {
		case InTopic:
			l.values[slot] = Value{String, e.Topic}
		case InEventID:
			l.values[slot] = Value{String, e.EventID}
		case InSource:
			l.values[slot] = Value{String, e.Source}
		default:
			l.values[slot].Kind = Unseen
			l.left++
		}
	}
	if l.left > 0 {
		l.object(e.Payload, 0, steps{l.fields.dotted, l.fields.pointers})
	}
}

// text returns the text of a value that isn't missing.
func (l *lookup) text(v *Value) []byte {
	if v.Kind != Number || isPlain(v.Raw) {
		return v.Raw
	}
	return l.plain(v.Raw)
}

// plain returns the text of a number that may not be in its shortest plain form.
func (l *lookup) plain(number []byte) []byte {
	start := len(l.scratch)
	var numeric bool
	l.scratch, numeric = appendPlain(l.scratch, number)
	if !numeric {
		return number
	}
	return l.scratch[start:]
}

func (l *lookup) unescape(s []byte) []byte {
	start := len(l.scratch)
	l.scratch = appendUnescaped(l.scratch, s)
	return l.scratch[start:]
}

// object looks for fields in the object that starts at i, which the steps at have led to. It
// returns the index after the object. Like array and visit, it returns len(p) as soon as all fields
// are found.
func (l *lookup) object(p []byte, i int, at steps) int {
	for i++; i < len(p) && p[i] == '"'; i++ {
		m, name := &l.members[l.met%uint(len(l.members))], p[i+1:]
		l.met++
		if m.from != at || !m.starts(name) {
			l.meet(m, name, at)
		}
		i += m.size + len(`":`)
		if i >= len(p) {
			break
		}
		if m.to == (steps{}) {
			i = valueEnd(p, i)
		} else {
			i = l.visit(p, i, m.to)
		}
		if i == len(p) || p[i] != ',' {
			break
		}
	}
	return min(i+1, len(p))
}

// starts reports whether p starts with the member's name.
func (m *member) starts(p []byte) bool {
	if len(p) < memberBytes || m.size > memberBytes {
		return false
	}
	first, second := wordsOf(p)
	return (first^m.words[0])&m.masks[0]|(second^m.words[1])&m.masks[1] == 0
}

// meet sets m to the member whose name p starts with.
func (l *lookup) meet(m *member, p []byte, from steps) {
	end, escaped := stringEnd(p, 0)
	name := p[:end]
	if escaped {
		name = l.unescape(name)
	}
	m.from = from
	m.to = steps{}
	m.size = end + 1
	if from.dotted.mayHave(name) {
		m.to.dotted = from.dotted.across(name)
	}
	if from.pointer.mayHave(name) {
		m.to.pointer = from.pointer.exact(name)
	}
	if len(p) < memberBytes {
		m.from = steps{} // no object has these steps
		return
	}
	m.words[0], m.words[1] = wordsOf(p)
	// A shift by 64 or more gives 0, so the mask then selects the whole word.
	m.masks = [2]uint64{1<<(8*m.size) - 1, 1<<(8*max(0, m.size-8)) - 1}
}

// array is object for an array, which only pointers can enter.
func (l *lookup) array(p []byte, i int, pointer *step) int {
	var name [20]byte
	i++
	for n := int64(0); i < len(p) && p[i] != ']'; n, i = n+1, i+1 {
		if next := pointer.exact(strconv.AppendInt(name[:0], n, 10)); next == nil {
			i = valueEnd(p, i)
		} else {
			i = l.visit(p, i, steps{pointer: next})
		}
		if i == len(p) || p[i] != ',' {
			break
		}
	}
	return min(i+1, len(p))
}

// visit reads the value that starts at i, which a path leads to or through. It returns the index
// after the value.
func (l *lookup) visit(p []byte, i int, at steps) (end int) {
	kind, escaped := Literal, false
	switch c := p[i]; {
	case c == '"':
		kind = String
		i++
		end, escaped = stringEnd(p, i)
	case startsNumber(c):
		kind, end = Number, literalEnd(p, i)
	case c == 'n':
		kind, end = Null, literalEnd(p, i)
	case c == '{':
		end = l.object(p, i, at)
	case c == '[' && at.pointer != nil:
		end = l.array(p, i, at.pointer)
	default:
		end = valueEnd(p, i)
	}
	raw := p[i:end]
	if escaped {
		raw = l.unescape(raw)
	}
	l.set(at.dotted, kind, raw)
	l.set(at.pointer, kind, raw)
	switch {
	case l.left == 0:
		return len(p)
	case kind == String:
		return min(end+1, len(p))
	}
	return end
}

// set records the value of the field that ends at a step, if there is one. The first value counts.
func (l *lookup) set(s *step, kind Kind, raw []byte) {
	if s != nil && s.slot != noSlot && l.values[s.slot].Kind == Unseen {
		l.values[s.slot] = Value{kind, raw}
		l.left--
	}
}

package eval

import (
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// In a condition, a dotted path can lead into lists: tags[] stands for every element, and items[0]
// for the first. Such a path has any number of values in one event, so it has no slot in a
// [fieldSet]. Each of these conditions walks through the payload on its own, and queries without them
// don't pay for that.

// listStep matches the brackets that lead into a list.
var listStep = regexp.MustCompile(`\[(0|[1-9][0-9]{0,8})?\]($|[.[])`)

// everyElement is the index that [] stands for.
const everyElement = -1

// cutIndex splits a path such as "[0].sku" after its first brackets. ok is false if the path doesn't
// start with a [listStep].
func cutIndex(path string) (index int, rest string, ok bool) {
	digits, rest, closed := strings.Cut(path, "]")
	digits, ok = strings.CutPrefix(digits, "[")
	if !ok || !closed {
		return 0, "", false
	}
	if digits == "" {
		return everyElement, rest, true
	}
	index, err := strconv.Atoi(digits)
	return index, rest, err == nil && (digits == "0" || digits[0] > '0')
}

// WithoutLists returns conditions that mean what these meant before there were conditions for lists:
// their brackets are part of a name.
func WithoutLists(where []string) []string {
	where = slices.Clone(where)
	for i, text := range where {
		if c, err := ParseCondition(text); err == nil && c.Field.Origin == InList {
			where[i] = strings.Replace(text, c.Name, quote(c.Name), 1)
		}
	}
	return where
}

// passesLists evaluates the tests that look into lists.
func (f *Filter) passesLists(payload []byte) bool {
	for i := range f.lists {
		t := &f.lists[i]
		// One element that passes is enough. With != and !, one element that fails is.
		decisive := !t.operator.IsNegative()
		if f.anyValue(payload, t.path, func(v Value) bool { return f.passes(t, &v) == decisive }) != decisive {
			return false
		}
	}
	return true
}

// anyValue reports whether is returns true for one of the values that a path leads to, starting from
// the value that p starts with. In the path, a dot comes before each name, including the first.
func (l *lookup) anyValue(p []byte, path string, is func(Value) bool) (found bool) {
	kept := len(l.scratch)
	switch {
	case len(p) == 0:
	case path == "":
		found = is(l.valueAt(p))
	case p[0] == '{' && path[0] == '.':
		for name, member := range l.membersOf(p) {
			// Like a dot, brackets can also be part of a name: forms have fields called "tags[]".
			if n := len(name); n < len(path) && path[1:1+n] == string(name) && l.anyValue(member, path[1+n:], is) {
				found = true
				break
			}
		}
	case p[0] == '[':
		index, rest, ok := cutIndex(path)
		if !ok {
			break
		}
		for i, element := range Elements(p) {
			found = (index == everyElement || index == i) && l.anyValue(element, rest, is)
			if found || index == i {
				break
			}
		}
	}
	l.scratch = l.scratch[:kept]
	return found
}

// valueAt returns the value that p starts with. p must not be empty.
func (l *lookup) valueAt(p []byte) Value {
	switch c := p[0]; {
	case c == '"':
		end, escaped := stringEnd(p, 1)
		if escaped {
			return Value{String, l.unescape(p[1:end])}
		}
		return Value{String, p[1:end]}
	case startsNumber(c):
		return Value{Number, p[:literalEnd(p, 0)]}
	case c == 'n':
		return Value{Kind: Null}
	}
	return Value{Literal, p[:valueEnd(p, 0)]}
}

// membersOf yields the name and the JSON of each member of the object that p starts with.
func (l *lookup) membersOf(p []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, member []byte) bool) {
		for i := 1; i < len(p) && p[i] == '"'; i++ {
			end, escaped := stringEnd(p, i+1)
			name, start := p[i+1:end], end+len(`":`)
			if start >= len(p) {
				return
			}
			if escaped {
				name = l.unescape(name)
			}
			i = valueEnd(p, start)
			if !yield(name, p[start:i]) || i == len(p) || p[i] != ',' {
				return
			}
		}
	}
}

// Elements yields the index and the JSON of each element of the array that p starts with.
func Elements(p []byte) iter.Seq2[int, []byte] {
	return func(yield func(index int, element []byte) bool) {
		for n, i := 0, 1; i < len(p) && p[i] != ']'; n, i = n+1, i+1 {
			start := i
			i = valueEnd(p, start)
			if !yield(n, p[start:i]) || i == len(p) || p[i] != ',' {
				return
			}
		}
	}
}

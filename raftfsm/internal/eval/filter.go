package eval

import (
	"bytes"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
)

// Check returns an [*Error] unless the conditions and searches are valid.
func Check(where, search []string) error {
	_, err := NewFilter(where, search)
	return err
}

// Filter selects events by conditions and searches. It isn't safe for concurrent use.
type Filter struct {
	*criteria
	lookup
	// folded is a buffer for a text without its case.
	folded []byte
}

// NewFilter returns a filter for [oncelog.Query.Where] and [oncelog.Query.Search], or an [*Error].
func NewFilter(where, search []string) (*Filter, error) {
	fields := new(fieldSet)
	c, err := parseCriteria(where, search, fields)
	if err != nil {
		return nil, err
	}
	return &Filter{criteria: c, lookup: newLookup(fields)}, nil
}

// NewTopicFilter returns a function that reports whether a topic meets the valid conditions on the field topic. It ignores all
// other conditions, and isn't safe for concurrent use.
func NewTopicFilter(where []string) func(topic string) bool {
	onTopic := slices.DeleteFunc(slices.Clone(where), func(text string) bool {
		c, err := ParseCondition(text)
		return err != nil || c.Field.Origin != InTopic
	})
	if len(onTopic) == 0 {
		return func(string) bool { return true }
	}
	f, err := NewFilter(onTopic, nil)
	return func(topic string) bool {
		return err != nil || f.Match(&Event{Topic: []byte(topic), Payload: []byte("{}")})
	}
}

// criteria is the part of a filter that never changes.
type criteria struct {
	// lists has the tests that look into lists, and tests all others.
	tests, lists []test
	searches     []needle
}

// test is a condition that is ready to be evaluated, or all "=" conditions for one field.
type test struct {
	// slot is the field's slot. A test that looks into lists has a path for [lookup.anyValue] instead.
	slot     int
	path     string
	operator Operator
	// With Equal and Unequal, any value can match one of texts, and a JSON number also one of
	// numbers, which are in their plain form.
	texts, numbers []string
	// operand is the right side of the other operators. With Contains, its case is folded. If
	// numeric is set, number is its value.
	operand []byte
	number  decimal
	numeric bool
}

// parseCriteria parses conditions and searches, and adds their fields to a set.
func parseCriteria(where, search []string, fields *fieldSet) (*criteria, error) {
	if n := len(where) + len(search); n > oncelog.MaxConditions {
		detail := fmt.Sprintf("there are %d conditions and searches; at most %d are allowed", n, oncelog.MaxConditions)
		return nil, &Error{"where", "", detail}
	}
	c := new(criteria)
	for _, text := range where {
		parsed, err := ParseCondition(text)
		if err != nil {
			return nil, &Error{"where", text, err.Error()}
		}
		if parsed.Field.Origin == InList {
			c.lists = withTest(c.lists, &parsed, noSlot, "."+parsed.Field.Path)
		} else {
			c.tests = withTest(c.tests, &parsed, fields.add(parsed.Field), "")
		}
	}
	for _, text := range search {
		if !utf8.ValidString(text) {
			return nil, &Error{"search", text, "the text isn't valid UTF-8"}
		}
		c.searches = append(c.searches, newNeedle(text))
	}
	return c, nil
}

// withTest adds a condition to tests. An "=" joins the test of an earlier "=" for its field.
func withTest(tests []test, parsed *Condition, slot int, path string) []test {
	i := slices.IndexFunc(tests, func(t test) bool { return t.slot == slot && t.path == path && t.operator == Equal })
	if i < 0 || parsed.Operator != Equal {
		i = len(tests)
		tests = append(tests, test{slot: slot, path: path, operator: parsed.Operator, operand: []byte(parsed.Operand)})
	}
	t := &tests[i]
	t.texts = append(t.texts, parsed.Operand)
	if t.operator == Contains {
		t.operand = appendFolded(nil, t.operand)
	} else if number, ok := parseDecimal([]byte(parsed.Operand)); ok && !parsed.Quoted {
		t.number = number
		t.numeric = true
		t.numbers = append(t.numbers, number.String())
	}
	return tests
}

// Match reports whether an event meets all conditions and searches.
func (f *Filter) Match(e *Event) bool {
	f.load(e)
	return f.matchesLoaded(e)
}

// matchesLoaded is Match for the event whose values the filter has.
func (f *Filter) matchesLoaded(e *Event) bool {
	for i := range f.tests {
		if t := &f.tests[i]; !f.passes(t, &f.values[t.slot]) {
			return false
		}
	}
	return (len(f.lists) == 0 || f.passesLists(e.Payload)) && (len(f.searches) == 0 || f.findsAll(e.Payload))
}

func (f *Filter) passes(t *test, v *Value) bool {
	if v.Missing() {
		return t.operator.IsNegative()
	}
	switch t.operator {
	case Present, Absent:
		return t.operator == Present
	case Equal, Unequal:
		text := f.text(v)
		return (isOneOf(text, t.texts) || v.Kind == Number && isOneOf(text, t.numbers)) == (t.operator == Equal)
	case Contains:
		return f.containsFolded(f.text(v), t.operand)
	default:
		return t.isInOrder(v)
	}
}

func isOneOf(text []byte, texts []string) bool {
	for _, other := range texts {
		if string(text) == other {
			return true
		}
	}
	return false
}

// isInOrder evaluates <, <=, > and >=.
func (t *test) isInOrder(v *Value) bool {
	var order int
	switch {
	case t.numeric:
		number, ok := v.number()
		if !ok {
			return false
		}
		order = number.compare(t.number)
	case v.Kind == String:
		order = bytes.Compare(v.Raw, t.operand)
	default:
		return false
	}
	switch t.operator {
	case Less:
		return order < 0
	case LessOrEqual:
		return order <= 0
	case Greater:
		return order > 0
	default:
		return order >= 0
	}
}

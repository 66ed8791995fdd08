package query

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

// criteria is the part of a filter that never changes.
type criteria struct {
	tests    []test
	searches []needle
}

// test is a condition that is ready to be evaluated, or all "=" conditions for one field.
type test struct {
	slot     int
	operator operator
	// With equal and unequal, any value can match one of texts, and a JSON number also one of
	// numbers, which are in their plain form.
	texts, numbers []string
	// operand is the right side of the other operators. With contains, its case is folded. If
	// numeric is set, number is its value.
	operand []byte
	number  decimal
	numeric bool
}

// parseCriteria parses conditions and searches, and adds their fields to a set.
func parseCriteria(where, search []string, fields *fieldSet) (*criteria, error) {
	if n := len(where) + len(search); n > oncelog.MaxConditions {
		return nil, &Error{"where", "", fmt.Sprintf("there are %d conditions and searches; at most %d are allowed", n, oncelog.MaxConditions)}
	}
	c := new(criteria)
	for _, text := range where {
		parsed, err := parseCondition(text)
		if err != nil {
			return nil, &Error{"where", text, err.Error()}
		}
		c.add(parsed, fields.add(parsed.field))
	}
	for _, text := range search {
		if !utf8.ValidString(text) {
			return nil, &Error{"search", text, "the text isn't valid UTF-8"}
		}
		c.searches = append(c.searches, newNeedle(text))
	}
	return c, nil
}

func (c *criteria) add(parsed condition, slot int) {
	i := slices.IndexFunc(c.tests, func(t test) bool { return t.slot == slot && t.operator == equal })
	if i < 0 || parsed.operator != equal {
		i, c.tests = len(c.tests), append(c.tests, test{slot: slot, operator: parsed.operator, operand: []byte(parsed.operand)})
	}
	t := &c.tests[i]
	t.texts = append(t.texts, parsed.operand)
	if t.operator == contains {
		t.operand = appendFolded(nil, t.operand)
	} else if number, ok := parseDecimal([]byte(parsed.operand)); ok && !parsed.quoted {
		t.number, t.numeric, t.numbers = number, true, append(t.numbers, number.String())
	}
}

// Match reports whether an event meets all conditions and searches.
func (f *Filter) Match(e *Event) bool {
	f.load(e)
	for i := range f.tests {
		if !f.passes(&f.tests[i]) {
			return false
		}
	}
	return len(f.searches) == 0 || f.findsAll(e.Payload)
}

func (f *Filter) passes(t *test) bool {
	v := &f.values[t.slot]
	if v.missing() {
		return t.operator == absent || t.operator == unequal
	}
	switch t.operator {
	case present, absent:
		return t.operator == present
	case equal, unequal:
		text := f.text(v)
		return (isOneOf(text, t.texts) || v.kind == aNumber && isOneOf(text, t.numbers)) == (t.operator == equal)
	case contains:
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
func (t *test) isInOrder(v *value) bool {
	var order int
	switch {
	case t.numeric:
		number, ok := v.number()
		if !ok {
			return false
		}
		order = number.compare(t.number)
	case v.kind == aString:
		order = bytes.Compare(v.raw, t.operand)
	default:
		return false
	}
	switch t.operator {
	case less:
		return order < 0
	case lessOrEqual:
		return order <= 0
	case greater:
		return order > 0
	default:
		return order >= 0
	}
}

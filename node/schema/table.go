package schema

import (
	"slices"
	"strings"
)

// Table finds the entry that applies to a topic: the one with its exact name, or else the one with
// the longest prefix. It never changes.
type Table[T any] struct {
	exact, prefixed map[string]T
	// lengths has the different lengths of the prefixes, in ascending order.
	lengths []int
}

// NewTable returns a table for entries whose keys are topics, or prefixes followed by *.
func NewTable[T any](entries map[string]T) *Table[T] {
	t := &Table[T]{exact: make(map[string]T), prefixed: make(map[string]T)}
	for name, entry := range entries {
		if prefix, ok := strings.CutSuffix(name, "*"); ok {
			t.prefixed[prefix] = entry
			t.lengths = append(t.lengths, len(prefix))
		} else {
			t.exact[name] = entry
		}
	}
	slices.Sort(t.lengths)
	t.lengths = slices.Compact(t.lengths)
	return t
}

// Find returns the entry for a topic, or the zero value if none applies.
func (t *Table[T]) Find(topic string) (none T) {
	if entry, ok := t.exact[topic]; ok {
		return entry
	}
	for _, length := range slices.Backward(t.lengths) {
		if entry, ok := t.prefixed[topic[:min(length, len(topic))]]; ok {
			return entry
		}
	}
	return none
}

package query

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// NeededFields returns the fields of a payload without which a valid meter would skip an event, or count it
// in another row, and the aliases of its amounts. Each is a path whose names and indexes are joined by dots.
func NeededFields(m *oncelog.Meter) (paths []string) {
	var fields []eval.Field
	also := &m.Also
	for _, text := range slices.Concat([]string{m.Sum}, m.By, also.Sum, also.Min, also.Max, also.Avg, also.Last, aliasNames(m)) {
		if f, err := eval.ParseField(text); err == nil { // a meter that only counts has no Sum
			fields = append(fields, f)
		}
	}
	for _, text := range m.Where {
		if c, err := eval.ParseCondition(text); err == nil && !c.Operator.IsNegative() {
			fields = append(fields, c.Field)
		}
	}
	for _, f := range fields {
		// Any element of a list may meet a condition, so only the list itself is certainly needed.
		if f.Origin >= eval.AtDottedPath {
			paths = append(paths, f.Dotted())
		}
	}
	return paths
}

// HasAlias reports whether a valid meter has another name for one of its amounts.
func HasAlias(m *oncelog.Meter, amount string) bool {
	wanted, _ := eval.ParseField(amount)
	return slices.ContainsFunc(m.Aliases, func(text string) bool {
		name, _, _ := strings.Cut(text, "=")
		f, err := eval.ParseField(name)
		return err == nil && f == wanted
	})
}

// aliasNames returns the other name in each of a valid meter's aliases.
func aliasNames(m *oncelog.Meter) (names []string) {
	for _, text := range m.Aliases {
		_, name, _ := strings.Cut(text, "=")
		names = append(names, name)
	}
	return names
}

// HasField reports whether a condition is about a field, in any of its spellings.
func HasField(condition, field string) bool {
	pathOf := func(name string) string {
		if pointer, ok := strings.CutPrefix(name, "/payload/"); ok {
			return strings.ReplaceAll(pointer, "/", ".")
		}
		return strings.TrimPrefix(name, "payload.")
	}
	c, err := eval.ParseCondition(condition)
	return err == nil && pathOf(c.Name) == pathOf(field)
}

package query

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
)

// NeededFields returns the fields of a payload without which a valid meter would skip an event, or count it
// in another row. Each is a path whose names and indexes are joined by dots.
func NeededFields(m *oncelog.Meter) (paths []string) {
	var fields []field
	for _, text := range slices.Concat([]string{m.Sum}, m.By) {
		if f, err := parseField(text); err == nil { // a meter that only counts has no Sum
			fields = append(fields, f)
		}
	}
	for _, text := range m.Where {
		if c, err := parseCondition(text); err == nil && !c.operator.isNegative() {
			fields = append(fields, c.field)
		}
	}
	for _, f := range fields {
		switch f.origin {
		case atDottedPath:
			paths = append(paths, f.path)
		case atPointer:
			paths = append(paths, pointerEscapes.Replace(strings.ReplaceAll(f.path, "/", ".")))
		case inList: // any element may meet the condition, so only the list itself is certainly needed
			paths = append(paths, listStep.Split(f.path, 2)[0])
		case inTopic, inEventID, inSource:
		}
	}
	return paths
}

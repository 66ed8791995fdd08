package notice

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// A notice repeats its cause's values in the meter's grouping fields. So the condition that erases a
// customer's events also finds their notices.

// groupField is a field that a meter groups by.
type groupField struct {
	eval.Field
	path []string
}

// maxPathNames limits how deeply a notice nests a field.
const maxPathNames = 16

// parseGroup returns a meter's fields. It sorts them, so that those in the same object are adjacent.
func parseGroup(m *oncelog.Meter) (fields []groupField, err error) {
	for _, text := range m.By {
		field, err := eval.ParseField(text)
		path := strings.Split(field.Path, ".")
		if err != nil || field.Origin != eval.AtDottedPath || path[0] == member || len(path) > maxPathNames {
			return nil, invalid("", "can't be used on the meter %s, because a notice can't repeat its field %q; "+
				"create a meter that groups by payload fields such as customer or user.id, outside %q", m.Name, text, member)
		}
		for _, other := range fields {
			if sharedNames(path, other.path) == min(len(path), len(other.path)) {
				return nil, invalid("", "can't be used on the meter %s, because a notice can't have a value in both %q and %q; "+
					"create a meter that groups by one of them", m.Name, other.Path, text)
			}
		}
		fields = append(fields, groupField{field, path})
	}
	slices.SortFunc(fields, func(a, b groupField) int { return slices.Compare(a.path, b.path) })
	return fields, nil
}

// sharedNames returns the length of the common start of two paths.
func sharedNames(a, b []string) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// addGroup adds the values that a reader has found, in nested objects. It leaves out the fields that the event lacks.
func (p *payload) addGroup(fields []groupField, group *eval.Reader) {
	var opened []string
	for i, f := range fields {
		value := group.Value(i)
		if value.Missing() {
			continue
		}
		objects, name := f.path[:len(f.path)-1], f.path[len(f.path)-1]
		shared := sharedNames(opened, objects)
		p.close(len(opened) - shared)
		for _, object := range objects[shared:] {
			p.open(object)
		}
		opened = objects
		p.name(name)
		// A value keeps its type, because conditions such as id=1.50 or user.name=a wouldn't match it as a string.
		if text := group.Text(value); value.Kind == eval.String {
			p.quote(string(text))
		} else {
			p.text = append(p.text, text...)
		}
	}
	p.close(len(opened))
}

package notice

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/format"
)

// A notice repeats the texts of its group under the meter's own fields. So the condition that erases a customer's events
// also finds their notices.

// groupField is a field by which a meter groups.
type groupField struct {
	// index is its place in [oncelog.Meter.By].
	index int
	path  []string
}

// maxPathNames keeps a notice within the nesting that a payload may have.
const maxPathNames = 16

// parseGroup returns a meter's fields. It sorts them, so that those in the same object are adjacent.
func parseGroup(m *oncelog.Meter) (fields []groupField, err error) {
	for i, text := range m.By {
		field, err := format.ParseField(text)
		path := strings.Split(field.Path, ".")
		if err != nil || field.Origin != format.AtDottedPath || path[0] == member || len(path) > maxPathNames {
			return nil, invalid("", "can't be used on the meter %s, because a notice can't repeat its field %q; "+
				"create a meter that groups by payload fields such as customer or user.id, outside %q", m.Name, text, member)
		}
		for _, other := range fields {
			if sharedNames(path, other.path) == min(len(path), len(other.path)) {
				return nil, invalid("", "can't be used on the meter %s, because a notice can't have a text in both %q and %q; "+
					"create a meter that groups by one of them", m.Name, m.By[other.index], text)
			}
		}
		fields = append(fields, groupField{i, path})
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

// addGroup adds the texts of a group, in nested objects. It leaves out the fields that the event lacks.
func (p *payload) addGroup(fields []groupField, group format.Group) {
	var opened []string
	for _, f := range fields {
		text, exists := group.Text(f.index)
		if !exists {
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
		p.quote(string(text))
	}
	p.close(len(opened))
}

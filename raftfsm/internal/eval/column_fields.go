package eval

import (
	"cmp"
	"fmt"
	"slices"
)

// MaxColumns is how many fields a node can keep as columns, next to the topic and the source.
const MaxColumns = 16

// The result of [ParseColumns] has the topic and the source at these indexes.
const (
	TopicColumn = iota
	SourceColumn
)

// ParseColumns parses fields, which are written as on the left side of a condition, and adds the topic and the
// source. The result doesn't depend on the fields' order or spelling.
func ParseColumns(names []string) ([]Field, error) {
	fields := []Field{TopicColumn: {Origin: InTopic}, SourceColumn: {Origin: InSource}}
	for _, name := range names {
		f, err := parseSingleField(name, "which can't be a column")
		if err != nil {
			return nil, err
		}
		if f.Origin == InEventID {
			return nil, fmt.Errorf("%q is different for each event, so a column wouldn't help; leave it out", name)
		}
		fields = append(fields, f)
	}
	slices.SortFunc(fields, func(a, b Field) int { return cmp.Or(cmp.Compare(a.Origin, b.Origin), cmp.Compare(a.Path, b.Path)) })
	fields = slices.Compact(fields)
	if n := len(fields) - (SourceColumn + 1); n > MaxColumns {
		return nil, fmt.Errorf("%d fields are too many; name at most %d", n, MaxColumns)
	}
	return fields, nil
}

// Written returns a field of the payload as people would write it in a setting.
func (f Field) Written() string {
	name := "payload." + f.Path
	if f.Origin == AtPointer {
		name = "/payload/" + f.Path
	}
	for _, text := range []string{f.Path, name, quote(f.Path)} {
		if c, err := ParseCondition(text); err == nil && c.Operator == Present && c.Field == f {
			return text
		}
	}
	return quote(name)
}

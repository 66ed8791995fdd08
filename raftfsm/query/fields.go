package query

import (
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Fields finds the texts that totals would group an event by. It isn't safe for concurrent use.
type Fields struct {
	reader eval.Reader
}

// NewFields parses the names of fields.
func NewFields(names ...string) (*Fields, error) {
	fields := make([]eval.Field, len(names))
	for i, name := range names {
		f, err := eval.ParseField(name)
		if err != nil {
			return nil, err
		}
		fields[i] = f
	}
	return &Fields{*eval.NewReader(fields...)}, nil
}

// Load finds the fields in an event.
func (f *Fields) Load(e *Event) { f.reader.Load(e) }

// Text returns the text of the field at index i, which is valid until the next Load. ok is false if the
// field is missing or null.
func (f *Fields) Text(i int) (text []byte, ok bool) {
	v := f.reader.Value(i)
	if v.Missing() {
		return nil, false
	}
	return f.reader.Text(v), true
}

// Unquoted returns a meter with the names of fields as it's stored and shown. Quotes only say that a name is no mistake.
func Unquoted(m oncelog.Meter) oncelog.Meter {
	m.Sum = oncelog.UnquoteField(m.Sum)
	for _, fields := range []*[]string{&m.By, &m.Also.Sum, &m.Also.Min, &m.Also.Max, &m.Also.Avg, &m.Also.Last} {
		*fields = slices.Clone(*fields)
		for i, field := range *fields {
			(*fields)[i] = oncelog.UnquoteField(field)
		}
	}
	return m
}

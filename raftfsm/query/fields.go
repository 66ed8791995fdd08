package query

import "github.com/oncelog/oncelog/raftfsm/internal/eval"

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

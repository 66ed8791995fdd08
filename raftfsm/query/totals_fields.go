package query

// Fields finds the texts that totals would group an event by. It isn't safe for concurrent use.
type Fields struct {
	lookup lookup
	slots  []int
}

// NewFields parses the names of fields.
func NewFields(names ...string) (*Fields, error) {
	var set fieldSet
	slots := make([]int, len(names))
	for i, name := range names {
		f, err := parseField(name)
		if err != nil {
			return nil, err
		}
		slots[i] = set.add(f)
	}
	return &Fields{newLookup(&set), slots}, nil
}

// Load finds the fields in an event.
func (f *Fields) Load(e *Event) { f.lookup.load(e) }

// Text returns the text of the field at index i, which is valid until the next Load. ok is false if the
// field is missing or null.
func (f *Fields) Text(i int) (text []byte, ok bool) {
	v := &f.lookup.values[f.slots[i]]
	if v.missing() {
		return nil, false
	}
	return f.lookup.text(v), true
}

package eval

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// MaxIndexFields is how many fields a node can index.
const MaxIndexFields = 4

// IndexFields turns the values of some fields into hashes, both for events and for conditions. An event
// that meets a condition has one of the condition's hashes. It's safe for concurrent use.
//
// The files of an index contain these hashes. If they ever change, [IndexFields.ID] must change too.
type IndexFields struct {
	fields fieldSet
	// seeds has a hash of each field, so the same value has different hashes in different fields.
	seeds []uint64
}

// NewIndexFields parses fields, which are written as on the left side of a condition.
func NewIndexFields(names []string) (*IndexFields, error) {
	x := new(IndexFields)
	for _, name := range names {
		f, err := parseSingleField(name, "which can't be indexed")
		if err != nil {
			return nil, err
		}
		x.fields.add(f)
	}
	if n := len(x.fields.list); n > MaxIndexFields {
		return nil, fmt.Errorf("%d fields are too many; name at most %d", n, MaxIndexFields)
	}
	for _, f := range x.fields.list {
		x.seeds = append(x.seeds, xxhash.Sum64(append([]byte{byte(f.Origin)}, f.Path...)))
	}
	return x, nil
}

// parseSingleField parses a field of a setting. noList says why it must not lead into a list.
func parseSingleField(name, noList string) (Field, error) {
	c, err := ParseCondition(name)
	switch {
	case err != nil:
		return Field{}, fmt.Errorf("%q: %w", name, err)
	case c.Operator != Present:
		return Field{}, fmt.Errorf("%q is a condition; name only its field, %s", name, c.WrittenName())
	case c.Field.Origin == InList:
		return Field{}, fmt.Errorf("%q leads into a list, %s; "+
			"name a field with one value, such as customer or user.id", name, noList)
	}
	return c.Field, nil
}

// ID identifies the fields, whatever their order and spelling.
func (x *IndexFields) ID() (id uint64) {
	for _, seed := range x.seeds {
		id += seed
	}
	return id
}

// hash returns the hash of a field's value.
func (x *IndexFields) hash(slot int, text []byte) uint64 { return x.seeds[slot] ^ xxhash.Sum64(text) }

// Hasher returns a function that returns the hashes of an event's fields, except the missing ones. They
// are valid until its next call. Each goroutine needs its own function.
func (x *IndexFields) Hasher() func(*Event) []uint64 {
	l := newLookup(&x.fields)
	var hashes []uint64
	return func(e *Event) []uint64 {
		l.load(e)
		hashes = hashes[:0]
		for slot := range l.values {
			if v := &l.values[slot]; !v.Missing() {
				hashes = append(hashes, x.hash(slot, l.text(v)))
			}
		}
		return hashes
	}
}

// Required returns a list of hashes for each of the fields that the conditions compare with "=", and for
// the source unless it's empty. An event only matches if it has a hash from each list. Invalid conditions
// require nothing.
func (x *IndexFields) Required(where []string, source string) (required [][]uint64) {
	f, err := NewFilter(where, nil)
	if err != nil {
		return nil
	}
	if slot := slices.Index(x.fields.list, Field{Origin: InSource}); slot >= 0 && source != "" {
		required = append(required, []uint64{x.hash(slot, []byte(source))})
	}
	for _, t := range f.tests {
		slot := slices.Index(x.fields.list, f.fields.list[t.slot])
		if slot < 0 || t.operator != Equal {
			continue
		}
		var hashes []uint64
		// As in [Filter.passes], customer=1042.0 matches both the text "1042.0" and the number 1042.
		for _, text := range slices.Concat(t.texts, t.numbers) {
			hashes = append(hashes, x.hash(slot, []byte(text)))
		}
		slices.Sort(hashes)
		required = append(required, slices.Compact(hashes))
	}
	return required
}

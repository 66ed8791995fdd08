package column

import (
	"bytes"
	"io"
)

// Builder collects the columns of a range. An offset without an event has no values.
type Builder struct {
	// timestamps has an element for each offset. isAdded marks those with an event, and added counts them.
	timestamps []int64
	isAdded    []bool
	added      int
	fields     []fieldBuilder
	// dictionaryBytes is the size of all dictionaries. Invariant: it's at most dictionaryBudget.
	dictionaryBytes int
	// encoded has the timestamps and the fields before nextField, once the encoding has begun.
	encoded   Encoded
	nextField int
}

// NewBuilder returns a builder for the offsets from 0 up to events, which is at most [MaxEvents].
func NewBuilder(fields, events int) *Builder {
	b := &Builder{
		timestamps: make([]int64, events), isAdded: make([]bool, events), fields: make([]fieldBuilder, fields),
	}
	for i := range b.fields {
		b.fields[i] = fieldBuilder{codes: make([]uint64, events)}
		b.fields[i].numberOf([]byte{0}) // the missing value
		b.dictionaryBytes += b.fields[i].bytes()
	}
	return b
}

// Add adds an event, whose values are missing until they are set.
func (b *Builder) Add(offset int, timestamp int64) {
	b.timestamps[offset] = timestamp
	b.isAdded[offset] = true
	b.added++
}

// Set sets a value that isn't missing. An event's first field must never be missing.
func (b *Builder) Set(offset, field int, v Value) {
	f := &b.fields[field]
	if f.codes == nil {
		return
	}
	before := f.bytes()
	f.set(offset, v)
	if grown := f.bytes() - before; grown > 0 {
		b.charge(f, grown)
	}
}

// charge notes that a field's dictionary has grown, and drops columns until the rest are within the limits.
func (b *Builder) charge(f *fieldBuilder, grown int) {
	b.dictionaryBytes += grown
	if f.bytes() > MaxDictionaryBytes {
		b.drop(f)
	}
	for b.dictionaryBytes > dictionaryBudget {
		// The first field stays, because a range has no columns without it.
		largest := &b.fields[1]
		for i := 2; i < len(b.fields); i++ {
			if b.fields[i].bytes() > largest.bytes() {
				largest = &b.fields[i]
			}
		}
		b.drop(largest)
	}
}

// drop leaves the range without a column for a field.
func (b *Builder) drop(f *fieldBuilder) {
	b.dictionaryBytes -= f.bytes()
	*f = fieldBuilder{}
}

// fieldBuilder collects the column of a field.
type fieldBuilder struct {
	// codes has the word of each offset in its low wordBits. It's nil if the range gets no column.
	codes []uint64
	dictionary
	// latest is the number of the word that was used last. The next number, topic or source usually has the same.
	latest uint32
	buffer []byte
}

func (f *fieldBuilder) set(offset int, v Value) {
	s, digits, isShaped := shapeOf(v.Text)
	if isShaped {
		f.buffer = s.appendWord(f.buffer[:0], v.Kind)
	} else {
		f.buffer = append(append(f.buffer[:0], v.Kind), v.Text...)
		digits = 0
	}
	if !bytes.Equal(f.buffer, f.word(f.latest)) {
		f.latest = f.numberOf(f.buffer)
	}
	f.codes[offset] = digits<<wordBits | uint64(f.latest)
}

// LoadField adds a field from a file that has the beginning of the range. The first field also adds the events. Load
// all fields before any new event. After an error, the builder is useless.
func (b *Builder) LoadField(file io.ReaderAt, d *Directory, field int) error {
	f := &b.fields[field]
	if !d.Has([]int{field}) {
		b.drop(f)
		return nil
	}
	var r Reader
	r.OpenField(file, d, field)
	before := f.bytes()
	if err := f.load(&r, int(d.Events)); err != nil {
		return err
	}
	// Version 0.8.0 had no budget, so its files can exceed it.
	b.charge(f, f.bytes()-before)
	if field > 0 {
		return nil
	}
	r.OpenTimes(file, d)
	return r.each(int(d.Events), func(offset int, code uint64) {
		if f.codes[offset] != 0 {
			b.Add(offset, r.Timestamp(code))
		}
	})
}

func (f *fieldBuilder) load(r *Reader, events int) error {
	err := r.each(events, func(offset int, code uint64) {
		code += r.header.Base
		f.codes[offset] = code>>r.header.WordBits<<wordBits | code&r.wordMask()
	})
	if err != nil {
		return err
	}
	// The spare capacity saves a copy for the first new words.
	words := r.header.Words
	f.dictionary = dictionary{words: make([]byte, 0, r.header.DictionaryBytes), ends: make([]uint32, 0, words+words/8)}
	for number := range uint64(words) {
		f.push(r.word(number))
	}
	f.rehash()
	return nil
}

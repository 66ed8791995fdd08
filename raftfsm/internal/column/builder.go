package column

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
)

// sparseShare is how many of a range's offsets there may be for each event. If retention has removed more, the
// columns would be larger than the remaining events, and no faster.
const sparseShare = 32

// Builder collects the columns of a range. An offset without an event has no values.
type Builder struct {
	// timestamps has an element for each offset. isAdded marks those with an event, and added counts them.
	timestamps []int64
	isAdded    []bool
	added      int
	fields     []fieldBuilder
}

// NewBuilder returns a builder for the offsets from 0 up to events, which is at most [MaxEvents].
func NewBuilder(fields, events int) *Builder {
	b := &Builder{
		timestamps: make([]int64, events), isAdded: make([]bool, events), fields: make([]fieldBuilder, fields),
	}
	for i := range b.fields {
		b.fields[i] = fieldBuilder{codes: make([]uint64, events), numbers: make(map[string]uint32)}
		b.fields[i].numberOf([]byte{0}) // the missing value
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
func (b *Builder) Set(offset, field int, v Value) { b.fields[field].set(offset, v) }

// fieldBuilder collects the column of a field.
type fieldBuilder struct {
	// codes has the word of each offset in its low wordBits. It's nil if the range gets no column.
	codes []uint64
	// words has the dictionary's words in a row, and ends has where each one ends.
	words   []byte
	ends    []uint32
	numbers map[string]uint32
	// latest is the number of the word that was used last. The next number, topic or source usually has the same.
	latest uint32
	buffer []byte
}

func (f *fieldBuilder) set(offset int, v Value) {
	if f.codes == nil {
		return
	}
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
	if f.dictionaryBytes() > MaxDictionaryBytes {
		*f = fieldBuilder{}
	}
}

func (f *fieldBuilder) dictionaryBytes() int { return 4*len(f.ends) + len(f.words) + checksumBytes }

func (f *fieldBuilder) word(number uint32) []byte {
	if number == 0 {
		return f.words[:f.ends[0]]
	}
	return f.words[f.ends[number-1]:f.ends[number]]
}

// numberOf adds a word to the dictionary unless it's there, and returns its number.
func (f *fieldBuilder) numberOf(word []byte) uint32 {
	number, isKnown := f.numbers[string(word)]
	if !isKnown {
		number = uint32(len(f.ends))
		f.numbers[string(word)] = number
		f.words = append(f.words, word...)
		f.ends = append(f.ends, uint32(len(f.words)))
	}
	return number
}

// Load adds the events of a file that has the beginning of the range. After an error, the builder is useless.
func (b *Builder) Load(file io.ReaderAt, d *Directory) error {
	var r Reader
	for field := range b.fields {
		if !d.Has([]int{field}) {
			b.fields[field] = fieldBuilder{}
			continue
		}
		r.OpenField(file, d, field)
		if err := b.fields[field].load(&r, int(d.Events)); err != nil {
			return err
		}
	}
	first := b.fields[0].codes
	if first == nil {
		return nil
	}
	r.OpenTimes(file, d)
	return r.each(int(d.Events), func(offset int, code uint64) {
		if first[offset] != 0 {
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
	for number := range uint64(r.header.Words) {
		f.numberOf(r.word(number))
	}
	return nil
}

// Encode returns the columns without their directory. It uses the builder up.
func (b *Builder) Encode() Encoded {
	e := Encoded{directory: &Directory{headers: make([]header, 1+len(b.fields))}}
	d := e.directory
	d.Seed = rand.Uint32() //nolint:forbidigo // It only tells this file from others.
	d.Events = uint32(len(b.timestamps))
	if b.added*sparseShare < len(b.timestamps) || b.fields[0].codes == nil {
		return e
	}
	d.headers[0] = e.appendPages(header{}, b.timeCodes(&d.summary))
	for i := range b.fields {
		if f := &b.fields[i]; f.codes != nil {
			d.headers[1+i] = e.appendField(f)
		}
	}
	return e
}

// timeCodes returns the codes of the timestamps, and sets what they are relative to.
func (b *Builder) timeCodes(s *summary) []uint64 {
	s.Earliest = math.MaxInt64
	for offset, at := range b.timestamps {
		if b.isAdded[offset] {
			s.Earliest = min(s.Earliest, at)
		}
	}
	codes, unit := make([]uint64, len(b.timestamps)), uint64(1e9)
	for offset, at := range b.timestamps {
		if b.isAdded[offset] {
			codes[offset] = uint64(at - s.Earliest) // The difference may overflow an int64, but not this.
		}
		for unit > 1 && codes[offset]%unit != 0 {
			unit /= 1000
		}
	}
	for offset := range codes {
		codes[offset] /= unit
	}
	s.Unit = int64(unit)
	return codes
}

// Encoded is the columns of a range, as they will be in their file.
type Encoded struct {
	columns   []byte
	directory *Directory
}

// Len returns how many bytes [Encoded.AppendTo] appends.
func (e *Encoded) Len() int { return len(e.columns) + e.directory.len() }

// AppendTo completes a file. owner is any checksum that identifies the rest of the file.
func (e *Encoded) AppendTo(file []byte, owner uint32) ([]byte, *Directory) {
	e.directory.start = int64(len(file))
	return append(file, e.directory.appendTo(e.columns, owner)...), e.directory
}

func (e *Encoded) appendField(f *fieldBuilder) header {
	h := header{
		At: uint32(len(e.columns)), Words: uint32(len(f.ends)), DictionaryBytes: uint32(f.dictionaryBytes()),
		WordBits: uint8(bits.Len(uint(len(f.ends) - 1))),
	}
	e.columns = slices.Grow(e.columns, f.dictionaryBytes())
	for number, end := range f.ends {
		h.LongestWord = max(h.LongestWord, uint32(len(f.word(uint32(number)))))
		e.columns = binary.LittleEndian.AppendUint32(e.columns, end)
	}
	e.columns = append(e.columns, f.words...)
	e.columns = seal(e.columns, int(h.At), e.directory.Seed)
	for offset, code := range f.codes {
		f.codes[offset] = code>>wordBits<<h.WordBits | code&(1<<wordBits-1)
	}
	return e.appendPages(h, f.codes)
}

// appendPages appends the pages of a column, and completes its header.
func (e *Encoded) appendPages(h header, codes []uint64) header {
	h.Exists = true
	h.Base = slices.Min(codes)
	h.Width = uint8(bits.Len64(slices.Max(codes) - h.Base))
	if h.Width == 0 {
		return h
	}
	// A reader finds a code with one load of 8 bytes, of which the first may have 7 bits of other codes.
	if h.Width > 64-7 {
		h.Width = 64
	}
	e.columns = slices.Grow(e.columns, (len(codes)/pageEvents+1)*h.pageBytes())
	for page := range slices.Chunk(codes, pageEvents) {
		start := len(e.columns)
		e.columns = appendPacked(e.columns, page, h.Base, h.Width)
		e.columns = append(e.columns, make([]byte, start+h.pageBytes()-checksumBytes-len(e.columns))...)
		e.columns = seal(e.columns, start, e.directory.Seed)
	}
	return h
}

// appendPacked appends each code's distance from base in width bits, the lowest bits first.
func appendPacked(dst []byte, codes []uint64, base uint64, width uint8) []byte {
	var pending uint64
	var used uint8
	for _, code := range codes {
		code -= base
		pending |= code << used
		used += width
		if used >= 64 {
			dst = binary.LittleEndian.AppendUint64(dst, pending)
			used -= 64
			pending = code >> (width - used) // the bits that didn't fit
		}
	}
	if used > 0 {
		dst = binary.LittleEndian.AppendUint64(dst, pending)
	}
	return dst
}

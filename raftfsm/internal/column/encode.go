package column

import (
	"encoding/binary"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
)

// sparseShare is how many of a range's offsets there may be for each event. If retention has removed more, the
// columns would be larger than the remaining events, and no faster.
const sparseShare = 32

// Encode returns the columns without their directory. It uses the builder up.
func (b *Builder) Encode() Encoded {
	for more := true; more; {
		more = b.EncodeNext()
	}
	return b.encoded
}

// EncodeNext does the work of [Builder.Encode] for one column, and reports whether there are more. After the first
// call, the builder accepts no events.
func (b *Builder) EncodeNext() (more bool) {
	switch e := &b.encoded; {
	case e.directory == nil:
		b.encodeTimes()
	case b.nextField < len(b.fields):
		if f := &b.fields[b.nextField]; f.codes != nil {
			e.directory.headers[1+b.nextField] = e.addField(f)
			b.drop(f) // This frees at least as much memory as the column takes.
		}
		b.nextField++
	}
	return b.nextField < len(b.fields)
}

func (b *Builder) encodeTimes() {
	d := newDirectory(len(b.fields))
	d.Seed = rand.Uint32() //nolint:forbidigo // It only tells this file from others.
	d.Events = uint32(len(b.timestamps))
	b.encoded.directory = d
	if b.added*sparseShare < len(b.timestamps) || b.fields[0].codes == nil {
		b.nextField = len(b.fields)
		return
	}
	d.headers[0] = b.encoded.addPages(header{}, b.timeCodes(&d.summary))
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
	// parts are never joined, because that would double their memory. bytes is their length.
	parts     [][]byte
	bytes     int
	directory *Directory
}

// Len returns how many bytes [Encoded.Complete] adds.
func (e *Encoded) Len() int { return e.bytes + e.directory.len() }

// Complete returns the parts of a file that begins with head. owner is any checksum that identifies the head.
func (e *Encoded) Complete(head []byte, owner uint32) ([][]byte, *Directory) {
	e.directory.start = int64(len(head))
	parts := append([][]byte{head}, e.parts...)
	return append(parts, e.directory.encode(e.bytes, owner)), e.directory
}

func (e *Encoded) add(part []byte) {
	e.parts = append(e.parts, part)
	e.bytes += len(part)
}

func (e *Encoded) addField(f *fieldBuilder) header {
	h := header{
		At: uint32(e.bytes), Words: uint32(len(f.ends)), DictionaryBytes: uint32(f.bytes()),
		WordBits: uint8(bits.Len(uint(len(f.ends) - 1))),
	}
	part := make([]byte, 0, f.bytes())
	for number, end := range f.ends {
		h.LongestWord = max(h.LongestWord, uint32(len(f.word(uint32(number)))))
		part = binary.LittleEndian.AppendUint32(part, end)
	}
	part = append(part, f.words...)
	e.add(binary.LittleEndian.AppendUint32(part, checksum(part, e.bytes, e.directory.Seed)))
	for offset, code := range f.codes {
		f.codes[offset] = code>>wordBits<<h.WordBits | code&wordMask
	}
	return e.addPages(h, f.codes)
}

// addPages adds the pages of a column, and completes its header.
func (e *Encoded) addPages(h header, codes []uint64) header {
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
	part := make([]byte, 0, (len(codes)/pageEvents+1)*h.pageBytes())
	for page := range slices.Chunk(codes, pageEvents) {
		start := len(part)
		part = appendPacked(part, page, h.Base, h.Width)
		part = append(part, make([]byte, start+h.pageBytes()-checksumBytes-len(part))...)
		part = binary.LittleEndian.AppendUint32(part, checksum(part[start:], e.bytes+start, e.directory.Seed))
	}
	e.add(part)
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

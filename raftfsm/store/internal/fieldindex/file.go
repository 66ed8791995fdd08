package fieldindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// A file of the field index is a hash table for a range of ids:
//
//	the Header, and its CRC-32C
//	for each bucket: where its entries start u32, their CRC-32C u32
//	where the last bucket ends u32
//	the entries: 14 bits of a value's hash, the event's offset from First in 18 bits, its place in its block u16
//	the columns, if the store has any
//
// The bucket's number has 10 more bits of the hash. So a lookup takes two small reads, and finds about one
// wrong event per 16 million entries.
const (
	// Version is the version of this layout. Files of other versions are rebuilt.
	Version    = 2
	offsetBits = 18
	// MaxFileIDs is how many ids a complete file covers.
	MaxFileIDs = 1 << offsetBits
	Buckets    = 1 << 10

	EntryLen = 4 + 2
	slotLen  = 4 + 4
)

var (
	// HeaderLen includes the checksum.
	HeaderLen = binary.Size(Header{}) + 4
	entriesAt = HeaderLen + Buckets*slotLen + 4

	errIndexFile = errors.New("the file is corrupted, or of another version")
)

// Header records what a file of the index was built from.
type Header struct {
	// Size is the length of the file.
	Version, Size uint32
	// Fields identifies the indexed fields.
	Fields uint64
	// First and Last are the ids that the file covers.
	First, Last uint64
	// Chain is the digest chain after the block with Last. It identifies all events up to there.
	Chain layout.Chain
	// Live identifies those of the events that were neither removed nor erased: see [view.Horizon.LiveHash].
	Live uint64
	// Least and Greatest enclose the timestamps of the live and the erased events.
	Least, Greatest layout.Instant
}

func (h *Header) name() string { return fmt.Sprintf("%012d-%012d.index", h.First, h.Last) }

// Times returns the span from Least to Greatest.
func (h *Header) Times() layout.Span { return layout.Span{Least: h.Least, Greatest: h.Greatest} }

func (h *Header) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, h) // it only fails for types without a fixed size
	return b
}

// ReadHeader reads and checks the header of a file.
func ReadHeader(fs vfs.FS, path string) (h Header, err error) {
	file, err := fs.Open(path)
	if err != nil {
		return h, err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return h, err
	}
	b := make([]byte, HeaderLen)
	if _, err := io.ReadFull(file, b); err != nil {
		return h, err
	}
	n, err := binary.Decode(b, binary.BigEndian, &h)
	if err != nil || layout.Checksum(b[:n]) != binary.BigEndian.Uint32(b[n:]) ||
		h.Version != Version || int64(h.Size) != info.Size() {
		return h, errIndexFile
	}
	return h, nil
}

// splitHash returns the bucket of a value's hash, and the bits that its entries have above the offset.
func splitHash(hash uint64) (bucket int, tag uint32) {
	return int(hash % Buckets), uint32(hash>>32) &^ (MaxFileIDs - 1)
}

// bucketChecksum includes the header and the bucket's number. Otherwise zeros would pass as an empty
// bucket, and so hide events, as would the intact bucket of another file.
func bucketChecksum(header []byte, bucket int, entries []byte) uint32 {
	return layout.Checksum(header, entries) + uint32(bucket)
}

// indexTable has the encoded entries of each bucket, while a file is being built.
type indexTable [Buckets][]byte

func (t *indexTable) add(hash, offset, inBlock uint64) {
	bucket, tag := splitHash(hash)
	t[bucket] = binary.BigEndian.AppendUint32(t[bucket], tag|uint32(offset))
	t[bucket] = binary.BigEndian.AppendUint16(t[bucket], uint16(inBlock))
}

// encode completes the header, and returns the content of the file up to its columns.
func (t *indexTable) encode(h *Header, columnBytes int) []byte {
	end := entriesAt
	for _, entries := range t {
		end += len(entries)
	}
	h.Version = Version
	h.Size = uint32(end + columnBytes)
	header := h.encode()
	b := binary.BigEndian.AppendUint32(append(make([]byte, 0, end), header...), layout.Checksum(header))
	start := entriesAt
	for bucket, entries := range t {
		b = binary.BigEndian.AppendUint32(b, uint32(start))
		b = binary.BigEndian.AppendUint32(b, bucketChecksum(header, bucket, entries))
		start += len(entries)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(end))
	for _, entries := range t {
		b = append(b, entries...)
	}
	return b
}

// Reader reads the buckets of a file whose header is known.
type Reader struct {
	file    io.ReaderAt
	header  *Header
	encoded []byte
}

// NewReader returns a reader for a file with this header.
func NewReader(file io.ReaderAt, h *Header) Reader {
	return Reader{file, h, h.encode()}
}

// Bucket returns the encoded entries of a bucket.
func (r Reader) Bucket(bucket int) ([]byte, error) {
	slot := make([]byte, slotLen+4) // a bucket ends where the next one starts
	if _, err := r.file.ReadAt(slot, int64(HeaderLen+bucket*slotLen)); err != nil {
		return nil, err
	}
	start, end := binary.BigEndian.Uint32(slot), binary.BigEndian.Uint32(slot[slotLen:])
	if start > end || end > r.header.Size {
		return nil, errIndexFile
	}
	entries := make([]byte, end-start)
	// Reading nothing at the end of a file may return io.EOF, so the length decides.
	if n, err := r.file.ReadAt(entries, int64(start)); n < len(entries) {
		return nil, err
	}
	if bucketChecksum(r.encoded, bucket, entries) != binary.BigEndian.Uint32(slot[4:]) {
		return nil, errIndexFile
	}
	return entries, nil
}

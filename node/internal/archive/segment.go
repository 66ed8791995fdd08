package archive

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/s2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The layout of a segment, in big endian:
//
//	 0  7    "onceseg"
//	 7  u8   version, 1
//	 8  u64  index of the first entry
//	16  u64  index of the last entry
//	24  u64  hash of the entry before the first
//	32  u64  hash of the last entry
//	40  32   digest of the state after the last entry, or zeros
//	72       the entries, as an S2 stream
//	    u32  CRC-32C of everything before it
//
// The layout of an entry:
//
//	 0  u64  term
//	 8  i64  when the leader appended it, in nanoseconds since 1970, or 0
//	16  u8   Raft's type of entry
//	17  u32  length of the data
//	21       data
const (
	segmentMagic   = "onceseg"
	segmentVersion = 1
	headerBytes    = 72
	checksumBytes  = 4
	entryHeader    = 21
	// maxEntryBytes bounds the memory that a wrong length can allocate. No entry is nearly that large.
	maxEntryBytes = 64 << 20
)

// header is a segment's header after the version.
type header struct {
	First, Last          uint64
	HashBefore, LastHash uint64
	Digest               raftfsm.Digest
}

func encodeEntryHeader(e *raft.Log) (h [entryHeader]byte) {
	binary.BigEndian.PutUint64(h[0:], e.Term)
	if !e.AppendedAt.IsZero() {
		binary.BigEndian.PutUint64(h[8:], uint64(e.AppendedAt.UnixNano()))
	}
	h[16] = byte(e.Type)
	binary.BigEndian.PutUint32(h[17:], uint32(len(e.Data)))
	return h
}

// hashOf returns the XXH64 of an encoded entry. It includes the nanosecond at which the entry was appended,
// which all members store. So even two empty entries differ, and two logs that share an entry also share all
// entries before it.
func hashOf(e *raft.Log) uint64 {
	h, encoded := xxhash.New(), encodeEntryHeader(e)
	_, _ = h.Write(encoded[:])
	_, _ = h.Write(e.Data)
	return h.Sum64()
}

// segmentWriter builds one segment after another in the same memory. Writing to memory can't fail.
type segmentWriter struct {
	buffer     bytes.Buffer
	compressor *s2.Writer
	// size is the size of the entries before compression.
	size int
}

func (w *segmentWriter) begin() {
	if w.compressor == nil {
		w.compressor = s2.NewWriter(nil, s2.WriterConcurrency(1), s2.WriterBlockSize(256<<10))
	}
	w.buffer.Reset()
	w.buffer.Write(make([]byte, headerBytes))
	w.compressor.Reset(&w.buffer)
	w.size = 0
}

func (w *segmentWriter) add(e *raft.Log) {
	encoded := encodeEntryHeader(e)
	_, _ = w.compressor.Write(encoded[:])
	_, _ = w.compressor.Write(e.Data)
	w.size += entryHeader + len(e.Data)
}

// finish returns the segment, which is valid until the next begin.
func (w *segmentWriter) finish(h header) []byte {
	_ = w.compressor.Close()
	data := w.buffer.Bytes()
	copy(data, segmentMagic)
	data[len(segmentMagic)] = segmentVersion
	_, _ = binary.Encode(data[len(segmentMagic)+1:], binary.BigEndian, h)
	return binary.BigEndian.AppendUint32(data, store.Checksum(data))
}

// segmentReader reads one segment after another with the same buffers.
type segmentReader struct {
	header
	entries *s2.Reader
	// next is the index of the entry that read returns.
	next uint64
}

// open verifies a whole segment. The error is an [oncelog.ErrCorrupt] or a [backup.ErrVersion].
func (r *segmentReader) open(data []byte) error {
	end := len(data) - checksumBytes
	if end < headerBytes || !bytes.HasPrefix(data, []byte(segmentMagic)) {
		return fmt.Errorf("%w: it isn't a segment", oncelog.ErrCorrupt)
	}
	if store.Checksum(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return fmt.Errorf("%w: it's damaged or cut off", oncelog.ErrCorrupt)
	}
	if v := data[len(segmentMagic)]; v != segmentVersion {
		return fmt.Errorf("%w: %d; use the version of oncelog that wrote it", backup.ErrVersion, v)
	}
	_, _ = binary.Decode(data[len(segmentMagic)+1:], binary.BigEndian, &r.header) // the length was checked
	if r.entries == nil {
		r.entries = s2.NewReader(nil)
	}
	r.entries.Reset(bytes.NewReader(data[headerBytes:end]))
	r.next = r.First
	return nil
}

func (r *segmentReader) hasMore() bool { return r.next <= r.Last }

// read returns the next entry. The error is an [oncelog.ErrCorrupt].
func (r *segmentReader) read() (*raft.Log, error) {
	var h [entryHeader]byte
	if _, err := io.ReadFull(r.entries, h[:]); err != nil {
		return nil, fmt.Errorf("%w: entry %d: %w", oncelog.ErrCorrupt, r.next, err)
	}
	length := binary.BigEndian.Uint32(h[17:])
	if length > maxEntryBytes {
		return nil, fmt.Errorf("%w: entry %d has %d bytes", oncelog.ErrCorrupt, r.next, length)
	}
	e := &raft.Log{
		Index: r.next, Term: binary.BigEndian.Uint64(h[0:]), Type: raft.LogType(h[16]), Data: make([]byte, length),
		AppendedAt: time.Unix(0, int64(binary.BigEndian.Uint64(h[8:]))),
	}
	if _, err := io.ReadFull(r.entries, e.Data); err != nil {
		return nil, fmt.Errorf("%w: entry %d: %w", oncelog.ErrCorrupt, r.next, err)
	}
	r.next++
	return e, nil
}

package journal

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/node/internal/bitflip"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The file is a circle of pages. Pages are numbered as they are written, so page n is at
// n modulo the number of pages. A record fills whole pages, so that an interrupted write can't touch an
// acknowledged record. A new file is one lap of empty records.
//
// A disk writes each sector of a page completely or not at all. So each sector has a header of its own,
// which tells an old sector from a damaged one. All numbers are big-endian:
//
//	 0  u32  CRC-32C of the rest of the sector
//	 4  u64  the file's generation
//	12  u32  the sector's place in the file, counted in sectors
//	16  u64  the number of the record's first page
//	24  u32  the length of the record's body
//	28       the next 484 bytes of the body, or zeros after its end
//
// A body is a sequence of entries:
//
//	 0  u64  index
//	 8  u64  term
//	16  u8   type
//	17  i64  the time of appending: seconds since 1970
//	25  u32  and nanoseconds
//	29  u32  the length of the extensions
//	33  u32  the length of the data
//	37       the extensions, then the data
const (
	// SectorBytes is the size of what a disk writes completely or not at all.
	SectorBytes    = 512
	pageBytes      = 4096
	sectorsPerPage = pageBytes / SectorBytes
	headerBytes    = 28
	bodyPerSector  = SectorBytes - headerBytes
	bodyPerPage    = sectorsPerPage * bodyPerSector
	entryBytes     = 37
)

var order = binary.BigEndian

// extent is where a record is: the number of its first page, and the length of its body.
type extent struct {
	first  uint64
	length int
}

// pages returns how many pages the record fills.
func (e extent) pages() uint64 { return uint64(max(1, (e.length+bodyPerPage-1)/bodyPerPage)) }

// end returns the number of the page after the record.
func (e extent) end() uint64 { return e.first + e.pages() }

// layout is what the bytes of a file depend on, apart from its records.
type layout struct {
	generation uint64
	pages      uint64
}

// placeOf returns the place in the file of a record's nth sector.
func (l layout) placeOf(first uint64, n int) int {
	return int((first*sectorsPerPage + uint64(n)) % (l.pages * sectorsPerPage))
}

// appendRecord appends the pages of a record.
func (l layout) appendRecord(to []byte, first uint64, body []byte) []byte {
	record := extent{first, len(body)}
	for n := range int(record.pages()) * sectorsPerPage {
		to = append(to, make([]byte, SectorBytes)...)
		sector := to[len(to)-SectorBytes:]
		order.PutUint64(sector[4:], l.generation)
		order.PutUint32(sector[12:], uint32(l.placeOf(first, n)))
		order.PutUint64(sector[16:], first)
		order.PutUint32(sector[24:], uint32(record.length))
		copied := copy(sector[headerBytes:], body)
		body = body[copied:]
		order.PutUint32(sector, store.Checksum(sector[4:]))
	}
	return to
}

// These errors complete the sentence "The sector …".
var (
	errChecksum  = errors.New("has a wrong checksum")
	errForeign   = errors.New("belongs to another journal")
	errMisplaced = errors.New("belongs in another place")
	errOutdated  = errors.New("has lost an acknowledged write")
)

func generationOf(sector []byte) uint64 { return order.Uint64(sector[4:]) }

func isIntact(sector []byte) bool { return order.Uint32(sector) == store.Checksum(sector[4:]) }

// correct repairs a sector that has one flipped bit, and reports whether it could. At this length, CRC-32C
// detects up to five flipped bits, so damage to four or fewer never passes for another single bit.
func (l layout) correct(sector []byte) bool {
	// Searching each sector of an overwritten file would take seconds.
	mayBeOwn := bits.OnesCount64(generationOf(sector)^l.generation) <= 1
	return mayBeOwn && bitflip.Correct(sector, isIntact)
}

// decodeSector returns the record that the sector at a place belongs to.
func (l layout) decodeSector(sector []byte, place int) (extent, error) {
	switch {
	case !isIntact(sector):
		return extent{}, errChecksum
	case generationOf(sector) != l.generation:
		return extent{}, errForeign
	case order.Uint32(sector[12:]) != uint32(place):
		return extent{}, errMisplaced
	}
	return extent{first: order.Uint64(sector[16:]), length: int(order.Uint32(sector[24:]))}, nil
}

// bodyLength returns the length of the body with these entries.
func bodyLength(entries []*raft.Log) (n int) {
	for _, e := range entries {
		n += entryBytes + len(e.Extensions) + len(e.Data)
	}
	return n
}

// appendBody appends the body with these entries.
func appendBody(to []byte, entries []*raft.Log) []byte {
	for _, e := range entries {
		to = order.AppendUint64(to, e.Index)
		to = order.AppendUint64(to, e.Term)
		to = append(to, byte(e.Type))
		to = order.AppendUint64(to, uint64(e.AppendedAt.Unix()))
		to = order.AppendUint32(to, uint32(e.AppendedAt.Nanosecond()))
		to = order.AppendUint32(to, uint32(len(e.Extensions)))
		to = order.AppendUint32(to, uint32(len(e.Data)))
		to = append(to, e.Extensions...)
		to = append(to, e.Data...)
	}
	return to
}

// decodeBody reverses appendBody. The entries share the body's memory. It returns false if the body ends
// within an entry.
func decodeBody(body []byte) (entries []*raft.Log, ok bool) {
	for len(body) >= entryBytes {
		head, rest := body[:entryBytes], body[entryBytes:]
		dataAt := uint64(order.Uint32(head[29:]))
		end := dataAt + uint64(order.Uint32(head[33:]))
		if end > uint64(len(rest)) {
			break
		}
		entries = append(entries, &raft.Log{
			Index:      order.Uint64(head),
			Term:       order.Uint64(head[8:]),
			Type:       raft.LogType(head[16]),
			AppendedAt: time.Unix(int64(order.Uint64(head[17:])), int64(order.Uint32(head[25:]))).UTC(),
			Extensions: rest[:dataAt:dataAt],
			Data:       rest[dataAt:end:end],
		})
		body = rest[end:]
	}
	return entries, len(body) == 0
}

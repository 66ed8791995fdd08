package layout

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// The time index finds the blocks with events of a given time. Most timestamps increase with the
// ids, but single events arrive late, by days or more. With one entry per block, a late event would
// make its block's entry very wide, and a query would have to read every block whose entry includes
// the query's time. To avoid that:
//
//   - If there are gaps between a block's timestamps, the block has an entry for each
//     part.
//   - The entries are sorted by the class of their width first. An entry of class c that
//     includes a given time begins at most 2^c-1 before it, so one seek per class finds
//     all such entries.

const (
	// holeWidth is the minimum width of a gap that divides a span.
	holeWidth = Instant(time.Second)
	// eventsPerHole limits the number of entries: a block has at most one gap, plus one for every
	// eventsPerHole events. holeWidth and eventsPerHole are part of the format.
	eventsPerHole = 16

	// MaxClass is the class of the widest spans.
	MaxClass = 64
)

// Class is the bit length of the width, from 0 to MaxClass.
func (s Span) Class() uint8 { return uint8(bits.Len64(uint64(s.Greatest - s.Least))) }

// ClassWidth returns the maximum width in a class.
func ClassWidth(class uint8) Instant { return 1<<class - 1 }

// AppendSpans appends the spans of a block whose events have the given times. It sorts times if
// they are more than holeWidth apart, which is rare.
func AppendSpans(dst []Span, times []Instant) []Span {
	if len(times) == 0 {
		return dst
	}
	whole := Span{slices.Min(times), slices.Max(times)}
	if whole.Greatest-whole.Least <= holeWidth {
		return append(dst, whole)
	}
	slices.Sort(times)
	var holes []int // the index of the time after each gap
	for i := 1; i < len(times); i++ {
		if times[i]-times[i-1] > holeWidth {
			holes = append(holes, i)
		}
	}
	if most := 1 + len(times)/eventsPerHole; len(holes) > most {
		// Keep the widest gaps. Ties go to the earlier one, because all nodes must write the same entries.
		slices.SortFunc(holes, func(i, j int) int {
			return cmp.Or(cmp.Compare(times[j]-times[j-1], times[i]-times[i-1]), cmp.Compare(i, j))
		})
		holes = holes[:most]
		slices.Sort(holes)
	}
	from := 0
	for _, i := range holes {
		dst = append(dst, Span{times[from], times[i-1]})
		from = i
	}
	return append(dst, Span{times[from], whole.Greatest})
}

// TimeEntry is an entry of the time index: a span of the block that begins with First.
type TimeEntry struct {
	Span
	First uint64
}

// TimeKey returns the key of an entry. If first is 0, the key sorts before all entries that begin
// at the instant least.
func TimeKey(class uint8, least Instant, first uint64) []byte {
	key := make([]byte, TimeKeyLen)
	putTimeKey(key, class, least, first)
	return key
}

func putTimeKey(dst []byte, class uint8, least Instant, first uint64) {
	dst[0], dst[1] = KindTime, class
	binary.BigEndian.PutUint64(dst[2:], uint64(least))
	binary.BigEndian.PutUint64(dst[10:], first)
}

// Put encodes the entry into [TimeKeyLen] and [TimeValueLen] bytes.
func (e TimeEntry) Put(key, value []byte) {
	putTimeKey(key, e.Class(), e.Least, e.First)
	binary.BigEndian.PutUint64(value, uint64(e.Greatest))
}

// ParseTimeEntry is the inverse of [TimeEntry.Put].
func ParseTimeEntry(key, value []byte) (TimeEntry, error) {
	if len(key) != TimeKeyLen || key[0] != KindTime || len(value) != TimeValueLen {
		return TimeEntry{}, fmt.Errorf("%w: entry %x of the index of time", oncelog.ErrCorrupt, key)
	}
	e := TimeEntry{First: binary.BigEndian.Uint64(key[10:])}
	e.Span = Span{Instant(binary.BigEndian.Uint64(key[2:])), Instant(binary.BigEndian.Uint64(value))}
	if e.Least > e.Greatest || e.Class() != key[1] || e.First == 0 {
		return TimeEntry{}, fmt.Errorf("%w: entry %x of the index of time ends at %x", oncelog.ErrCorrupt, key, value)
	}
	return e, nil
}

// CurrentTimeEntry decodes the entry at the iterator's position.
func CurrentTimeEntry(it *pebble.Iterator) (TimeEntry, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return TimeEntry{}, err
	}
	return ParseTimeEntry(it.Key(), value)
}

// TimeClasses calls yield for each class that has entries, until yield returns an error.
func TimeClasses(it *pebble.Iterator, yield func(class uint8) error) error {
	for class := 0; class <= MaxClass && it.SeekGE([]byte{KindTime, byte(class)}); class++ {
		// The seek has jumped over any empty classes, which saves a seek for each of them.
		class = int(it.Key()[1])
		if err := yield(uint8(class)); err != nil {
			return err
		}
	}
	return it.Error()
}

// OpenAt returns the key from which to read a class to find all entries that include the instant at
// or a later one.
func OpenAt(class uint8, at Instant) []byte {
	return TimeKey(class, at-min(at, ClassWidth(class)), 0)
}

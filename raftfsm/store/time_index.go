package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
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
	holeWidth = instant(time.Second)
	// eventsPerHole limits the number of entries: a block has at most one gap, plus one for every
	// eventsPerHole events. holeWidth and eventsPerHole are part of the format.
	eventsPerHole = 16

	maxClass = 64
)

// instant is a timestamp in the indexes: nanoseconds since 1970 with the sign bit flipped, so that
// instants are sorted like the timestamps.
type instant uint64

// instantOf returns the instant nearest to t, which may be out of range.
func instantOf(t time.Time) instant {
	switch {
	case t.Before(time.Unix(0, math.MinInt64)):
		return 0
	case t.After(time.Unix(0, math.MaxInt64)):
		return math.MaxUint64
	}
	return instantOfNanos(t.UnixNano())
}

// instantOfNanos flips the sign bit, so that times before 1970 sort first.
func instantOfNanos(nanos int64) instant { return instant(nanos) ^ 1<<63 }

func (i instant) time() time.Time { return time.Unix(0, int64(i^1<<63)).UTC() }

// span is a range of time that includes both ends.
type span struct{ least, greatest instant }

// always is the span that contains all events.
var always = span{0, math.MaxUint64}

func (s span) has(at instant) bool { return s.least <= at && at <= s.greatest }
func (s span) overlaps(other span) bool {
	return s.least <= other.greatest && other.least <= s.greatest
}

func (s span) encloses(other span) bool { return s.has(other.least) && s.has(other.greatest) }

// class is the bit length of the width, from 0 to maxClass.
func (s span) class() uint8 { return uint8(bits.Len64(uint64(s.greatest - s.least))) }

// classWidth returns the maximum width in a class.
func classWidth(class uint8) instant { return 1<<class - 1 }

// appendSpans appends the spans of a block whose events have the given times. It sorts times if
// they are more than holeWidth apart, which is rare.
func appendSpans(dst []span, times []instant) []span {
	if len(times) == 0 {
		return dst
	}
	whole := span{slices.Min(times), slices.Max(times)}
	if whole.greatest-whole.least <= holeWidth {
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
		dst = append(dst, span{times[from], times[i-1]})
		from = i
	}
	return append(dst, span{times[from], whole.greatest})
}

// timeEntry is an entry of the time index: a span of the block that begins with first.
type timeEntry struct {
	span
	first uint64
}

// timeKey returns the key of an entry. If first is 0, the key sorts before all entries that begin
// at the instant least.
func timeKey(class uint8, least instant, first uint64) []byte {
	key := make([]byte, timeKeyLen)
	putTimeKey(key, class, least, first)
	return key
}

func putTimeKey(dst []byte, class uint8, least instant, first uint64) {
	dst[0], dst[1] = kindTime, class
	binary.BigEndian.PutUint64(dst[2:], uint64(least))
	binary.BigEndian.PutUint64(dst[10:], first)
}

func (e timeEntry) put(key, value []byte) {
	putTimeKey(key, e.class(), e.least, e.first)
	binary.BigEndian.PutUint64(value, uint64(e.greatest))
}

func parseTimeEntry(key, value []byte) (timeEntry, error) {
	if len(key) != timeKeyLen || key[0] != kindTime || len(value) != timeValueLen {
		return timeEntry{}, fmt.Errorf("%w: entry %x of the index of time", oncelog.ErrCorrupt, key)
	}
	e := timeEntry{first: binary.BigEndian.Uint64(key[10:])}
	e.span = span{instant(binary.BigEndian.Uint64(key[2:])), instant(binary.BigEndian.Uint64(value))}
	if e.least > e.greatest || e.class() != key[1] || e.first == 0 {
		return timeEntry{}, fmt.Errorf("%w: entry %x of the index of time ends at %x", oncelog.ErrCorrupt, key, value)
	}
	return e, nil
}

// currentTimeEntry decodes the entry at the iterator's position.
func currentTimeEntry(it *pebble.Iterator) (timeEntry, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return timeEntry{}, err
	}
	return parseTimeEntry(it.Key(), value)
}

// timeClasses calls yield for each class that has entries, until yield returns an error.
func timeClasses(it *pebble.Iterator, yield func(class uint8) error) error {
	for class := 0; class <= maxClass && it.SeekGE([]byte{kindTime, byte(class)}); class++ {
		// The seek has jumped over any empty classes, which saves a seek for each of them.
		class = int(it.Key()[1])
		if err := yield(uint8(class)); err != nil {
			return err
		}
	}
	return it.Error()
}

// openAt returns the key from which to read a class to find all entries that include the instant at
// or a later one.
func openAt(class uint8, at instant) []byte {
	return timeKey(class, at-min(at, classWidth(class)), 0)
}

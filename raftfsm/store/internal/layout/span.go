package layout

import (
	"math"
	"sort"
	"time"
)

// Instant is a timestamp in the indexes: nanoseconds since 1970 with the sign bit flipped, so that
// instants are sorted like the timestamps.
type Instant uint64

// InstantOf returns the instant nearest to t, which may be out of range.
func InstantOf(t time.Time) Instant {
	switch {
	case t.Before(time.Unix(0, math.MinInt64)):
		return 0
	case t.After(time.Unix(0, math.MaxInt64)):
		return math.MaxUint64
	}
	return InstantOfNanos(t.UnixNano())
}

// InstantOfNanos flips the sign bit, so that times before 1970 sort first.
func InstantOfNanos(nanos int64) Instant { return Instant(nanos) ^ 1<<63 }

// Time returns the instant in UTC.
func (i Instant) Time() time.Time { return time.Unix(0, int64(i^1<<63)).UTC() }

// Span is a range of time that includes both ends.
type Span struct{ Least, Greatest Instant }

// Always is the span that contains all events.
var Always = Span{0, math.MaxUint64}

// Never is the span that contains no event.
var Never = Span{math.MaxUint64, 0}

// IsEmpty reports whether the span ends before it begins.
func (s Span) IsEmpty() bool { return s.Least > s.Greatest }

// Has reports whether an instant is in the span.
func (s Span) Has(at Instant) bool { return s.Least <= at && at <= s.Greatest }

// Overlaps reports whether two spans share an instant.
func (s Span) Overlaps(other Span) bool {
	return s.Least <= other.Greatest && other.Least <= s.Greatest
}

// Encloses reports whether all of other is in the span.
func (s Span) Encloses(other Span) bool { return s.Has(other.Least) && s.Has(other.Greatest) }

// Union returns the smallest span that encloses both.
func (s Span) Union(other Span) Span {
	return Span{min(s.Least, other.Least), max(s.Greatest, other.Greatest)}
}

// IDRange is a range of ids that includes both ends.
type IDRange struct{ First, Last uint64 }

// FindRange returns the range with an id. The ranges must be sorted, and must not overlap.
func FindRange(ranges []IDRange, id uint64) (found IDRange, ok bool) {
	i := sort.Search(len(ranges), func(i int) bool { return ranges[i].Last >= id })
	if i == len(ranges) || ranges[i].First > id {
		return IDRange{}, false
	}
	return ranges[i], true
}

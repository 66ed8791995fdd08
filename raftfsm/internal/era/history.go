package era

import (
	"math"
	"slices"
	"time"
)

const (
	// FirstNumber is the lowest number of an era that isn't its topic's first. No topic has such an id.
	FirstNumber = 1 << 31
	// lastNumber leaves out the number that stands for an unknown topic.
	lastNumber = math.MaxUint32 - 1
	// MaxLead is how far a timestamp may be ahead of the clock. Keys from before the rule are assumed to reach that far.
	MaxLead = 24 * time.Hour
)

// Era describes the keys that a topic got between two entries.
type Era struct {
	// Number is never reused, because caches and old tables may still have the keys of a dropped era.
	Number uint32
	// NeedsSurvey means that the era has keys from before the rule, which its Tally doesn't include yet.
	NeedsSurvey bool
	// The era's events have positions after After, and up to Through. Stored is their number.
	After, Through, Stored uint64
	// Ended is the log's own time in milliseconds. Like Through, it's 0 in the current era.
	Ended uint64
	Tally
}

// Tally is what a drop must know about the keys that it deletes.
type Tally struct {
	// Greatest is the greatest timestamp of the stored and refused events, in nanoseconds since 1970.
	Greatest int64
	// Refused counts the keys of refused events, and RefusalHash is the sum of their hashes.
	Refused, RefusalHash uint64
}

// AddEvent records the key of a stored event.
func (e *Era) AddEvent(timestamp int64) {
	e.Greatest = max(e.Greatest, timestamp)
	e.Stored++
}

// AddRefusal records the key of a refused event.
func (e *Era) AddRefusal(timestamp int64, hash uint64) {
	e.Greatest = max(e.Greatest, timestamp)
	e.Refused++
	e.RefusalHash += hash
}

// hasEvents reports whether the topic still keeps an event of a closed era. Reads by event_id need its key.
func (e *Era) hasEvents(firstKept uint64) bool {
	return e.Stored > 0 && firstKept != 0 && firstKept <= e.Through
}

// History describes the eras of one topic. It's nil if the topic never had a rule with keep-keys.
type History struct {
	Current Era
	// Closed is sorted by number. It's replaced instead of modified, so copies of a History can share it.
	Closed []Era
	// Started is when the current era began, by the log's own time.
	Started uint64
	// Drops counts the dropped eras, and Expired their stored events.
	Drops, Expired uint64
	// Horizon is the greatest timestamp of any dropped key. Invariant: it never decreases.
	Horizon int64
}

// New returns the history of a topic that has no keys yet. Its first era has the topic's id.
func New(topic uint32) *History {
	return &History{Current: Era{Number: topic, Tally: Tally{Greatest: math.MinInt64}}, Horizon: math.MinInt64}
}

// Adopt returns the history of a topic that already has keys when its rule begins.
func Adopt(topic uint32, stored uint64, now int64) *History {
	h := New(topic)
	h.Current.NeedsSurvey = true
	h.Current.Stored = stored
	// Nobody has recorded the timestamps of the refused events.
	h.Current.Greatest = min(now, math.MaxInt64-int64(MaxLead)) + int64(MaxLead)
	return h
}

// HasHorizon reports whether any keys were dropped.
func (h *History) HasHorizon() bool { return h != nil && h.Drops > 0 }

// IsTooOld reports whether an event with this timestamp may have had a key that was dropped.
func (h *History) IsTooOld(timestamp int64) bool { return h.HasHorizon() && timestamp <= h.Horizon }

// IsDivided reports whether the first era has ended.
func (h *History) IsDivided() bool { return h != nil && h.Current.Number >= FirstNumber }

// Live returns the eras that weren't dropped, the oldest first.
func (h *History) Live() []Era {
	if h == nil {
		return nil
	}
	return append(slices.Clone(h.Closed), h.Current)
}

// Numbers returns each number that the topic's keys can have.
func (h *History) Numbers(topic uint32) []uint32 {
	if h == nil {
		return []uint32{topic}
	}
	numbers := []uint32{h.Current.Number}
	for i := range h.Closed {
		numbers = append(numbers, h.Closed[i].Number)
	}
	return numbers
}

// NumberAt returns the number in the key of the topic's event at a position, unless that key was dropped.
func (h *History) NumberAt(topic uint32, position uint64) (number uint32, isLive bool) {
	if h == nil {
		return topic, true
	}
	for i := range h.Closed {
		if e := &h.Closed[i]; e.After < position && position <= e.Through {
			return e.Number, true
		}
	}
	return h.Current.Number, position > h.Current.After
}

// LatestIn returns a timestamp that the horizon will have reached once a closed era is dropped.
func (h *History) LatestIn(number uint32) (_ time.Time, isClosed bool) {
	if h == nil || h.indexOf(number) < 0 {
		return time.Time{}, false
	}
	return h.Closed[h.indexOf(number)].latest(), true
}

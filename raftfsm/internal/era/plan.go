package era

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog/internal/invariant"
)

const (
	// MinKeys is how many keys an era needs to end. Fewer aren't worth a drop and a compaction.
	MinKeys = 10_000
	// Each new key is looked up in all live eras, so there are at most usualEras. Eras that only a timestamp keeps
	// alive don't count, or a few wrong dates would make all later keys permanent. maxEras includes them.
	usualEras = 6
	maxEras   = 16
	// minGrace is more than retention needs to remove an event that has just become too old.
	minGrace = 5 * time.Minute
	// maxWait is how long a drop waits for holds. They can be renewed forever.
	maxWait = 24 * time.Hour
)

// Topic is a topic as the leader sees it when it plans.
type Topic struct {
	ID   uint32
	Name string
	*History
	Moment
	// EarliestHold is the earliest timestamp of the topic's open holds, or zero if it has none.
	EarliestHold time.Time
}

// Plan returns the changes that are due. limit is the time that was keep ago, and the horizon won't pass it. The caller
// must fill in the Tally of a [Survey].
func (t *Topic) Plan(keep time.Duration, limit time.Time) (changes []Change) {
	add := func(a Action, number uint32) {
		changes = append(changes, Change{Action: a, Topic: t.ID, Number: number, Keep: keep})
	}
	live, pinned := len(t.Closed)+1, 0
	for _, e := range t.Closed {
		switch {
		case e.NeedsSurvey:
			add(Survey, e.Number)
		case !t.hasPassed(keep, e.Ended), e.hasEvents(t.FirstKept):
		case e.latest().After(limit):
			pinned++
		case t.waitsForHold(&e, keep, limit):
		default:
			add(Drop, e.Number)
		}
	}
	// The first era may have keys of any age, so it doesn't wait.
	isDue := !t.IsDivided() || t.hasPassed(keep/2, t.Started)
	if isDue && t.Current.mayEnd() && live-pinned < usualEras && live < maxEras {
		add(End, t.Current.Number)
	}
	return changes
}

// waitsForHold reports whether an era could be dropped, except that an open hold's settlement would then be too old.
func (t *Topic) waitsForHold(e *Era, keep time.Duration, limit time.Time) bool {
	isDue := t.hasPassed(keep, e.Ended) && !e.hasEvents(t.FirstKept) && !e.latest().After(limit)
	hasWaited := t.hasPassed(keep+maxWait, e.Ended) && !e.latest().After(limit.Add(-maxWait))
	return isDue && !hasWaited && !t.EarliestHold.IsZero() && !t.EarliestHold.After(e.latest())
}

// grace returns how long an era may outlive its keep. Retention measures an age to within a 32nd.
func grace(keep time.Duration) time.Duration { return minGrace + keep/16 }

// Delay returns how long the topic's keys have outlived their keep. A usual delay counts as 0.
func (t *Topic) Delay(keep time.Duration) (longest time.Duration) {
	for _, e := range t.Closed {
		usual := grace(keep)
		if e.Number < FirstNumber { // see Adopt
			usual += MaxLead
		}
		if t.hasPassed(keep+usual, e.Ended) {
			longest = max(longest, time.Duration(t.Tick-e.Ended)*time.Millisecond-keep)
		}
	}
	return longest
}

// Overdue explains why the oldest overdue era is still there. It returns "" if there is none. Its arguments are Plan's.
func (t *Topic) Overdue(keep time.Duration, limit time.Time) string {
	for _, e := range t.Closed {
		if t.waitsForHold(&e, keep, limit) {
			return "an open hold may be too old to be settled once they expire, so they wait for it, for up to 24 hours"
		}
		if !t.hasPassed(keep+grace(keep), e.Ended) {
			continue
		}
		latest := e.latest().Format(time.RFC3339)
		switch {
		case e.hasEvents(t.FirstKept):
			return fmt.Sprintf("retention hasn't removed the event at position %d", t.FirstKept)
		case !e.latest().After(limit):
		case e.Number < FirstNumber:
			return fmt.Sprintf("the first events may be dated up to %s, so keep-keys counts from then", latest)
		default:
			return fmt.Sprintf("an event is dated %s, so keep-keys counts from then", latest)
		}
	}
	return ""
}

// mayEnd reports whether an era has enough keys to end.
func (e *Era) mayEnd() bool {
	keys := e.Stored + e.Refused
	return keys >= MinKeys || invariant.TinyKeys && keys > 0
}

func (e *Era) latest() time.Time { return time.Unix(0, e.Greatest).UTC() }

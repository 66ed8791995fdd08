package client

import (
	"cmp"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	// batchTime is how long the events of a claim should take.
	batchTime = time.Second
	// claimTime is how long a claim starts events. The size of a claim is only a guess, because events can
	// become slower, or share a few lanes. This limit holds even if the guess is wrong.
	claimTime = 2 * batchTime
	// firstEvents is how many events to claim for a handler or a lane while nothing shows how long they take.
	firstEvents = 4
	// maxGrowth limits how much a claim's own events can enlarge the next claim. A few events can be quick by chance.
	maxGrowth = 4
)

// sizer decides how many events a worker of [Consumer.Run] requests: about a [batchTime] of work.
type sizer struct {
	// isFixed is set if the user has chosen the size, with [BatchSize].
	isFixed bool
	// whole is how many events to request for all handlers together. It's never below least.
	whole, least int
	// eventTime is how long recent events took on average, or 0 until one has ended.
	eventTime time.Duration
	// lastLanes is how many lanes the last claim had.
	lastLanes int
	// freed is how many events to request at least for the lanes that have become free since the last request.
	freed int
}

func newSizer(s *runSettings) sizer {
	// A single handler needs only one event. With several handlers, some are idle at the end of a claim,
	// so a claim has a few events for each, to make such waits rare.
	least := 1 + firstEvents*(s.concurrency-1)
	least = min(least, oncelog.MaxClaimEvents)
	return sizer{isFixed: s.batch > 0, whole: min(cmp.Or(s.batch, least), oncelog.MaxClaimEvents), least: least}
}

// notePace records that all handlers together took some time for a number of events.
func (s *sizer) notePace(events int, took time.Duration) {
	if s.isFixed {
		return
	}
	n := time.Duration(events) * batchTime / max(took, time.Millisecond)
	s.whole = min(max(int(n), s.least), oncelog.MaxClaimEvents)
}

// noteEvent adds an event's duration to the average.
func (s *sizer) noteEvent(took time.Duration) {
	const memory = 32 // events
	s.eventTime = cmp.Or(s.eventTime, took)
	s.eventTime += (took - s.eventTime) / memory
}

// noteEnd records the end of a claim, whose events took a total time. The next claim usually gets its lanes. If those
// are quicker than the average, as a hot key's can be, small claims would each cost them a round trip.
func (s *sizer) noteEnd(events int, worked time.Duration) {
	inBatchTime := time.Duration(events) * batchTime / max(worked, time.Millisecond)
	s.freed = max(s.freed, min(int(inBatchTime), maxGrowth*events))
}

// nextToOthers returns how many events to request while the worker has other claims, which leave some
// lanes free. A lane's events run one after the other, so with events of 200 ms, a claim for one lane
// should have 5, however many handlers there are.
func (s *sizer) nextToOthers(freeLanes int) int {
	if s.isFixed {
		return s.whole
	}
	// Other workers can have the free lanes, or the lanes can be empty. So expect little more than last time.
	lanes := max(min(freeLanes, 2*s.lastLanes), 1)
	perLane := firstEvents
	if s.eventTime > 0 {
		// Each claim costs a commit, so even slow events come in pairs.
		perLane = max(int(batchTime/max(s.eventTime, time.Millisecond)), 2)
	}
	return min(s.whole, max(lanes*perLane, s.freed))
}

package ingest

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// maxEntries is how many full entries a leader can have in flight.
	maxEntries = 8
	// maxFarEntries is how many entries of any size can be in flight if the followers are far away.
	maxFarEntries = 16
	// If the followers are far away, an entry waits until it has 1/farShare as many commands as are in
	// flight.
	farShare = 8
	// If the followers are far away, unmeasuredEntries can be in flight before the rate is known. Otherwise, each node's
	// first batch could wait for another's round trip.
	unmeasuredEntries = 3
)

// track combines commands into entries in their order of arrival, and commits them.
type track struct {
	owner *Sequencer

	// mu guards the fields down to closed. changed is signaled when run may have an entry to send, or must end.
	mu      sync.Mutex
	changed sync.Cond
	// queue contains the submissions that aren't in an entry yet, in order of arrival.
	queue []*submission
	// inFlight is the number of entries whose commit has not returned, and carried the number of
	// their commands. inFlightBytes is their size.
	inFlight, carried int
	inFlightBytes     int64
	// gathering is what the next entry waits for, and alarm signals changed when a wait ends.
	gathering gathering
	alarm     *time.Timer
	// pacing only applies to the main track, while checks arrive.
	pacing pacing
	// closed is set by close and stays set.
	closed bool

	// committers counts the entries in flight, for run.
	committers sync.WaitGroup
}

// submission is one command waiting to be committed.
type submission struct {
	command []byte
	// hasHolds is what hasHoldsOrSettlements has returned before the commit, which overwrites the command's class.
	hasHolds bool
	// result is set before done is closed, once the entry has a result.
	result raftfsm.BatchResult
	done   chan struct{}
}

func newTrack(owner *Sequencer) *track {
	t := &track{owner: owner}
	t.changed.L = &t.mu
	t.alarm = time.AfterFunc(maxGather, t.wake)
	t.alarm.Stop()
	return t
}

// wake makes run look at the queue. It takes mu, so that run can't miss it right before it waits.
func (t *track) wake() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.changed.Signal()
}

func (t *track) submit(command []byte) ([]store.Outcome, error) {
	waiting := &submission{command: command, hasHolds: hasHoldsOrSettlements(command), done: make(chan struct{})}
	entry, err := t.enqueue(waiting)
	if err != nil {
		return nil, err
	}
	if entry != nil {
		t.send(entry)
	}
	<-waiting.done
	return waiting.result.Outcomes, waiting.result.Err
}

// enqueue adds a command to the queue. If that completes an entry, enqueue returns the entry, and the caller
// must send it. The caller has to wait for it anyway, and this saves waking two other goroutines.
func (t *track) enqueue(waiting *submission) (entry []*submission, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, fmt.Errorf("%w: the node is shutting down", oncelog.ErrNotApplied)
	}
	t.queue = append(t.queue, waiting)
	n := t.ready()
	if n == len(t.queue) {
		return t.take(n), nil
	}
	if n > 0 {
		t.changed.Signal()
	}
	return nil, nil
}

// run commits entries until close has been called and all commands have a result.
func (t *track) run() {
	for {
		entry := t.nextEntry()
		if entry == nil {
			break
		}
		go t.send(entry)
	}
	t.committers.Wait()
}

func (t *track) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.changed.Broadcast()
}

// nextEntry waits until an entry can be sent, and removes its commands from the queue. It returns
// nil once the track is closed and the queue is empty.
func (t *track) nextEntry() []*submission {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		if n := t.ready(); n > 0 {
			return t.take(n)
		}
		// Even after close, each queued command needs a result, because submit waits without a timeout.
		if t.closed && len(t.queue) == 0 {
			return nil
		}
		t.changed.Wait()
	}
}

// ready returns how many commands from the start of the queue can be sent as an entry now, or 0. The caller
// must hold mu.
func (t *track) ready() int {
	if len(t.queue) == 0 {
		return 0
	}
	most, wait := raftfsm.MaxCommandBytes, t.gathering.wait(bytesOf(t.queue))
	if t.owner.paces(t) {
		most, wait = t.pacing.entryBytes(), t.pacing.wait(t.inFlight, time.Now())
	}
	if t == t.owner.main {
		r := t.owner.ApplyRate.recent(time.Now())
		if t.isLogTooLong(r) {
			return 0
		}
		most = min(most, r.joinedBytes())
	}
	n, full := t.fit(most)
	if !t.mayStart(n, full) {
		return 0
	}
	if wait > 0 {
		t.alarm.Reset(wait)
		return 0
	}
	return n
}

// isLogTooLong reports whether the next entry must wait because of the work in flight. That applies even without pacing,
// because the first check can come at any time. The caller must hold mu.
func (t *track) isLogTooLong(r rate) bool {
	// Small entries never make the rate known, so with distant followers, they could stay limited to leastBytes.
	if r == 0 && bytesOf(t.queue) < sampleBytes {
		return false
	}
	if r == 0 && t.inFlight < unmeasuredEntries && t.owner.isFar() {
		return false
	}
	return t.inFlightBytes >= r.bytesIn(lightTime, math.MaxInt32)
}

// take removes the commands of an entry from the queue. The caller must hold mu, and then send the entry.
func (t *track) take(n int) []*submission {
	entry := slices.Clone(t.queue[:n]) // Delete reuses the array
	t.queue = slices.Delete(t.queue, 0, n)
	t.pacing.begin(bytesOf(entry), t.inFlight, time.Now())
	t.inFlight++
	t.carried += n
	t.inFlightBytes += int64(bytesOf(entry))
	t.committers.Add(1)
	t.gathering = gathering{}
	t.alarm.Stop()
	return entry
}

// mayStart reports whether the next entry, with n commands, can be sent. It follows Nagle's rule
// (RFC 896): a full entry is sent immediately, and any other entry only when none is in flight.
// Until then, it can grow. So a light load waits for no timer.
//
// If the followers are far away, waiting for an entry in flight would take too long. An entry then
// only waits until it has its share of the commands in flight. Otherwise, a few tiny entries would
// use up all slots, and all later commands would wait for a whole round trip. The caller must hold
// mu.
func (t *track) mayStart(n int, full bool) bool {
	if t.inFlight == 0 || full && t.inFlight < maxEntries {
		return true
	}
	hasShare := full || n*farShare >= t.carried // a full entry can't grow, so waiting would gain nothing
	return hasShare && t.inFlight < maxFarEntries && t.owner.isFar()
}

// fit returns how many commands from the start of the queue go into the next entry, and whether the
// entry is full. A command that is too large for an entry gets its own. The caller must hold mu.
func (t *track) fit(most int) (n int, full bool) {
	size := 0
	for _, submitted := range t.queue {
		size += len(submitted.command)
		if n > 0 && size > most {
			return n, true
		}
		n++
	}
	return n, size >= most
}

// send commits an entry and passes the results to its commands.
func (t *track) send(entry []*submission) {
	defer t.committers.Done()
	commands := make([][]byte, len(entry))
	for i, submitted := range entry {
		commands[i] = submitted.command
	}
	begun := t.owner.now()
	results, err := t.apply(commands)
	t.end(entry, results, begun)
	for i, submitted := range entry {
		if err != nil {
			submitted.result.Err = err
		} else {
			submitted.result = results[i]
		}
		close(submitted.done)
	}
}

// end records that an entry is no longer in flight.
func (t *track) end(entry []*submission, results []raftfsm.BatchResult, begun moment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inFlight--
	t.carried -= len(entry)
	t.inFlightBytes -= int64(bytesOf(entry))
	now := t.owner.now()
	t.pacing.end(bytesOf(entry), t.inFlight, begun, now, t.owner.timeForFullEntry())
	// With other entries in flight, commits overlap instead of taking turns.
	if t.inFlight == 0 {
		c := lastCommit{took: now.at.Sub(begun.at), commands: len(entry) + len(t.queue), bytes: bytesOf(entry) + bytesOf(t.queue)}
		c.hasHolds = haveHolds(entry) || haveHolds(t.queue)
		for _, r := range results {
			c.events += len(r.Outcomes)
		}
		t.gathering = gatherAfter(c, now.at)
	}
	if t.ready() > 0 {
		t.changed.Signal()
	}
}

func haveHolds(submissions []*submission) bool {
	return slices.ContainsFunc(submissions, func(s *submission) bool { return s.hasHolds })
}

func bytesOf(submissions []*submission) (n int) {
	for _, submitted := range submissions {
		n += len(submitted.command)
	}
	return n
}

// apply commits commands as one entry and returns the result of each.
func (t *track) apply(commands [][]byte) ([]raftfsm.BatchResult, error) {
	entry := commands[0]
	if len(commands) > 1 { // a single command is already a valid entry, and needs no copy
		entry = raftfsm.Join(commands...)
	}
	response, err := t.owner.commit(entry)
	if err != nil {
		return nil, err
	}
	results, ok := response.([]raftfsm.BatchResult)
	// The entry is committed, so its events may be stored.
	if !ok || len(results) != len(commands) {
		return nil, fmt.Errorf("%w: the state machine answered %T to %d batches",
			oncelog.ErrOutcomeUnknown, response, len(commands))
	}
	return results, nil
}

package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// history has all requests of the clients with their responses, in the order of the responses.
type history struct {
	begin time.Time

	// mu guards ops.
	mu  sync.Mutex
	ops []operation
}

// newHistory starts an empty history.
func newHistory() *history { return &history{begin: time.Now()} }

// operation is a request and its response. A batch is recorded as one operation per event, all with
// the same times.
type operation struct {
	client int
	node   string
	// run is the number of the node's run. consistency is what the client believes it has asked
	// for.
	run         int
	consistency oncelog.Consistency
	// call and back are the times of the request and the response, since the start of the history.
	call, back time.Duration
	request    request
	key        oncelog.Key
	// payload is the number of the payload that was sent or read.
	payload  byte
	outcome  outcome
	id       uint64
	conflict bool
	// stats is the response to askStats.
	stats *oncelog.Stats
	spending
	holding
}

// request is the kind of a request.
type request string

// The kinds of requests.
const (
	askPublish request = "publish"
	askRead    request = "read"
	askStats   request = "stats"
	askTotal   request = "total"
	askHold    request = "hold"
	askRelease request = "release"
)

// outcome is the result of a request.
type outcome string

// The outcomes of requests.
const (
	outcomeStored    outcome = "stored"
	outcomeDuplicate outcome = "duplicate"
	outcomeRefused   outcome = "refused"
	// outcomeUnknown means that there was no response, or that the response was that the outcome is
	// unknown. The event may be stored at any later time, or never.
	outcomeUnknown outcome = "unknown"
	// outcomeNotApplied means that the event was not stored and never will be.
	outcomeNotApplied outcome = "not applied"
	outcomeFound      outcome = "found"
	outcomeAbsent     outcome = "absent"
	outcomeCounted    outcome = "counted"
	outcomeTotal      outcome = "total"
	// outcomeNoAnswer means that a read failed.
	outcomeNoAnswer outcome = "no answer"

	// These are the outcomes of holds and releases. A hold on the key of a refused event has outcomeRefused.
	outcomeGranted  outcome = "granted"
	outcomeNoRoom   outcome = "no room"
	outcomeTaken    outcome = "held by another"
	outcomePaid     outcome = "already stored"
	outcomeReleased outcome = "released"
)

// String describes the operation in one line.
func (o operation) String() string {
	what := fmt.Sprintf("%s %s/%s payload %d", o.request, o.key.Topic, o.key.EventID, o.payload)
	if o.stats != nil {
		what = fmt.Sprintf("%s stats: index %d, received %d, unique %d", o.consistency, o.stats.AppliedIndex, o.stats.Received, o.stats.Unique)
	}
	answer := string(o.outcome)
	if o.id != 0 {
		answer = fmt.Sprintf("%s %d", o.outcome, o.id)
	}
	if o.conflict {
		answer += ", conflict"
	}
	return fmt.Sprintf("%10.6f-%10.6f client %d at %s, run %d: %s: %s%s%s",
		o.call.Seconds(), o.back.Seconds(), o.client, o.node, o.run, what, answer, o.spending, o.holding)
}

// now returns the time since the start of the history.
func (h *history) now() time.Duration { return time.Since(h.begin) }

// add records operations.
func (h *history) add(ops ...operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, ops...)
}

// all returns all operations so far. The caller must not change them.
func (h *history) all() []operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ops[:len(h.ops):len(h.ops)]
}

// count returns the number of operations with one of the given outcomes.
func (h *history) count(what ...outcome) (count int) {
	for _, o := range h.all() {
		for _, w := range what {
			if o.outcome == w {
				count++
			}
		}
	}
	return count
}

// Package history records the requests of clients with their responses, and checks that a single log that
// stores each event once could have given those responses. A request with an unknown outcome may take
// effect at any later time, or never.
//
// The package sends no requests. The clients in package nemesis do.
package history

import (
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// Recorder has all requests of the clients with their responses, in the order of the responses.
type Recorder struct {
	clock func() time.Time
	begin time.Time

	// mu guards ops.
	mu  sync.Mutex
	ops []Operation
}

// NewRecorder starts an empty history. Holds must expire by the same clock.
func NewRecorder(clock func() time.Time) *Recorder { return &Recorder{clock: clock, begin: clock()} }

// Operation is a request and its response. A batch is recorded as one operation per event, all with
// the same times.
type Operation struct {
	Client int
	Node   string
	// Run is the number of the node's run. Consistency is what the client believes it has asked
	// for.
	Run         int
	Consistency oncelog.Consistency
	// Call and Back are the times of the request and the response, since the start of the history.
	Call, Back time.Duration
	Request    Request
	Key        oncelog.Key
	// Payload is the number of the payload that was sent or read.
	Payload  byte
	Outcome  Outcome
	ID       uint64
	Conflict bool
	// Stats is the response to AskStats.
	Stats *oncelog.Stats
	Spending
	Holding
}

// Request is the kind of a request.
type Request string

// The kinds of requests.
const (
	AskPublish Request = "publish"
	AskRead    Request = "read"
	AskStats   Request = "stats"
	AskTotal   Request = "total"
	AskHold    Request = "hold"
	AskRelease Request = "release"
)

// Outcome is the result of a request.
type Outcome string

// The outcomes of requests.
const (
	Stored    Outcome = "stored"
	Duplicate Outcome = "duplicate"
	Refused   Outcome = "refused"
	// Unknown means that there was no response, or that the response was that the outcome is
	// unknown. The event may be stored at any later time, or never.
	Unknown Outcome = "unknown"
	// NotApplied means that the event was not stored and never will be.
	NotApplied Outcome = "not applied"
	Found      Outcome = "found"
	Absent     Outcome = "absent"
	Counted    Outcome = "counted"
	Totaled    Outcome = "total"
	// NoAnswer means that a read failed.
	NoAnswer Outcome = "no answer"

	// These are the outcomes of holds and releases. A hold on the key of a refused event has Refused.
	Granted  Outcome = "granted"
	NoRoom   Outcome = "no room"
	Taken    Outcome = "held by another"
	Paid     Outcome = "already stored"
	Released Outcome = "released"
)

// String describes the operation in one line.
func (o Operation) String() string {
	what := fmt.Sprintf("%s %s/%s payload %d", o.Request, o.Key.Topic, o.Key.EventID, o.Payload)
	if o.Stats != nil {
		what = fmt.Sprintf("%s stats: index %d, received %d, unique %d", o.Consistency, o.Stats.AppliedIndex, o.Stats.Received, o.Stats.Unique)
	}
	answer := string(o.Outcome)
	if o.ID != 0 {
		answer = fmt.Sprintf("%s %d", o.Outcome, o.ID)
	}
	if o.Conflict {
		answer += ", conflict"
	}
	return fmt.Sprintf("%10.6f-%10.6f client %d at %s, run %d: %s: %s%s%s",
		o.Call.Seconds(), o.Back.Seconds(), o.Client, o.Node, o.Run, what, answer, o.Spending, o.Holding)
}

// Now returns the time since the start of the history.
func (h *Recorder) Now() time.Duration { return h.clock().Sub(h.begin) }

// Add records operations.
func (h *Recorder) Add(ops ...Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, ops...)
}

// All returns all operations so far. The caller must not change them.
func (h *Recorder) All() []Operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ops[:len(h.ops):len(h.ops)]
}

// Count returns the number of operations with one of the given outcomes.
func (h *Recorder) Count(what ...Outcome) (count int) {
	for _, o := range h.All() {
		for _, w := range what {
			if o.Outcome == w {
				count++
			}
		}
	}
	return count
}

// Check runs all checks on a history.
func Check(ops []Operation) *Violation {
	for _, check := range []func([]Operation) *Violation{checkCounts, checkOrder, checkKeys, checkLimits, checkHolds} {
		if broken := check(ops); broken != nil {
			return broken
		}
	}
	return nil
}

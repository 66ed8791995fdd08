package wire

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// memberSuffix is reserved for [MemberOf]. It's long so that no other name has it by accident.
const memberSuffix = "/oncelog-claim-"

// MemberOf returns the name for the nth of the claims that a worker has at the same time, because a
// name can only have one claim. The first claim uses the worker's own name.
func MemberOf(worker string, n int) string {
	if n <= 1 {
		return worker
	}
	return worker + memberSuffix + strconv.Itoa(n)
}

// WorkerOf returns the worker that [MemberOf] has derived a name from. It returns other names unchanged.
func WorkerOf(member string) string {
	rest := strings.TrimRight(member, "0123456789")
	if worker, isDerived := strings.CutSuffix(rest, memberSuffix); isDerived && rest != member {
		return worker
	}
	return member
}

// ClaimRequest asks for events for one worker.
type ClaimRequest struct {
	// Member identifies the worker. A claim ends the previous one with this name: see [MemberOf].
	Member string `json:"member"`
	// Limit is the maximum number of events. The default is [oncelog.DefaultClaimEvents].
	Limit int `json:"limit,omitzero"`
	// Wait is how long to wait if there are no events yet.
	Wait time.Duration `json:"wait,omitzero"`
	// Ack, if set, is applied first. If that fails, nothing is claimed.
	Ack *Ack `json:"ack,omitzero"`
	// Dead asks for dead letters instead of new events, starting after the position After. A dead
	// letter is removed when it's done, and kept when it fails again.
	Dead  bool   `json:"dead,omitzero"`
	After uint64 `json:"after,omitzero"`
}

// WholeSeconds rounds a [ClaimRequest.Wait] up, because the API takes no fractions.
func WholeSeconds(wait time.Duration) time.Duration {
	return (wait + time.Second - 1).Truncate(time.Second)
}

// Claimed contains the events that a worker has claimed. No other worker gets them until the lease
// ends.
type Claimed struct {
	// Claim is the number of the claim, or 0 if there are no events.
	Claim uint64
	Lease time.Duration
	// Through is the position of the last event.
	Through uint64
	Events  []oncelog.Delivery
	// Alone is true if the worker must not process the claim's only event next to other claims,
	// because a crash would use up one of the event's limited attempts. If Claim is 0, such an event
	// is waiting for the worker's other claims to end. Alone is nil for a claim of several events.
	Alone *bool
	// Blocked and Selection are described at [oncelog.Consumer].
	Blocked   string
	Selection string
	// Log and Last are described at [oncelog.Delivery].
	Log  string
	Last uint64
}

// Ack reports a worker's progress with its claim, and renews the lease.
type Ack struct {
	Claim uint64 `json:"claim"`
	// Through means that all events up to this position are done. Events lists single events that
	// are done. An event that is done also settles all events before it in its lane.
	Through uint64   `json:"through,omitzero"`
	Events  []uint64 `json:"events,omitempty"`
	// Failed lists events that aren't done, even if Through or Events includes them. Each must be
	// the first unsettled event of its lane.
	Failed []Failure `json:"failed,omitempty"`
	// Postponed lists events that are delivered again at a date. For their lanes, they are done. A worker must repeat them in
	// each ack of the claim, or an ack that follows a lost one would make them done for the consumer too.
	Postponed []Postponement `json:"postponed,omitempty"`
	// Release gives back the remaining events. That doesn't count as an attempt.
	Release bool `json:"release,omitzero"`
	// Keep, unless it's empty, gives back all lanes except these. That changes the claim's number,
	// see [Acked]. Keep requires the claim's Member, so that a retry can find the new number. Neither
	// field is allowed in a [ClaimRequest].
	Keep   []int  `json:"keep,omitempty"`
	Member string `json:"member,omitzero"`
}

// Postponement describes an event that a worker wants again at a date.
type Postponement struct {
	ID    uint64    `json:"id"`
	Until time.Time `json:"until"`
}

// Failure describes an event that has failed.
type Failure struct {
	ID     uint64 `json:"id"`
	Reason string `json:"reason,omitzero"`
	// Retry and GiveUp are described at [oncelog.AttemptError].
	Retry  *time.Duration `json:"retry_seconds,omitzero"`
	GiveUp bool           `json:"give_up,omitzero"`
}

// Acked is the response to an [Ack].
type Acked struct {
	// Claim is the number for the next ack. It only changes if [Ack.Keep] has given lanes back.
	Claim uint64 `json:"claim"`
	// Left is how many events of the claim aren't settled yet. If it's 0, the claim has ended.
	Left  int           `json:"left"`
	Lease time.Duration `json:"lease_seconds"`
}

// Validate returns a [*oncelog.ValidationError] that lists the errors of all fields, or nil.
func (r *ClaimRequest) Validate() error {
	f := errorList{what: "claim"}
	f.check(r.Member != "" && len(r.Member) <= oncelog.MaxMemberBytes, "/member", "must have 1 to %d bytes", oncelog.MaxMemberBytes)
	f.check(r.Limit >= 0 && r.Limit <= oncelog.MaxClaimEvents, "/limit", "must be 1 to %d", oncelog.MaxClaimEvents)
	f.check(r.Wait >= 0 && r.Wait <= oncelog.MaxClaimWait, "/wait", "must be 0 to %d", int(oncelog.MaxClaimWait.Seconds()))
	if r.Ack != nil {
		r.Ack.check(&f, "/ack")
		f.check(len(r.Ack.Keep) == 0, "/ack/keep", "must be left out, because a new claim ends the previous one")
		f.check(r.Ack.Member == "", "/ack/member", "must be left out")
	}
	return f.err()
}

// Validate returns a [*oncelog.ValidationError] that lists the errors of all fields, or nil.
func (a *Ack) Validate() error {
	f := errorList{what: "acknowledgment"}
	a.check(&f, "")
	f.check(len(a.Keep) <= oncelog.MaxLanes, "/keep", "must have at most %d lanes", oncelog.MaxLanes)
	for i, lane := range a.Keep[:min(len(a.Keep), oncelog.MaxLanes)] {
		f.check(lane >= 0, fmt.Sprintf("/keep/%d", i), "must be the number of a lane")
	}
	f.check(len(a.Keep) == 0 || !a.Release, "/keep", "can't be combined with release")
	f.check(len(a.Keep) == 0 || a.Member != "", "/member", "is required with keep")
	f.check(len(a.Member) <= oncelog.MaxMemberBytes, "/member", "must have 1 to %d bytes", oncelog.MaxMemberBytes)
	return f.err()
}

// check adds the faults of the Ack at a JSON pointer.
func (a *Ack) check(f *errorList, at string) {
	f.check(a.Claim != 0, at+"/claim", "must be the number of a claim")
	f.check(len(a.Events) <= oncelog.MaxClaimEvents, at+"/events", "must have at most %d ids", oncelog.MaxClaimEvents)
	f.check(len(a.Failed) <= oncelog.MaxClaimEvents, at+"/failed", "must have at most %d events", oncelog.MaxClaimEvents)
	f.check(len(a.Postponed) <= oncelog.MaxClaimEvents, at+"/postponed", "must have at most %d events", oncelog.MaxClaimEvents)
	for i, p := range a.Postponed[:min(len(a.Postponed), oncelog.MaxClaimEvents)] {
		if p.ID == 0 || p.Until.IsZero() {
			f.check(false, fmt.Sprintf("%s/postponed/%d", at, i), "must have id and until")
		}
	}
	for i, failed := range a.Failed[:min(len(a.Failed), oncelog.MaxClaimEvents)] {
		pointer := fmt.Sprintf("%s/failed/%d", at, i)
		f.check(failed.ID != 0, pointer+"/id", "must be the id of an event")
		f.check(len(failed.Reason) <= oncelog.MaxReasonBytes, pointer+"/reason", "must have at most %d bytes", oncelog.MaxReasonBytes)
		retry := failed.Retry
		f.check(retry == nil || *retry >= 0 && *retry <= oncelog.MaxRetryPause && *retry%time.Second == 0,
			pointer+"/retry_seconds", "must be 0 to %d", int(oncelog.MaxRetryPause.Seconds()))
	}
}

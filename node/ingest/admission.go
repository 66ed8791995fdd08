package ingest

import (
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// waitShare decides when a request is rejected: if it would have to wait for the events ahead
	// of it for more than 1/waitShare of its time. The rest of the time is a reserve in case the
	// throughput drops or the leader changes.
	waitShare = 4
	// lightLoadBytes is how many bytes can be ahead of a request before the estimated wait matters, so a
	// wrong estimate never rejects light loads. It is twice the maximum in flight, so the next
	// batches are ready when the previous ones are done.
	lightLoadBytes = 2 * maxInFlightBytes
	// busyBytes is enough to keep the leader busy. The throughput is only measured while at least this
	// much is pending.
	busyBytes = maxInFlightBytes
	// decayTime is the time after which a measurement's weight has dropped to 1/e.
	decayTime = 4 * time.Second
	// maxGap limits how much a single wait for a response adds to the measured time, because a lost
	// leader isn't a slow leader.
	maxGap = time.Second
	// initialThroughput, in bytes per second, is the assumed throughput at the start. It has the weight of a
	// measurement that took initialWeight. It is low enough that even a disk with a quarter of
	// this throughput can store a first burst in time.
	initialThroughput = 4 << 20
	initialWeight     = 250 * time.Millisecond
	// minRetryAfter and maxRetryAfter bound the delay after which rejected clients are told to
	// retry.
	minRetryAfter = time.Second
	maxRetryAfter = 10 * time.Second
)

// admission rejects events that would probably wait too long. A limit in bytes isn't enough,
// because one disk may need a minute for what another stores in a second. Also, clients retry
// requests that time out while waiting, so a queue that is too long reduces throughput. By Little's
// law, the wait is the size of the events ahead divided by the throughput.
//
// The throughput is measured only while enough events are pending. At other times, the clients determine
// the throughput, which doesn't show what the leader could do. (BBR ignores the samples of idle senders
// for the same reason: Cardwell et al. 2016.)
//
// The Proposer's mu guards admission.
type admission struct {
	// bytes is the size of the events stored in the measured seconds. Each measurement adds to both
	// values and reduces the weight of older measurements.
	bytes, seconds float64
	// answeredAt is the time of the latest response. busy means that at least busyBytes were
	// pending at that time, so the time until the next response can be measured.
	answeredAt time.Time
	busy       bool
	// deferredBytes is the estimated size of the rejected events that clients have yet to resend.
	// Events whose turn would come after maxRetryAfter don't count. rejectedAt is the time of the
	// latest rejection. The next rejection first subtracts what could have been stored since then.
	deferredBytes float64
	rejectedAt    time.Time
}

func newAdmission() admission {
	return admission{bytes: initialThroughput * initialWeight.Seconds(), seconds: initialWeight.Seconds()}
}

// answered records that a batch of size bytes is done while pending bytes remain.
func (a *admission) answered(now time.Time, size, pending int64) {
	if a.busy {
		took := min(now.Sub(a.answeredAt), maxGap).Seconds()
		// Weights decay with time, not per batch, so the estimate adapts equally fast for any size of
		// batch.
		keep := math.Exp(-took / decayTime.Seconds())
		a.bytes = a.bytes*keep + float64(size)
		a.seconds = a.seconds*keep + took
	}
	a.answeredAt = now
	a.busy = pending >= busyBytes
}

// timeFor returns the estimated time to store size bytes.
func (a *admission) timeFor(size int64) time.Duration {
	return time.Duration(float64(size) * a.seconds / a.bytes * float64(time.Second))
}

// reject returns an [oncelog.QueueFullError] that tells the client when to retry. The delay is the
// time to store the events ahead, and the events that were rejected earlier. So clients return one
// after the other: if all returned together, most would be rejected again. They return a bit early,
// by up to half of the permitted wait, so that the queue doesn't run empty.
func (a *admission) reject(now time.Time, ahead, size int64, left time.Duration) error {
	wait := a.timeFor(ahead)
	storableSince := now.Sub(a.rejectedAt).Seconds() * a.bytes / a.seconds
	a.deferredBytes = max(a.deferredBytes-storableSince, 0)
	a.rejectedAt = now
	permittedWait := max(left, 0) / waitShare
	headStart := min(wait, permittedWait) / 2
	after := wait + a.timeFor(int64(a.deferredBytes)) - headStart
	// A client whose delay is capped returns before its turn. Counting its events at each rejection would
	// make the estimate grow without limit.
	if after < maxRetryAfter {
		a.deferredBytes += float64(size)
	}
	return fmt.Errorf("%w: %d bytes wait already, about %s of work",
		&oncelog.QueueFullError{RetryAfter: min(max(after, minRetryAfter), maxRetryAfter)},
		ahead, wait.Round(time.Millisecond))
}

// maxFaults is the maximum number of events that one error lists.
const maxFaults = 100

// TopicLimit bounds the number of topics, because every node keeps all topics in memory. It counts
// the topics that this node has applied, so concurrent requests may exceed the limit by a few
// topics.
type TopicLimit struct {
	Max    int
	Store  *store.Store
	Logger *slog.Logger
	warned atomic.Bool
}

// Check returns an [oncelog.ValidationError] if events would create more topics than the limit. It
// always accepts events of existing topics.
func (l *TopicLimit) Check(events []oncelog.Event) error {
	known := l.Store.Topics()
	if nearlyFull := known >= l.Max-l.Max/5; nearlyFull && !l.warned.Swap(true) {
		l.Logger.Warn("there will soon be as many topics as are allowed: put what differs into event_id or payload",
			"topics", known, "max_topics", l.Max)
	}
	// Even a new topic for each event would fit, so there is no need to look any of them up.
	if known+len(events) <= l.Max {
		return nil
	}
	var faults []oncelog.FieldError
	// numbers contains the number that each new topic would have, counting the existing topics
	// first. An existing topic has 0.
	numbers := make(map[string]int)
	for i := range events {
		topic := events[i].Topic
		number, seen := numbers[topic]
		if !seen && !l.Store.HasTopic(topic) {
			known++
			number = known
		}
		numbers[topic] = number
		if number > l.Max && len(faults) < maxFaults {
			faults = append(faults, oncelog.FieldError{Pointer: fmt.Sprintf("/%d/topic", i), Detail: fmt.Sprintf(
				"would be topic %d; %d are allowed (--max-topics): put what differs into event_id or payload", number, l.Max)})
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return &oncelog.ValidationError{Fields: faults}
}

package ingest

import (
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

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

package loadgen

import (
	"maps"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

// tally counts the events and requests of a run.
type tally struct {
	// mu guards the fields below.
	mu sync.Mutex
	// counts has the counts so far. Its Resent and ResentEvents don't include the publisher's own
	// retries.
	counts  Report
	latency *latencies
}

// count calls add, which changes the counts.
func (t *tally) count(add func(*Report)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	add(&t.counts)
}

// addReceipts counts the receipts of a request.
func (t *tally) addReceipts(receipts []oncelog.Receipt, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range receipts {
		if r.Status == oncelog.Stored {
			t.counts.Stored++
			continue
		}
		t.counts.Duplicates++
		if r.Conflict {
			t.counts.Conflicts++
		}
	}
	t.latency.record(took)
}

// report returns a report with the counts so far.
func (t *tally) report(elapsed time.Duration) Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.counts
	r.Errors = maps.Clone(r.Errors)
	r.Latency = t.latency.summary()
	r.ElapsedSeconds = elapsed.Seconds()
	if elapsed > 0 {
		r.EventsPerSecond = float64(r.Stored+r.Duplicates) / elapsed.Seconds()
	}
	return r
}

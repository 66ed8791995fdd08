package recent

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/loglimit"
)

const (
	// maxRejections limits the status, which nodes exchange every second, and the series of the metrics.
	maxRejections = 10
	// maxLines is how many lines about rejections a node logs in a minute.
	maxLines = 20
)

// Rejections lists whose events a node has rejected, and why. It's safe for concurrent use.
type Rejections struct {
	Logger *slog.Logger

	// Anyone who can reach the API can fill strangers, so that list only gets the room that known leaves.
	known, strangers List[rejectionKey, oncelog.Rejection]
	strangerLines    loglimit.Limiter

	// mu guards logged, which has the times of the last lines, oldest first.
	mu     sync.Mutex
	logged [maxLines]time.Time
}

type rejectionKey struct{ by, topic, reason string }

// Add counts a rejection, and sets its Count and At. isStranger means that the sender lacks a known token or signature.
func (r *Rejections) Add(next oncelog.Rejection, isStranger bool) {
	// A decoded topic shares its memory with payloads.
	next.Topic = strings.Clone(next.Topic)
	list := &r.known
	if isStranger {
		list = &r.strangers
	}
	isDue := list.Add(rejectionKey{next.By, next.Topic, next.Reason}, maxRejections, func(entry *oncelog.Rejection) {
		next.Count = entry.Count + 1
		next.At = time.Now().UTC()
		*entry = next
	})
	if isDue && r.mayLog(isStranger) {
		r.Logger.Warn("events were rejected", "by", next.By, "from", next.From, "topic", next.Topic, "reason", next.Reason)
	}
}

// mayLog takes one of the minute's lines. All strangers together only get one of them.
func (r *Rejections) mayLog(isStranger bool) bool {
	if isStranger {
		if _, ok := r.strangerLines.Allow(time.Minute); !ok {
			return false
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.logged[0]) < time.Minute {
		return false
	}
	copy(r.logged[:], r.logged[1:])
	r.logged[maxLines-1] = time.Now()
	return true
}

// Values returns the entries, the latest first.
func (r *Rejections) Values() []oncelog.Rejection {
	all := r.known.Values()
	for _, e := range r.strangers.Values() {
		// A token may be named "anybody", and Prometheus rejects a scrape that repeats a series.
		i := slices.IndexFunc(all, func(k oncelog.Rejection) bool { return k.By == e.By && k.Topic == e.Topic && k.Reason == e.Reason })
		if i < 0 && len(all) < maxRejections {
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b oncelog.Rejection) int { return b.At.Compare(a.At) })
	return all
}

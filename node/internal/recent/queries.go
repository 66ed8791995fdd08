package recent

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/loglimit"
)

const (
	// slowTime is how long a query takes before it's slow.
	slowTime = 2 * time.Second
	// maxQueries limits the slow queries in the status.
	maxQueries = 5
	// queryLineInterval is the shortest time between two lines about slow queries.
	queryLineInterval = 10 * time.Second
)

// Queries times a node's queries, and lists the slow ones. It's safe for concurrent use.
type Queries struct {
	Logger *slog.Logger

	ended List[*oncelog.SlowQuery, oncelog.SlowQuery]
	lines loglimit.Limiter

	// mu guards running, which has the queries that are slow and haven't ended. The API's connections limit them.
	mu      sync.Mutex
	running []*oncelog.SlowQuery
}

// Begin starts to time a query. The caller must call end once, which reports whether the query was slow.
func (qs *Queries) Begin(by, from, path string) (end func() (wasSlow bool)) {
	q := &oncelog.SlowQuery{By: by, From: from, Path: path, Running: true, At: time.Now()}
	// With a timer, fast queries don't compete for the lock. It closes listed, for which end waits.
	listed := make(chan struct{})
	timer := time.AfterFunc(slowTime, func() {
		defer close(listed)
		qs.mu.Lock()
		defer qs.mu.Unlock()
		qs.running = append(qs.running, q)
	})
	return func() bool {
		if timer.Stop() {
			return false
		}
		<-listed
		qs.end(q)
		return true
	}
}

func (qs *Queries) end(q *oncelog.SlowQuery) {
	ended := measured(q)
	ended.Running = false
	qs.mu.Lock()
	qs.running = slices.DeleteFunc(qs.running, func(other *oncelog.SlowQuery) bool { return other == q })
	qs.ended.Add(q, maxQueries, func(entry *oncelog.SlowQuery) { *entry = ended })
	qs.mu.Unlock()
	if _, ok := qs.lines.Allow(queryLineInterval); ok {
		qs.Logger.Warn("a query was slow", "by", q.By, "from", q.From, "path", q.Path, "seconds", ended.Seconds)
	}
}

// measured returns a copy of a query with the time that it has taken so far.
func measured(q *oncelog.SlowQuery) oncelog.SlowQuery {
	now := *q
	const tenth = 100 * time.Millisecond
	now.Seconds = float64(time.Since(q.At)/tenth) / 10
	now.At = q.At.UTC()
	return now
}

// Values returns the running queries, starting with the oldest, and then the queries that ended last.
func (qs *Queries) Values() (all []oncelog.SlowQuery) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	slices.SortStableFunc(qs.running, func(a, b *oncelog.SlowQuery) int { return a.At.Compare(b.At) })
	for _, q := range qs.running[:min(len(qs.running), maxQueries)] {
		all = append(all, measured(q))
	}
	all = append(all, qs.ended.Values()...)
	return all[:min(len(all), maxQueries)]
}

package metrics

import (
	"errors"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Metrics contains the metrics of one node.
type Metrics struct {
	*prometheus.Registry
	// Publish records the outcomes of published events.
	Publish Publish
	// Stalls measures how long the store waits for its disk.
	Stalls Stalls

	logWrites, writeGaps prometheus.Histogram
	leaderChanges        prometheus.Counter

	// mu guards own, which has the metrics of oncelog itself, or is nil. A plain slice would keep
	// programs from comparing Metrics.
	mu  sync.RWMutex
	own *[]prometheus.Collector
}

// New returns the metrics that a node records itself, and those of Go and the process. Use OnScrape
// to add metrics that are read from the node's state.
func New() *Metrics {
	m := &Metrics{
		Registry: prometheus.NewRegistry(),
		Publish:  newPublish(),
		logWrites: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "oncelog_raft_log_write_duration_seconds",
			Help:    "Time until entries are on disk in the Raft log.",
			Buckets: []float64{.001, .01, .1, 1, 10},
		}),
		writeGaps: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "oncelog_raft_write_gap_seconds",
			Help:    "Time without confirmed events while events were waiting, around a change of leader.",
			Buckets: []float64{.025, .1, .6, 2, 10},
		}),
		leaderChanges: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "oncelog_raft_leader_changes_total",
			Help: "Changes of leader that this node has seen.",
		}),
	}
	m.Add(
		m.Publish.events, m.Publish.duration, m.logWrites, m.writeGaps, m.leaderChanges,
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "oncelog_store_write_stall_seconds_total",
			Help: "Time that writes spent waiting for the store's disk.",
		}, func() float64 { return m.Stalls.Total().Seconds() }),
	)
	m.MustRegister(
		m.Collector(), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return m
}

// Add adds metrics of oncelog itself.
func (m *Metrics) Add(own ...prometheus.Collector) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.own != nil {
		own = slices.Concat(*m.own, own)
	}
	m.own = new(slices.Clone(own))
}

// Collector returns the metrics of oncelog itself, without those of Go and the process.
func (m *Metrics) Collector() prometheus.Collector {
	return scraped(func(to Scrape) {
		m.mu.RLock()
		own := m.own
		m.mu.RUnlock()
		if own == nil {
			return
		}
		for _, c := range *own {
			c.Collect(to)
		}
	})
}

// Clear removes the metrics of oncelog itself, because their node is closed.
func (m *Metrics) Clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.own = nil
}

// LogWritten records the duration of a write to the Raft log.
func (m *Metrics) LogWritten(took time.Duration) { m.logWrites.Observe(took.Seconds()) }

// LeaderChanged records a change of leader, and how long events waited for the new leader, or 0 if
// none were waiting.
func (m *Metrics) LeaderChanged(gap time.Duration) {
	m.leaderChanges.Inc()
	if gap > 0 {
		m.writeGaps.Observe(gap.Seconds())
	}
}

// Handler returns the HTTP handler for Prometheus. If some metrics can't be read, it still sends
// the others.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
}

// Publish records the outcomes of published events, and how long their publishers waited.
type Publish struct {
	events   *prometheus.CounterVec
	duration prometheus.Histogram
	// Each event is counted in exactly one of these counters.
	stored, duplicate, conflict, invalid, overLimit, refused, notApplied, unknown prometheus.Counter
}

func newPublish() Publish {
	events := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "oncelog_publish_events_total",
		Help: "Events published through this node, by outcome. A conflict is a duplicate with another payload.",
	}, []string{"outcome"})
	return Publish{
		events: events,
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "oncelog_publish_duration_seconds",
			Help:    "Time from receiving the events of a request until their receipts are ready.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, 1, 10},
		}),
		stored:     events.WithLabelValues("stored"),
		duplicate:  events.WithLabelValues("duplicate"),
		conflict:   events.WithLabelValues("conflict"),
		invalid:    events.WithLabelValues("invalid"),
		overLimit:  events.WithLabelValues("over_limit"),
		refused:    events.WithLabelValues("refused"),
		notApplied: events.WithLabelValues("not_applied"),
		unknown:    events.WithLabelValues("unknown"),
	}
}

// Took records how long a publisher waited for the receipts of a request.
func (p *Publish) Took(wait time.Duration) { p.duration.Observe(wait.Seconds()) }

// Invalid records an event that was rejected while the rest of its request was stored.
func (p *Publish) Invalid() { p.invalid.Inc() }

// Applied records the outcomes of applied events.
func (p *Publish) Applied(outcomes []store.Outcome) {
	var duplicates, conflicts, overLimit, tooOld int
	for _, o := range outcomes {
		switch {
		case o.IsTooOld():
			tooOld++
		case o.IsRefused():
			overLimit++
		case o.Conflict:
			conflicts++
		case o.Duplicate:
			duplicates++
		}
	}
	p.stored.Add(float64(len(outcomes) - duplicates - conflicts - overLimit - tooOld))
	p.invalid.Add(float64(tooOld))
	p.overLimit.Add(float64(overLimit))
	p.duplicate.Add(float64(duplicates))
	p.conflict.Add(float64(conflicts))
}

// Failed records events that weren't acknowledged, by the type of their error.
func (p *Publish) Failed(events int, err error) {
	outcome := p.unknown
	switch {
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
	case errors.Is(err, oncelog.ErrQueueFull), errors.Is(err, oncelog.ErrDiskFull):
		outcome = p.refused
	case errors.Is(err, oncelog.ErrNotApplied):
		outcome = p.notApplied
	}
	outcome.Add(float64(events))
}

// Stalls measures the total time that the store's writes wait for its disk.
type Stalls struct {
	mu    sync.Mutex
	ended time.Duration
	// since is the start of the current stall, or zero if there is none.
	since time.Time
}

// Record records the start or the end of a stall.
func (s *Stalls) Record(begins bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.since.IsZero() {
		s.ended += time.Since(s.since)
	}
	s.since = time.Time{}
	if begins {
		s.since = time.Now()
	}
}

// Total returns the duration of all stalls, including the current one.
func (s *Stalls) Total() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since.IsZero() {
		return s.ended
	}
	return s.ended + time.Since(s.since)
}

// Scrape receives the metrics that are read from a node's state when Prometheus requests them.
type Scrape chan<- prometheus.Metric

// OnScrape registers a function that sends metrics during each scrape.
func (m *Metrics) OnScrape(read func(Scrape)) { m.Add(scraped(read)) }

// Gauge sends a gauge. labels alternates between label names and values.
func (s Scrape) Gauge(name, help string, value float64, labels ...string) {
	s.send(prometheus.GaugeValue, name, help, value, labels)
}

// Counter sends a counter.
func (s Scrape) Counter(name, help string, value uint64) {
	s.send(prometheus.CounterValue, name, help, float64(value), nil)
}

// CounterWith sends a counter with labels, which alternate between names and values.
func (s Scrape) CounterWith(name, help string, value uint64, labels ...string) {
	s.send(prometheus.CounterValue, name, help, float64(value), labels)
}

// Truth sends a gauge that is 1 if is is true, and 0 otherwise.
func (s Scrape) Truth(name, help string, is bool, labels ...string) {
	value := 0.0
	if is {
		value = 1
	}
	s.Gauge(name, help, value, labels...)
}

// End sends a gauge with a time in seconds since 1970, or infinity for the zero time, so that
// alerts can compare it with the current time.
func (s Scrape) End(name, help string, at time.Time, labels ...string) {
	value := math.Inf(1)
	if !at.IsZero() {
		value = float64(at.Unix())
	}
	s.Gauge(name, help, value, labels...)
}

// Happened sends a gauge with a time in seconds since 1970, or nothing for the zero time.
func (s Scrape) Happened(name, help string, at time.Time) {
	if !at.IsZero() {
		s.Gauge(name, help, float64(at.UnixMicro())/1e6)
	}
}

func (s Scrape) send(kind prometheus.ValueType, name, help string, value float64, labels []string) {
	var names, values []string
	for i := 0; i < len(labels); i += 2 {
		names = append(names, labels[i])
		values = append(values, labels[i+1])
	}
	s <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, names, nil), kind, value, values...)
}

// scraped is a [prometheus.Collector] that doesn't describe its metrics in advance.
type scraped func(Scrape)

// Describe implements [prometheus.Collector].
func (scraped) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (read scraped) Collect(to chan<- prometheus.Metric) { read(to) }

// OrNaN returns number, or NaN if err isn't nil.
func OrNaN(number uint64, err error) float64 {
	if err != nil {
		return math.NaN()
	}
	return float64(number)
}

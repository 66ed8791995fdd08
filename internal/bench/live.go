package bench

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/loadgen"
)

const (
	// liveReaders is the number of live streams in the case "live", and liveTopics is the number of
	// topics that they share. liveRate is in events per second.
	liveReaders = 1000
	liveTopics  = 100
	liveRate    = 5000
)

// live publishes half of the events without readers, and the other half while live readers are
// connected to one node. It measures how long after its acknowledgment an event reaches a reader,
// and how much more memory the node uses with readers.
func live(ctx context.Context, t *trial) (measured, error) {
	cfg := loadgen.DefaultConfig()
	cfg.Rate = liveRate
	cfg.Batch = 10
	cfg.Workload = t.workload(1)
	cfg.Workload.Events = t.events / 2
	cfg.Workload.Duplicates = 0
	cfg.Workload.Topics = nil
	for i := range liveTopics {
		cfg.Workload.Topics = append(cfg.Workload.Topics, fmt.Sprint("live", i))
	}
	n := t.follower()
	memory := watchMemory(n.PID())
	alone, err := publish(ctx, cfg, t.client)
	without := memory()
	if err != nil {
		return alone, err
	}

	cfg.Workload.Start = cfg.Workload.Start.Add(time.Duration(cfg.Workload.Events) * time.Millisecond)
	a := &liveAudience{acked: make(map[uint64]time.Time)}
	cfg.History = a.record
	reading, hangUp := context.WithCancel(ctx)
	defer a.reading.Wait()
	defer hangUp()
	if err := a.join(reading, n, cfg.Workload.Topics); err != nil {
		return measured{}, err
	}
	memory = watchMemory(n.PID())
	m, err := publish(ctx, cfg, t.client)
	with := memory()
	if err != nil {
		return m, err
	}
	if err := a.wait(ctx, int(m.Count)*liveReaders/liveTopics); err != nil {
		return m, err
	}
	m.Count = int64(len(a.arrivals))
	m.Latency = a.latency()
	m.published.Events += alone.published.Events
	m.Resent += alone.Resent
	m.resentEvents += alone.resentEvents
	m.ReadersBytes = int64(with) - int64(without)
	return m, nil
}

// watchMemory watches a process's memory, excluding mapped files. It returns a function that stops
// watching and returns the median, or 0 on systems that don't report memory.
func watchMemory(pid int) func() uint64 {
	end, seen := make(chan struct{}), make(chan []uint64)
	go func() {
		samples := []uint64{0}
		for {
			select {
			case <-time.After(50 * time.Millisecond):
				if u, err := useOf(pid); err == nil {
					samples = append(samples, u.anon)
				}
			case <-end:
				seen <- samples
				return
			}
		}
	}()
	return func() uint64 {
		close(end)
		samples := <-seen
		slices.Sort(samples)
		return samples[len(samples)/2]
	}
}

// liveAudience is a set of live streams. It records when events were acknowledged, and when they
// reached a reader.
type liveAudience struct {
	reading sync.WaitGroup

	// mu guards the fields below.
	mu       sync.Mutex
	acked    map[uint64]time.Time
	arrivals []arrival
}

type arrival struct {
	id uint64
	at time.Time
}

// record is a [loadgen.Config.History].
func (a *liveAudience) record(op loadgen.Operation) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.acked[op.ID] = time.Now()
}

// join opens the streams at a node, for new events only. It returns when all streams are live.
// They end with ctx.
func (a *liveAudience) join(ctx context.Context, n *cluster.Node, topics []string) error {
	stats, err := n.Client().Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return err
	}
	joined := make(chan error, 2*liveReaders)
	for i := range liveReaders {
		url := fmt.Sprintf("%s/events?after=%d&topic=%s", n.URL(), stats.Unique, topics[i%len(topics)])
		a.reading.Go(func() {
			joined <- a.read(ctx, url, func() { joined <- nil })
		})
	}
	for range liveReaders {
		if err := <-joined; err != nil {
			return fmt.Errorf("a live stream: %w", err)
		}
	}
	return nil
}

// read reads a stream until it ends. It calls live when the stream is live.
func (a *liveAudience) read(ctx context.Context, url string, live func()) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "text/event-stream")
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	lines := bufio.NewReader(res.Body)
	var id uint64
	named := false
	for {
		line, err := lines.ReadSlice('\n')
		if err != nil {
			return err
		}
		field, value, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte(": "))
		switch string(field) {
		case "id":
			if id, err = strconv.ParseUint(string(value), 10, 64); err != nil {
				return err
			}
		case "event":
			named = true
			live()
		case "data":
			if !named {
				a.arrive(id)
			}
			named = false
		}
	}
}

func (a *liveAudience) arrive(id uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.arrivals = append(a.arrivals, arrival{id, time.Now()})
}

// wait waits until count events have reached readers.
func (a *liveAudience) wait(ctx context.Context, count int) error {
	const most = 30 * time.Second
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for {
		a.mu.Lock()
		come := len(a.arrivals)
		a.mu.Unlock()
		if come >= count {
			return nil
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %d of %d events have come to the readers", errIncomplete, come, count)
		}
	}
}

// latency returns how long after its acknowledgment an event reached a reader, or 0 if the reader
// had it earlier.
func (a *liveAudience) latency() *loadgen.Latency {
	a.mu.Lock()
	defer a.mu.Unlock()
	took := make([]float64, len(a.arrivals))
	for i, r := range a.arrivals {
		took[i] = max(0, float64(r.at.Sub(a.acked[r.id]))/float64(time.Millisecond))
	}
	slices.Sort(took)
	at := func(share float64) float64 { return took[int(share*float64(len(took)-1))] }
	return &loadgen.Latency{P50: at(0.5), P90: at(0.9), P99: at(0.99), P999: at(0.999), Max: at(1)}
}

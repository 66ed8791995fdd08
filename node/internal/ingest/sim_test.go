package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// hardware describes the machines of a simulated cluster.
type hardware struct {
	// sync is how long a small write to the log takes. A large one takes twice as long.
	sync time.Duration
	// trip is the round trip to distant followers. Unlike syncs, several overlap.
	trip time.Duration
	// applyRate is how many bytes the state machine applies per second. writeRate, if set, limits the disk.
	applyRate, writeRate int
	// queueBytes is 64 MiB by default.
	queueBytes int64
	// firstNodeRate, if set, replaces applyRate in what the first node measures. That node doesn't lead.
	firstNodeRate int
}

func (h hardware) timeToApply(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / time.Duration(h.applyRate)
}

func (h hardware) timeToWrite(bytes int) time.Duration {
	if h.writeRate == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(h.writeRate)
}

// simCluster has three real Proposers and a real Sequencer, on a virtual clock. Its log has two stages like Raft's: the
// disk, and then the state machine. Each takes everything that is waiting, and finishes all of it together.
type simCluster struct {
	hardware
	t      *testing.T
	nodes  [3]*Proposer
	term   atomic.Pointer[simTerm]
	isFull atomic.Bool
	busy   atomic.Int64
	// rates has what each node measures. The last one leads.
	rates [3]ApplyRate
	// stall is a time.Duration that delays the state machine's next write. slowdown adds a multiple of its time to each.
	stall, slowdown atomic.Int64
	// isLucky exempts the next write from slowdown, as if it found all of its pages in the cache.
	isLucky atomic.Bool
	// submitted counts the commands that a Sequencer has yet to finish.
	submitted atomic.Int64

	toDisk, toApply chan *simEntry
	// running has the Proposers, leading the Sequencers and their calls, and stages the log's goroutines.
	running, leading, stages sync.WaitGroup
	nextKey                  atomic.Int64

	// mu guards the fields below.
	mu sync.Mutex
	// positions has the position of each stored event, and repeats counts how often another batch had it again.
	positions map[string]uint64
	repeats   map[string]int
	applied   map[batchID][]store.Outcome
}

type batchID struct {
	node   uuid.UUID
	number uint64
}

// simTerm is the time of one leader.
type simTerm struct {
	sequencer *Sequencer
	ended     chan struct{}
}

func (t *simTerm) hasEnded() bool {
	select {
	case <-t.ended:
		return true
	default:
		return false
	}
}

type simEntry struct {
	term    *simTerm
	data    []byte
	results chan []raftfsm.BatchResult
}

// startSim must be called inside a synctest bubble, and be followed by stop.
func startSim(t *testing.T, h hardware) *simCluster {
	c := &simCluster{
		hardware: h, t: t, toDisk: make(chan *simEntry, 1000), toApply: make(chan *simEntry, 1000),
		positions: make(map[string]uint64), repeats: make(map[string]int), applied: make(map[batchID][]store.Outcome),
	}
	c.stages.Go(c.write)
	c.stages.Go(c.apply)
	c.elect()
	for i := range c.nodes {
		session := raftfsm.SessionID{Node: uuid.UUID{byte(i + 1)}, Run: 1}
		c.nodes[i] = NewProposer(session, c.submit, func() <-chan struct{} { return c.term.Load().ended }, cmp.Or(h.queueBytes, 64<<20))
		c.nodes[i].ApplyRate = &c.rates[i]
		c.running.Go(c.nodes[i].Run)
	}
	return c
}

func (c *simCluster) stop() {
	for _, p := range c.nodes {
		assert.Zero(c.t, p.Drain(time.Minute), "no promised event is lost")
		assert.Zero(c.t, p.PendingBytes())
	}
	c.running.Wait()
	c.term.Load().sequencer.Close()
	c.leading.Wait()
	close(c.toDisk)
	c.stages.Wait()
}

// elect replaces the leader.
func (c *simCluster) elect() {
	term := &simTerm{ended: make(chan struct{})}
	term.sequencer = NewSequencer(func(data []byte) (any, error) {
		if term.hasEnded() {
			return nil, oncelog.ErrNotApplied
		}
		entry := &simEntry{term, data, make(chan []raftfsm.BatchResult, 1)}
		time.Sleep(c.trip)
		c.toDisk <- entry
		results := <-entry.results
		if term.hasEnded() {
			return nil, oncelog.ErrOutcomeUnknown
		}
		return results, nil
	})
	term.sequencer.Busy = func() time.Duration { return time.Duration(c.busy.Load()) }
	term.sequencer.Far = func() bool { return c.trip > 0 }
	term.sequencer.ApplyRate = &c.rates[2]
	c.leading.Go(term.sequencer.Run)
	if before := c.term.Swap(term); before != nil {
		close(before.ended)
		before.sequencer.Close()
	}
}

func (c *simCluster) submit(ctx context.Context, command []byte) ([]store.Outcome, error) {
	if c.isFull.Load() {
		return nil, oncelog.ErrDiskFull
	}
	result, term := make(chan raftfsm.BatchResult, 1), c.term.Load()
	c.submitted.Add(1)
	c.leading.Go(func() {
		defer c.submitted.Add(-1)
		latency := c.latencyOf(command)
		time.Sleep(latency)
		outcomes, err := term.sequencer.Submit(slices.Clone(command))
		time.Sleep(latency)
		result <- raftfsm.BatchResult{Outcomes: outcomes, Err: err}
	})
	select {
	case r := <-result:
		return r.Outcomes, r.Err
	case <-ctx.Done():
		return nil, oncelog.ErrOutcomeUnknown
	}
}

const longestLatency = time.Microsecond

// latencyOf returns how long a command travels to the leader. It differs between a node's batches, so that
// the scheduler doesn't decide their order, and the same burst always has the same results.
func (c *simCluster) latencyOf(command []byte) time.Duration {
	decoded, err := raftfsm.Decode(command)
	if err != nil {
		c.t.Error(err)
		return 0
	}
	return time.Duration(decoded.Batches[0].Number%100) * longestLatency / 100
}

// groupOf returns an entry and the entries that are waiting behind it.
func groupOf(first *simEntry, waiting chan *simEntry) (group []*simEntry, bytes int) {
	// Otherwise, the scheduler would decide whether entries of the same instant are in one group.
	time.Sleep(time.Nanosecond)
	group, bytes = []*simEntry{first}, len(first.data)
	for len(waiting) > 0 && len(group) < maxEntries {
		next := <-waiting
		group = append(group, next)
		bytes += len(next.data)
	}
	return group, bytes
}

func (c *simCluster) write() {
	defer close(c.toApply)
	for first := range c.toDisk {
		group, bytes := groupOf(first, c.toDisk)
		time.Sleep(c.sync)
		if bytes > 64<<10 {
			time.Sleep(c.sync)
		}
		time.Sleep(c.timeToWrite(bytes))
		for _, entry := range group {
			if entry.term.hasEnded() {
				close(entry.results) // the next leader doesn't have it
				continue
			}
			c.toApply <- entry
		}
	}
}

func (c *simCluster) apply() {
	for first := range c.toApply {
		group, bytes := groupOf(first, c.toApply)
		took := c.timeToApply(bytes)
		if !c.isLucky.Swap(false) {
			took *= time.Duration(1 + c.slowdown.Load())
		}
		took += time.Duration(c.stall.Swap(0))
		time.Sleep(took)
		c.busy.Add(int64(took))
		c.noteApplied(bytes, took)
		for _, entry := range group {
			raftfsm.Stamp(entry.data, 1)
			command, err := raftfsm.Decode(entry.data)
			if err != nil {
				c.t.Error(err)
			}
			var results []raftfsm.BatchResult
			for _, b := range command.Batches {
				results = append(results, raftfsm.BatchResult{Outcomes: c.applyBatch(b)})
			}
			entry.results <- results
			time.Sleep(2 * longestLatency) // so that the next entry's replies come after these
		}
	}
}

func (c *simCluster) noteApplied(bytes int, took time.Duration) {
	c.rates[2].Note(bytes, took)
	c.rates[1].Note(bytes, took)
	if c.firstNodeRate > 0 {
		took = hardware{applyRate: c.firstNodeRate}.timeToApply(bytes)
	}
	c.rates[0].Note(bytes, took)
}

func (c *simCluster) applyBatch(b raftfsm.Batch) []store.Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	assert.Less(c.t, b.Number-b.OldestOpen, uint64(maxNumberSpan))
	id := batchID{b.Session.Node, b.Number}
	if outcomes, isRetry := c.applied[id]; isRetry {
		return outcomes
	}
	var outcomes []store.Outcome
	for _, record := range store.SplitRecords(b.Records) {
		key := string(record.Topic)
		_, isDuplicate := c.positions[key]
		if isDuplicate {
			c.repeats[key]++
		} else {
			c.positions[key] = uint64(len(c.positions) + 1)
		}
		outcomes = append(outcomes, store.Outcome{ID: c.positions[key], Duplicate: isDuplicate})
	}
	c.applied[id] = outcomes
	return outcomes
}

// shape is a kind of request.
type shape struct {
	events, eventBytes int
	hasLimit, isAsync  bool
}

var (
	single = shape{events: 1, eventBytes: 300}
	check  = shape{events: 1, eventBytes: 300, hasLimit: true}
	// Few large events are quicker to simulate than many small ones.
	bulk    = shape{events: 10, eventBytes: 33_000}
	maximal = shape{events: 50, eventBytes: 330_000}
)

var filler = []byte(`"` + strings.Repeat("f", maximal.eventBytes))

// newRequest returns the pieces of new events. Each has its own topic, which serves as its key.
func (c *simCluster) newRequest(s shape, timeout time.Duration) (pieces []*Piece, keys []string) {
	var limits [][]meter.Limit
	events := make([]oncelog.Event, s.events)
	for i := range events {
		keys = append(keys, fmt.Sprint(c.nextKey.Add(1)))
		events[i] = oncelog.Event{Topic: keys[i], EventID: "e", Source: "s", Timestamp: time.Unix(1, 0), Payload: filler[:s.eventBytes]}
		if s.hasLimit {
			limits = append(limits, []meter.Limit{{Meter: 1}})
		}
	}
	return SplitLimited(events, limits, time.Now().Add(timeout)), keys
}

// send publishes a request, and waits for it until its deadline.
func send(p *Proposer, pieces []*Piece) ([]store.Outcome, error) {
	ctx, cancel := context.WithDeadline(context.Background(), pieces[0].deadline)
	defer cancel()
	if err := p.Admit(ctx, pieces); err != nil {
		return nil, err
	}
	return p.Send(ctx, pieces)
}

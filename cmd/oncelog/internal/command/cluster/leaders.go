package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// leaderInterval is the time between two reads of a leaderWatch.
const leaderInterval = 20 * time.Millisecond

// leaderWatch notices changes of leader, with linearizable reads. Like a write, such a read needs a leader
// and a majority. So a pause lies between two reads that succeed, even if nobody publishes.
type leaderWatch struct {
	// changed has a value while take would return something.
	changed chan struct{}
	asking  sync.WaitGroup
	// The nodes share the ticks, so a node that hangs leaves its turns to the others.
	ticks <-chan time.Time
	// Only the session's goroutine uses stops.
	stops map[*cluster.Node]context.CancelFunc

	// mu guards the fields below. leader and term describe the last read that succeeded.
	mu     sync.Mutex
	leader string
	term   uint64
	// worked is the latest time at which that leader is known to have worked.
	worked  time.Time
	changes []string
}

func newLeaderWatch() *leaderWatch {
	return &leaderWatch{
		changed: make(chan struct{}, 1), ticks: time.Tick(leaderInterval), stops: make(map[*cluster.Node]context.CancelFunc),
	}
}

// watch reads at a node until ctx ends, or forget is called.
func (w *leaderWatch) watch(ctx context.Context, n *cluster.Node) {
	ctx, stop := context.WithCancel(ctx)
	w.stops[n] = stop
	w.asking.Go(func() {
		for {
			select {
			case <-w.ticks:
				w.ask(ctx, n)
			case <-ctx.Done():
				return
			}
		}
	})
}

func (w *leaderWatch) forget(n *cluster.Node) { w.stops[n]() }

// wait waits until the watch has ended with its context.
func (w *leaderWatch) wait() { w.asking.Wait() }

func (w *leaderWatch) ask(ctx context.Context, n *cluster.Node) {
	begun := time.Now()
	stats, err := n.Client().Stats(ctx, oncelog.Linearizable)
	if err != nil || stats.Leader == "" {
		return
	}
	w.record(stats, begun)
}

// record notes a read that has just succeeded.
func (w *leaderWatch) record(stats oncelog.Stats, begun time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if stats.Term < w.term { // a late response, for example from a node that was frozen
		return
	}
	if stats.Term > w.term || stats.Leader != w.leader {
		w.changes = append(w.changes, leaderChange(w.leader, stats.Leader, time.Since(w.worked)))
		w.worked = time.Now() // so that the next pause doesn't include this one
		select {
		case w.changed <- struct{}{}:
		default:
		}
	}
	w.leader = stats.Leader
	w.term = stats.Term
	// A slow node's response can arrive long after the leader has stepped down, and would hide the pause.
	if begun.After(w.worked) {
		w.worked = begun
	}
}

// take returns a sentence for each change since the last call.
func (w *leaderWatch) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.changed:
	default:
	}
	changes := w.changes
	w.changes = nil
	return changes
}

func leaderChange(from, to string, pause time.Duration) string {
	if from == "" {
		return to + " leads"
	}
	if from == to {
		return fmt.Sprintf("%s leads again; the whole cluster paused for %s", to, millis(pause))
	}
	return fmt.Sprintf("%s leads instead of %s; the whole cluster paused for %s", to, from, millis(pause))
}

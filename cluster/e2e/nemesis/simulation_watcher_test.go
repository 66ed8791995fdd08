package nemesis

import (
	"context"
	"log/slog"
	"maps"
	"sync"

	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// rareMessages maps messages in the nodes' output to the rare states that they show.
var rareMessages = map[string]string{
	"clearing log suffix":                        "a follower's log is truncated",
	"a retried batch had already been applied":   "a retried batch had been applied",
	rig.SnapshotInstalled:                        "a copy is installed",
	"this node is slow: handing over leadership": "a slow leader hands over",
	"the leader is lost: standing for election":  "followers agree on a lost leader",
	"pipelining replication":                     "a distant follower gets a pipeline",
	"purged the erased events from the Raft log": "a Raft log is purged",
	rig.RoundEnded:                               roundEnded,
	"the backup works again":                     "a backup resumes",
}

const roundEnded = "a daily round purges removed events"

// The other rare states that a watcher counts.
const (
	copyResumed   = "a copy is resumed"
	afterElection = "a fault right after an election"
	duringCopy    = "a fault during a copy"
)

// watcher follows the output of a simulation's nodes. It's safe for concurrent use.
type watcher struct {
	// moments and elections only get what happens while someone waits for it.
	moments   chan moment
	elections chan struct{}
	// votes is nil unless the replicas come and go. It's set before they start.
	votes *votes

	// mu guards the fields below.
	mu      sync.Mutex
	leader  string
	reached map[string]int
	// inRound has the nodes whose last daily round has begun, but hasn't ended.
	inRound map[string]bool
}

// moment is a good time to hit a node. state is the rare state that a fault would reach.
type moment struct{ node, state string }

func newWatcher() *watcher {
	w := &watcher{
		moments: make(chan moment), elections: make(chan struct{}),
		reached: map[string]int{copyResumed: 0, afterElection: 0, duringCopy: 0}, inRound: make(map[string]bool),
	}
	for _, state := range rareMessages {
		w.reached[state] = 0
	}
	return w
}

func (w *watcher) see(node string, r slog.Record) {
	if w.votes != nil {
		w.votes.see(node, r)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if state, isRare := rareMessages[r.Message]; isRare {
		w.reached[state]++
	}
	switch r.Message {
	case "election won":
		w.leader = node
		offer(w.moments, moment{node, afterElection})
		offer(w.elections, struct{}{})
	case "purging the events that retention has removed":
		w.inRound[node] = true
	case rig.RoundEnded:
		delete(w.inRound, node)
	case "receiving a copy of the store":
		offer(w.moments, moment{node, duringCopy})
		for attribute := range r.Attrs {
			if attribute.Key == "arrived" && attribute.Value.String() != "0" {
				w.reached[copyResumed]++
			}
		}
	}
}

func offer[T any](to chan<- T, value T) {
	select {
	case to <- value:
	default:
	}
}

func (w *watcher) reach(state string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reached[state]++
}

// states returns how often each rare state was reached, including those that weren't.
func (w *watcher) states() map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.reached)
}

// forgetRounds forgets the rounds that have begun so far, which a crash may have ended.
func (w *watcher) forgetRounds() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.inRound)
}

func (w *watcher) isInRound(node string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.inRound[node]
}

func (w *watcher) lastLeader() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leader
}

// watchedOutput shows a watcher all messages of a node, including those that are only for debugging.
type watchedOutput struct {
	slog.Handler
	watcher *watcher
	node    string
}

func (watchedOutput) Enabled(context.Context, slog.Level) bool { return true }

func (o watchedOutput) Handle(ctx context.Context, r slog.Record) error {
	o.watcher.see(o.node, r)
	if !o.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return o.Handler.Handle(ctx, r)
}

func (o watchedOutput) WithAttrs(attributes []slog.Attr) slog.Handler {
	return watchedOutput{o.Handler.WithAttrs(attributes), o.watcher, o.node}
}

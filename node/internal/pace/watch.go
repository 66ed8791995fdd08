package pace

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/node/rpc"
)

// Group is this node's part of the Raft group.
type Group interface {
	Voters() []uuid.UUID
	State() raft.RaftState
	CommitIndex() uint64
	LastIndex() uint64
	Yield(ctx context.Context, successors []uuid.UUID, orAnyone bool) error
}

// Config contains everything that a Watch needs from its node.
type Config struct {
	Self  uuid.UUID
	Scale Scale
	Group Group
	// Disk times the writes to the Raft log.
	Disk *Timer
	// Probes and Reports need connections of their own. A large message would delay a probe, and a full packet that
	// is dropped blocks everything after it.
	Probes, Reports *rpc.Client
	// MayLead reports whether this node could take over now.
	MayLead func() bool
	// IsWaiting reports whether this node has accepted a write that has no result yet.
	IsWaiting func() bool
	// Copied returns a number that grows while a follower's copy of the store advances.
	Copied func() float64
	NameOf func(uuid.UUID) string
	// DisableHandover makes the node only report what it finds.
	DisableHandover bool
	Logger          *slog.Logger
}

// Watch compares the voters, and hands over leadership if another one would be much better than this node. Its methods
// may be called from any goroutine.
type Watch struct {
	Config
	stalls *Timer
	// judge is only used by Run.
	judge judge
	// named is set from when a person names this node as the leader until the next round.
	named atomic.Pointer[Reading]
	// findings is the result of the last round. It's never modified.
	findings atomic.Pointer[findings]

	// mu guards peers, which only Run changes.
	mu    sync.Mutex
	peers map[uuid.UUID]*peer
}

// New returns a Watch, which finds nothing until Run is called.
func New(c Config) *Watch {
	w := &Watch{
		Config: c, stalls: NewTimer(c.Scale), judge: judge{self: c.Self, disabled: c.DisableHandover},
		peers: make(map[uuid.UUID]*peer),
	}
	w.findings.Store(new(findings))
	return w
}

// Request is the body of an rpc.MethodPace.
type Request struct {
	// Named means that a person has named the receiver as the leader.
	Named bool `json:"named,omitempty"`
}

// Serve serves rpc.MethodPace.
func (w *Watch) Serve(_ context.Context, r Request) (Report, error) {
	if r.Named {
		w.named.Store(new(w.Disk.Read()))
	}
	return w.report(), nil
}

// Name tells a voter that a person wants it to lead, so that it keeps its place even if it's slow. Call it before the
// handover.
func (w *Watch) Name(ctx context.Context, id uuid.UUID) {
	if id == w.Self {
		w.named.Store(new(w.Disk.Read()))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, w.Scale.Round/2)
	defer cancel()
	// After an error, the handover will fail too.
	_ = w.Reports.PostJSON(ctx, id, rpc.MethodPace, Request{Named: true}, new(Report))
}

func (w *Watch) report() Report {
	disk, found := w.Disk.Read(), w.findings.Load()
	r := Report{
		Disk: disk.Mean, DiskAge: disk.Age, Tally: w.Disk.Tally(), Stall: w.stalls.Read().Mean, Links: make(map[uuid.UUID]Link),
		MayLead: w.MayLead(), Rest: max(0, time.Until(found.restUntil)), Wait: found.wait,
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, p := range w.peers {
		if trips := p.trips.Read(); trips.Mean > 0 {
			r.Links[id] = Link{Trip: trips.Mean, Least: trips.Least, Heard: p.heard.Load()}
		}
	}
	return r
}

// Run compares the voters once per round, until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	var probing sync.WaitGroup
	defer probing.Wait()
	for w.awaitRound(ctx) {
		voters := w.Group.Voters()
		w.setPeers(ctx, voters, &probing)
		if len(voters) < 2 {
			w.judge.history = nil
			w.findings.Store(new(findings))
			continue
		}
		w.decide(ctx, w.collect(ctx, voters))
	}
}

// setPeers starts and stops probes, so that each other voter is probed. A node without a vote sends none.
func (w *Watch) setPeers(ctx context.Context, voters []uuid.UUID, probing *sync.WaitGroup) {
	if !slices.Contains(voters, w.Self) {
		voters = nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, p := range w.peers {
		if !slices.Contains(voters, id) {
			p.stop()
			delete(w.peers, id)
		}
	}
	for _, id := range voters {
		if id == w.Self || w.peers[id] != nil {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		p := &peer{trips: NewTimer(w.Scale), stop: stop}
		w.peers[id] = p
		probing.Go(func() { w.probe(ctx, id, p.trips) })
	}
}

// collect asks all voters for their reports at the same time, so that these describe the same moment.
func (w *Watch) collect(ctx context.Context, voters []uuid.UUID) round {
	ctx, cancel := context.WithTimeout(ctx, w.Scale.Round/2)
	defer cancel()
	reports := map[uuid.UUID]Report{w.Self: w.report()}
	var asking sync.WaitGroup
	var mu sync.Mutex // guards reports
	for _, id := range voters {
		if id == w.Self {
			continue
		}
		asking.Go(func() {
			var r Report
			err := w.Reports.PostJSON(ctx, id, rpc.MethodPace, Request{}, &r)
			if p := w.peers[id]; p != nil {
				// Even an error in a response shows that the link works.
				p.heard.Store(!errors.Is(err, rpc.ErrNotSent) && !errors.Is(err, rpc.ErrNoReply))
			}
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			reports[id] = r
		})
	}
	asking.Wait()
	// A node that has just started, or knows other voters, would seem to have perfect links.
	maps.DeleteFunc(reports, func(id uuid.UUID, r Report) bool {
		return slices.ContainsFunc(voters, func(other uuid.UUID) bool { return other != id && r.Links[other].Trip == 0 })
	})
	return round{Scale: w.Scale, voters: voters, reports: reports}
}

// decide publishes what a round has shown, and hands over leadership if that is due.
func (w *Watch) decide(ctx context.Context, r round) {
	// A person names a node before it leads. In the other order, a round could see it lead, but miss the choice.
	leads := w.Group.State() == raft.Leader
	var named *Reading
	if r.has(w.Self) {
		named = w.named.Swap(nil)
	}
	d := w.judge.step(observation{
		at: time.Now(), round: r, leads: leads, named: named,
		commit: w.Group.CommitIndex(), last: w.Group.LastIndex(), copied: w.Copied(),
	})
	found := newFindings(&w.judge, d)
	w.logChange(w.findings.Swap(found), found)
	if len(d.successors) == 0 {
		return
	}
	w.Logger.Warn("this node is slow: handing over leadership", w.reasons(found)...)
	if err := w.Group.Yield(ctx, d.successors, d.isStuck); err != nil {
		w.Logger.Warn("this node should hand over leadership, but can't yet", "reason", "it is slow", "error", err)
	}
}

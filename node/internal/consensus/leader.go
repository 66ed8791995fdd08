package consensus

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm"
)

// ErrNotLeader means that only a leader can do this work, and this node isn't the leader.
var ErrNotLeader = fmt.Errorf("%w: this node is not the leader", oncelog.ErrNotApplied)

// leadership tracks which node leads.
type leadership struct {
	// mu guards changed and opened.
	mu sync.Mutex
	// changed is closed when the leader changes, and then replaced.
	changed chan struct{}
	// opened is the last term that this node has opened as leader, or 0 before the first one.
	opened uint64
}

// Run does the work that Raft leaves to its users, until ctx ends: it tracks the leader, opens this
// node's terms or ends them if that fails, stands for election when the leader is lost, receives copies, and
// tells followers what is committed. After Run has returned, reads fail.
func (g *Group) Run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { g.followLeader(ctx) })
	running.Go(func() { g.watchOpening(ctx) })
	running.Go(func() { g.watchLeader(ctx) })
	running.Go(func() { g.announceCommits(ctx) })
	running.Go(func() { g.receiveCopies(ctx) })
	running.Wait()
	g.background.close()
}

// followLeader opens each term in which this node leads, and wakes everyone waiting for a change of
// leader.
func (g *Group) followLeader(ctx context.Context) {
	// The observer doesn't block Raft, which drops observations if the channel is full. That loses
	// nothing, because each one only prompts a look at the current leader.
	changes := make(chan raft.Observation, 16)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	g.RegisterObserver(observer)
	defer g.DeregisterObserver(observer)
	g.leaderChanged() // Raft may have found a leader before the observer was registered
	for {
		select {
		case <-changes:
			// Another leader may have continued from an earlier time than this node had heard of. If this node
			// followed it with the later time, holds and leases would end early.
			if id, known, _ := g.Leader(); known && id != g.Self {
				g.heardTick.Store(0)
			}
			g.leaderChanged()
			g.forgetVotes()
		case took := <-g.votes:
			g.allowForVote(took)
		case elected := <-g.LeaderCh():
			if elected {
				g.leaderChanged() // watchOpening must know of the term, however long openTerm takes
				g.openTerm(ctx)
			}
			g.leaderChanged()
		case <-ctx.Done():
			return
		}
	}
}

// openTerm opens the current term by having a first command applied. Raft's own first entry of a
// term never reaches the state machine, so only this command proves that the state machine has all
// entries of earlier terms. openTerm retries while this node leads, because commands are paused
// during a handover, and the handover may fail. If that takes too long, watchOpening ends the term.
func (g *Group) openTerm(ctx context.Context) {
	for g.State() == raft.Leader && ctx.Err() == nil {
		term := g.CurrentTerm()
		_, err := g.Propose(raftfsm.EncodeOpen(g.config.Cluster()))
		// If the term has changed in the meantime, it's unknown which term the command belongs to.
		if err == nil && g.CurrentTerm() == term {
			g.setOpened(term)
			g.Logger.Info("leading", "term", term)
			return
		}
		g.Logger.Warn("could not open the term", "term", term, "error", err)
		select {
		case <-time.After(rpc.RetryPause):
		case <-ctx.Done():
		}
	}
}

func (g *Group) setOpened(term uint64) {
	g.leadership.mu.Lock()
	defer g.leadership.mu.Unlock()
	if invariant.Enabled && term < g.leadership.opened {
		panic(fmt.Sprintf("leadership: term %d is opened after term %d", term, g.leadership.opened))
	}
	g.leadership.opened = term
}

// leaderChanged remembers the leader, and wakes everyone waiting for a change of leader.
func (g *Group) leaderChanged() {
	if id, known, _ := g.Leader(); known {
		g.lastLeader.Store(&id)
	}
	g.leadership.mu.Lock()
	defer g.leadership.mu.Unlock()
	close(g.leadership.changed)
	g.leadership.changed = make(chan struct{})
}

// Leader returns the leader's id, and a channel that is closed at the next change of leader. If
// there is no leader, known is false.
func (g *Group) Leader() (id uuid.UUID, known bool, changed <-chan struct{}) {
	// Take the channel before reading the leader, or the caller could miss a change in between.
	g.leadership.mu.Lock()
	changed = g.leadership.changed
	g.leadership.mu.Unlock()
	_, server := g.LeaderWithID()
	id, err := uuid.Parse(string(server))
	return id, err == nil, changed
}

// Term returns the current term and its leader, or uuid.Nil if no leader is known. Raft forgets the
// leader before it begins a new term. So if the leader is the same before and after reading the
// term, it leads in that term.
//
// There is an exception: a candidate may still know the leader of an earlier term, until its election
// ends. So use the result only for reports.
func (g *Group) Term() (leader uuid.UUID, term uint64) {
	before, _, _ := g.Leader()
	term = g.CurrentTerm()
	if after, known, _ := g.Leader(); known && after == before {
		return after, term
	}
	return uuid.Nil, term
}

// Leads returns the current term if this node leads and has opened the term. Otherwise, it returns
// an ErrNotLeader.
func (g *Group) Leads() (term uint64, err error) {
	g.leadership.mu.Lock()
	defer g.leadership.mu.Unlock()
	term = g.CurrentTerm()
	if g.State() != raft.Leader {
		return 0, ErrNotLeader
	}
	if g.leadership.opened != term {
		return 0, fmt.Errorf("%w: it has yet to open term %d", ErrNotLeader, term)
	}
	return term, nil
}

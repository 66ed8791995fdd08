package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A handover works as in section 3.10 of Ongaro's dissertation: the leader stops accepting commands,
// waits until its successor has all entries, and tells it to start an election.
//
// Never call Raft's own LeadershipTransfer, because its timeout doesn't always end it. A second transfer to
// a follower that is behind blocks, and Raft rejects all commands until that follower has caught up. If the
// node loses its term in the meantime, Raft rejects them in every later term too (hashicorp/raft#696).

const (
	// handoverPoll is how often a handover checks its progress.
	handoverPoll = time.Millisecond
	// openTimeouts is how many election timeouts a leader gets to open its term.
	openTimeouts = 6
)

var (
	errHandingOver = fmt.Errorf("%w: this node is handing over leadership", oncelog.ErrNotApplied)
	errBehind      = errors.New("is still catching up; retry when it is up to date")
)

// proposals lets a handover pause this node's commands.
type proposals struct {
	paused atomic.Bool
	// running counts the calls of Propose. A call is counted before it checks paused, so if running is 0
	// after a pause has begun, no command is on its way into the log.
	running atomic.Int64
}

// HandOver hands leadership to one of the voters, and returns when this node no longer leads. It prefers
// the first voter. If that one doesn't get this node's last entry within the election timeout, HandOver
// chooses the first voter that has it.
//
// Commands are only paused once such a voter is found, and for at most another election timeout. The error
// is an ErrNotLeader or an oncelog.ErrUnavailable.
func (g *Group) HandOver(ctx context.Context, voters ...raft.Server) error {
	term := g.CurrentTerm()
	if g.State() != raft.Leader {
		return ErrNotLeader
	}
	err := g.handOver(ctx, term, voters)
	if err == nil {
		return nil
	}
	if !g.leadsIn(term) {
		err = errors.New("this node has lost it in the meantime")
	}
	return fmt.Errorf("%w: leadership was not handed over: %w", oncelog.ErrUnavailable, err)
}

func (g *Group) handOver(ctx context.Context, term uint64, voters []raft.Server) error {
	if len(voters) == 0 {
		return errors.New("no other voter responds")
	}
	// The target stays fixed while commands keep arriving. A voter that reaches it is close enough to
	// get the rest during a short pause.
	last := store.RaftPosition{Term: term, Index: g.LastIndex()}
	hasLast := func(s raft.Server) bool { return g.matchOf(s).Compare(last) >= 0 }
	g.await(ctx, term, g.config.Timing.Election, func() bool { return hasLast(voters[0]) })
	i := slices.IndexFunc(voters, hasLast)
	if i < 0 {
		return fmt.Errorf("%s %w", transport.NameIn(voters[0].Address), errBehind)
	}
	next := voters[i]

	if !g.proposals.paused.CompareAndSwap(false, true) {
		return errors.New("another handover is in progress")
	}
	defer g.proposals.paused.Store(false)
	// Even if the caller stops waiting, commands must not resume in the middle of the election.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.config.Timing.Election)
	defer cancel()
	// A command in progress may not be in the log yet, and the successor would lose the election without
	// it. But a command that waits for a slow store must not prevent the handover.
	g.await(ctx, term, g.config.Timing.Election/4, func() bool { return g.proposals.running.Load() == 0 })
	hasAll := func() bool {
		last.Index = g.LastIndex() // such a command can still make the log grow
		return hasLast(next)
	}
	if !g.await(ctx, term, g.config.Timing.Election, hasAll) {
		return fmt.Errorf("%s %w", transport.NameIn(next.Address), errBehind)
	}
	return g.callElection(ctx, term, next)
}

// callElection tells a voter to start an election, and waits until this node no longer leads in the term,
// or ctx ends.
func (g *Group) callElection(ctx context.Context, term uint64, next raft.Server) error {
	// If the voter is paused, the request outlasts ctx.
	failed := make(chan error, 1)
	g.Transport.tasks.start(func() {
		request := &raft.TimeoutNowRequest{RPCHeader: header}
		if err := g.Transport.TimeoutNow(next.ID, next.Address, request, new(raft.TimeoutNowResponse)); err != nil {
			failed <- err
		}
	})
	// Success needs no condition: the voter's election ends this node's term, and with it the wait.
	g.await(ctx, term, g.config.Timing.Election, func() bool { return len(failed) > 0 })
	switch name := transport.NameIn(next.Address); {
	case !g.leadsIn(term):
		return nil
	case len(failed) > 0:
		return fmt.Errorf("%s didn't take over: %w", name, <-failed)
	default:
		return fmt.Errorf("%s didn't take over in time", name)
	}
}

// await waits until done returns true, and reports whether it did. It stops after a time limit, when
// ctx ends, or when this node no longer leads in the term.
func (g *Group) await(ctx context.Context, term uint64, limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); g.leadsIn(term); time.Sleep(handoverPoll) {
		if done() {
			return true
		}
		if ctx.Err() != nil || time.Now().After(end) {
			break
		}
	}
	return false
}

// leadsIn reports whether this node is the leader of a term, even if it hasn't opened it.
func (g *Group) leadsIn(term uint64) bool { return g.State() == raft.Leader && g.CurrentTerm() == term }

// matchOf returns the position that a server's log is known to have reached.
func (g *Group) matchOf(s raft.Server) store.RaftPosition {
	id, _ := uuid.Parse(string(s.ID)) // an invalid id has no position, so its server counts as behind
	g.MatchIndexes.mu.Lock()
	defer g.MatchIndexes.mu.Unlock()
	return g.MatchIndexes.last[id]
}

// isOpening reports whether this node is the leader of a term, but hasn't opened it yet.
func (g *Group) isOpening(term uint64) bool {
	_, err := g.Leads()
	return err != nil && g.leadsIn(term)
}

// watchOpening makes this node end a term that it can't open, until ctx ends. Such a leader serves
// nobody, but its heartbeats keep the others from electing another one.
func (g *Group) watchOpening(ctx context.Context) {
	for {
		_, _, changed := g.Leader()
		term := g.CurrentTerm()
		var overdue <-chan time.Time
		if g.isOpening(term) {
			overdue = time.After(openTimeouts * g.config.Timing.Election)
		}
		select {
		case <-changed:
		case <-overdue:
			if g.isOpening(term) {
				g.Logger.Warn("this node can't open its term: handing over leadership", "term", term)
				if err := g.abandonTerm(ctx, term, g.successors(), true); err != nil {
					g.Logger.Warn("no other node can take over", "term", term, "error", err)
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

func (g *Group) successors() []uuid.UUID {
	if g.config.Successors == nil {
		return nil
	}
	return g.config.Successors()
}

// Yield hands leadership to one of the successors, and prefers the first ones. Unlike HandOver, it also works if this
// node's entries no longer arrive. With orAnyone, another voter takes over if none of the successors can.
func (g *Group) Yield(ctx context.Context, successors []uuid.UUID, orAnyone bool) error {
	term := g.CurrentTerm()
	if g.State() != raft.Leader {
		return ErrNotLeader
	}
	return g.abandonTerm(ctx, term, successors, orAnyone)
}

// abandonTerm is Yield for a term.
func (g *Group) abandonTerm(ctx context.Context, term uint64, successors []uuid.UUID, orAnyone bool) error {
	// This also leaves out this node, which sends itself no heartbeats.
	others := slices.DeleteFunc(slices.Clone(g.GetConfiguration().Configuration().Servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter || !g.Transport.responds(s.ID)
	})
	candidates := g.rank(others, successors, orAnyone)
	err := g.handOver(ctx, term, candidates)
	if !errors.Is(err, errBehind) || !g.leadsIn(term) {
		return err
	}
	// An election that the candidate can't win would only interrupt its catching up.
	i := slices.IndexFunc(candidates, func(s raft.Server) bool { return g.canWin(s, others) })
	if i < 0 {
		return err
	}
	return g.callElection(ctx, term, candidates[i])
}

// rank returns the voters that are successors, in the successors' order. With orAnyone, the other voters follow, the
// longest log first.
func (g *Group) rank(voters []raft.Server, successors []uuid.UUID, orAnyone bool) (ranked []raft.Server) {
	rest := slices.SortedFunc(slices.Values(voters), func(a, b raft.Server) int { return g.matchOf(b).Compare(g.matchOf(a)) })
	for _, id := range successors {
		if i := slices.IndexFunc(rest, func(s raft.Server) bool { return string(s.ID) == id.String() }); i >= 0 {
			ranked = append(ranked, rest[i])
			rest = slices.Delete(rest, i, i+1)
		}
	}
	if orAnyone {
		return append(ranked, rest...)
	}
	return ranked
}

// canWin reports whether a candidate that is behind this node can get a majority from the others. Nobody votes for a
// shorter log.
func (g *Group) canWin(candidate raft.Server, others []raft.Server) bool {
	votes := 0
	for _, s := range others {
		if g.matchOf(s).Compare(g.matchOf(candidate)) <= 0 {
			votes++
		}
	}
	return votes > len(g.Voters())/2
}

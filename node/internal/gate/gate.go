// Package gate keeps commands out of the log until all members know their kind, because a node stops
// at a command that it doesn't know.
//
// The leader records in the log which kinds each member knows ([raftfsm.Kinds]). An upgrade stays
// reversible until a new kind is used, so a member may have gone back to an earlier version since
// then. Before a kind is used, the gate therefore asks the members once more. A member that doesn't
// respond counts as recorded.
//
// The gate can't protect a member that goes back to an earlier version and doesn't respond even once
// before the kind is used. Nor does it wait for a stand-by or a non-voting member that is silent, because
// most of them never return. If one does, and lacks the kind, it stops until it's upgraded.
package gate

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
)

// released is the latest kind of the last release. A rolling upgrade starts there, so all members should know it.
const released = raftfsm.KindJobs

// Group is the Raft group, as package consensus implements it. The gate is below [part.Cluster], so
// it writes its record to the log directly.
type Group interface {
	// Leads returns an error unless this node leads.
	Leads() (term uint64, err error)
	// Propose appends a command to the log of a leader.
	Propose(command []byte) (any, error)
}

// Gate decides which kinds of commands may enter the log. Its methods may be called from any
// goroutine.
type Gate struct {
	FSM    *raftfsm.FSM
	Roster part.Roster
	Group  Group
	// Absent is [part.Cluster.Absent].
	Absent func() map[uuid.UUID]oncelog.Member
	// Rounds passes responses from Hear to Run. It must have room for one value.
	Rounds chan map[uuid.UUID]membership.Status
	Logger *slog.Logger

	// written is an index at or after the last record that this node wrote. Only Run uses it.
	written uint64
	// mu guards heard, which contains each member's last response. It covers the time until the
	// response is recorded.
	mu    sync.Mutex
	heard raftfsm.Kinds
}

// Check returns an [oncelog.ErrNotReady] unless all members, except absent ones, know a kind of command. It only
// asks them if the kind is newer than the last release, and isn't in use yet.
func (g *Gate) Check(ctx context.Context, kind raftfsm.Kind) error {
	if g.FSM.Uses(kind) {
		return nil
	}
	members := g.Roster.Members()
	if kind <= released {
		return g.checkReported(members, kind)
	}
	answers := g.Roster.AskMembers(ctx)
	known, absent := g.known(members, answers), g.Absent()
	var unheard error
	if len(members) == 0 {
		unheard = fmt.Errorf("%w: this node hasn't heard from its cluster yet", oncelog.ErrNotReady)
	}
	for id, name := range members {
		_, responds := answers[id]
		_, isAbsent := absent[id]
		switch latest, ok := known[id]; {
		case isAbsent && !responds:
		case !ok:
			unheard = fmt.Errorf("%w: the version of node %s is unknown, because it hasn't responded yet", oncelog.ErrNotReady, name)
		case latest < kind:
			return earlierVersion(name)
		}
	}
	return unheard
}

// checkReported returns an error if a member has reported that it lacks a kind. Someone has then skipped a release in a
// rolling upgrade, and the command would stop each node that isn't upgraded yet.
func (g *Gate) checkReported(members map[uuid.UUID]string, kind raftfsm.Kind) error {
	reported := g.FSM.Kinds()
	g.mu.Lock()
	maps.Copy(reported, g.heard)
	g.mu.Unlock()
	for id, name := range members {
		if latest, ok := reported[id]; !ok || latest >= kind {
			continue
		}
		if _, isAbsent := g.Absent()[id]; !isAbsent {
			return earlierVersion(name)
		}
	}
	return nil
}

func earlierVersion(name string) error {
	return fmt.Errorf("%w: node %s runs an earlier version; upgrade it", oncelog.ErrNotReady, name)
}

// known returns the latest kind of each member, given the running members' responses. It omits
// members that have never responded and aren't recorded.
func (g *Gate) known(members map[uuid.UUID]string, answers map[uuid.UUID]membership.Status) raftfsm.Kinds {
	recorded := g.FSM.Kinds()
	g.mu.Lock()
	defer g.mu.Unlock()
	known, heard := make(raftfsm.Kinds), make(raftfsm.Kinds)
	for id := range members {
		if s, running := answers[id]; running {
			known[id] = raftfsm.Kind(s.Commands)
			heard[id] = raftfsm.Kind(s.Commands)
			continue
		}
		if kind, ok := recorded[id]; ok {
			known[id] = kind
		}
		// The last response may be newer or older than the record, so the lower one counts.
		if kind, ok := g.heard[id]; ok {
			heard[id] = kind
			if other, ok := known[id]; !ok || kind < other {
				known[id] = kind
			}
		}
	}
	g.heard = heard
	return known
}

// Hear passes the responses of a round of status requests to Run. It doesn't wait.
func (g *Gate) Hear(answers map[uuid.UUID]membership.Status) {
	select {
	case g.Rounds <- answers:
	default: // Run is still busy, and there is another round within a second
	}
}

// Run keeps the record up to date while this node leads, until ctx ends.
func (g *Gate) Run(ctx context.Context) {
	for {
		select {
		case answers := <-g.Rounds:
			if err := g.record(answers); err != nil && ctx.Err() == nil {
				g.Logger.Info("the members' versions could not be recorded; retrying", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// record writes what the members know to the log, unless all of them already have that record.
func (g *Gate) record(answers map[uuid.UUID]membership.Status) error {
	known := g.known(g.Roster.Members(), answers)
	if _, err := g.Group.Leads(); err != nil || len(known) == 0 {
		return nil
	}
	current := maps.Equal(known, g.FSM.Kinds())
	for id := range known {
		// A member lacks the record if it ran an earlier version when the record was written, or
		// got a snapshot from such a node.
		if s := answers[id]; s.Kinds != nil && s.Applied >= g.written && !maps.Equal(known, s.Kinds) {
			current = false
		}
	}
	if current {
		return nil
	}
	_, err := g.Group.Propose(raftfsm.EncodeKinds(known))
	applied, _ := g.FSM.Applied()
	g.written = applied.Index
	if err == nil {
		common := slices.Min(slices.Collect(maps.Values(known)))
		g.Logger.Info("recorded which kinds of commands the members know", "members", len(known), "common", int(common))
	}
	return err
}

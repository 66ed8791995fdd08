package membership

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/transport"
)

const (
	// maxLag is how many log entries a node can be behind and still count as caught up.
	maxLag = 128
	// maxCheckAge is how long the commit index of a check can show that a node has caught up. The checks are about a
	// second apart.
	maxCheckAge = 2 * time.Second
	// stableTime is how long a node must have been caught up before it gets a vote. It is short
	// because it delays the replacement of a dead voter.
	stableTime = 3 * time.Second
	// changeTimeout limits one configuration change.
	changeTimeout = 10 * time.Second
)

// Run checks after each round of questions (see Ask) whether this node must stop or hand over
// leadership, and whether the configuration should change. It returns when ctx ends or the node must stop.
func (c *Cluster) Run(ctx context.Context) {
	for {
		select {
		case answers := <-c.Rounds:
			removed, err := c.checkRemoved(answers)
			if err != nil {
				c.Fail(err)
				return
			}
			if removed {
				return
			}
			if err := c.Twin.look(ctx); err != nil {
				c.Fail(err)
				return
			}
			c.stepDownIfDamaged(ctx)
			// Nodes that stop together have only seconds, so their votes don't wait for the next round.
			for c.makeChanges(ctx, answers) {
				answers = c.askAgain(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

// makeChanges makes the configuration changes that view.decide returns after a round, if this node leads. Each change
// applies only to the configuration that it was decided for, and Raft accepts no further change until the last one
// is committed. It reports whether it has stopped early, because the round's responses are no longer fresh.
//
// Until the log accepts events (see [Guard]), makeChanges changes nothing. Another cluster may continue
// instead, and need the new nodes.
func (c *Cluster) makeChanges(ctx context.Context, answers map[uuid.UUID]Status) (isUnfinished bool) {
	_, err := c.Group.Leads()
	leads := err == nil && c.Guard.MayAccept(oncelog.ErrUnavailable) == nil
	v := c.gather(ctx, leads, answers)
	if !leads {
		c.released.Store(nil)
		return false
	}
	defer c.release(v)
	for begun := time.Now(); time.Since(begun) < statusTimeout; {
		var at uint64
		v.servers, at = c.Configuration()
		// Without max-voters, there is no hurry, and a round makes one change.
		if !c.makeChange(ctx, v, at) || v.maxVoters == 0 {
			return false
		}
	}
	return true
}

// askAgain returns responses for makeChanges between two rounds.
func (c *Cluster) askAgain(ctx context.Context) map[uuid.UUID]Status {
	own := c.Status() // first, for the commit index from before the responses
	answers := statuses(ctx, c.Client, c.present(), statusTimeout)
	answers[c.Group.Self] = own
	return answers
}

// makeChange makes the next change to the configuration at index at, and reports whether another change can follow.
func (c *Cluster) makeChange(ctx context.Context, v view, at uint64) bool {
	next := v.decide()
	if next.kind == noChange {
		return false
	}
	if next.kind == handOver {
		wanted := v.wantedVoters()
		c.stepDown(ctx, "another member should have its vote", func(t Target) bool { return !wanted[t.ID] || t.Stopping })
		return false
	}
	logger := c.Logger.With("node", next.name, "id", next.id, "change", string(next.kind))
	if err := c.applyChange(next, at); err != nil {
		logger.Warn("membership could not be changed", "error", err)
		return false
	}
	logger.Info("membership changed")
	return true
}

// Configuration returns the servers and the log index of the applied configuration. Pass the index
// to Raft with a change, so that Raft rejects the change if the configuration is no longer current.
// Raft's GetConfiguration always returns index 0, which turns this check off.
func (c *Cluster) Configuration() (servers []raft.Server, at uint64) {
	applied, at := c.Group.FSM.ConfigurationEntry()
	return applied.Servers, at
}

// gather collects the input for decide. Gossip reports which nodes exist, and the nodes themselves
// report whether they are new or have caught up. A follower gathers too, or after a handover, no stand-by would
// be eligible for a while, and the new leader would lower the number of voters.
func (c *Cluster) gather(ctx context.Context, leads bool, answers map[uuid.UUID]Status) view {
	servers, _ := c.Configuration()
	v := newView(servers, c.Gossip.Members())
	v.leader, v.maxVoters, v.forgetAfter = raft.ServerID(c.Group.Self.String()), c.Placement.MaxVoters, c.ForgetAfter
	// Use the commit index from the start of the round. Under load, a later one would make all nodes seem
	// behind.
	current := check{at: time.Now(), term: c.Group.CurrentTerm(), commit: answers[c.Group.Self].Commit}
	if leads {
		answers = c.askSlow(ctx, v, servers, answers)
	}
	c.caughtUp = caughtUpSince(c.caughtUp, time.Now(), servers, func(s raft.Server) bool {
		status, answered := answers[serverID(s)]
		return answered && status.keepsUp(c.lastCheck, current)
	})
	c.lastCheck = current
	v.peers = c.hear(servers, answers)
	for id, since := range c.caughtUp {
		v.stable[id] = time.Since(since) >= cmp.Or(c.StableTime, stableTime)
	}
	for _, g := range v.nonMembers() {
		id, _ := uuid.Parse(g.ID)
		if status, answered := answers[id]; leads && answered && c.mayAdd(id, status) {
			v.joining = append(v.joining, g)
		}
	}
	return v
}

// mayAdd reports whether a node that isn't a member can become one. Only Run may call it.
func (c *Cluster) mayAdd(id uuid.UUID, status Status) bool {
	if !status.isNew(c.Dir.Identity().ClusterID) {
		return false
	}
	// A node that was removed while it caught up never saw itself as a member, and still claims to be new.
	if !c.hasDeparted(id) {
		return true
	}
	// Under the same id, its batches could be applied twice, unless it has never heard from the cluster.
	if status.Cluster == uuid.Nil {
		return status.Placement.MaxVoters > 0
	}
	c.turnAway(id)
	return false
}

// check is this node's state when it checks which nodes have caught up.
type check struct {
	at           time.Time
	term, commit uint64
}

// keepsUp reports whether a node is close enough to the leader to get a vote.
func (s Status) keepsUp(previous, current check) bool {
	if s.caughtUp(current.commit) {
		return true
	}
	// Under load, more than maxLag entries are always on their way to a distant node, so measure its lag in time.
	isRecent := previous.term == current.term && current.at.Sub(previous.at) <= maxCheckAge
	return isRecent && s.Applied >= previous.commit
}

// askSlow gives nodes without a vote more time if they haven't answered yet, so that slow nodes can
// join, too. It returns all answers.
func (c *Cluster) askSlow(
	ctx context.Context, v view, servers []raft.Server, answers map[uuid.UUID]Status,
) map[uuid.UUID]Status {
	var slow []uuid.UUID
	for _, s := range servers {
		if v.isAlive(s) && s.Suffrage != raft.Voter {
			slow = append(slow, serverID(s))
		}
	}
	for _, g := range v.nonMembers() {
		id, _ := uuid.Parse(g.ID)
		slow = append(slow, id)
	}
	slow = slices.DeleteFunc(slow, func(id uuid.UUID) bool {
		_, answered := answers[id]
		return answered || id == uuid.Nil
	})
	all := statuses(ctx, c.Client, slow, consensus.RoundTimeout)
	maps.Copy(all, answers)
	return all
}

// caughtUpSince returns the servers that are caught up now, and since when each of them has been so
// at every check. before is the result of the last check.
func caughtUpSince(
	before map[string]time.Time, now time.Time, servers []raft.Server, isCaughtUp func(raft.Server) bool,
) map[string]time.Time {
	since := make(map[string]time.Time)
	for _, s := range servers {
		if id := string(s.ID); isCaughtUp(s) {
			since[id] = cmp.Or(before[id], now)
		}
	}
	return since
}

// applyChange makes a change. Raft rejects it if the configuration at index at is no longer
// current.
func (c *Cluster) applyChange(next change, at uint64) error {
	id, addr := raft.ServerID(next.id), transport.ServerAddress(next.id, next.addr, next.name)
	switch next.kind {
	case addNonvoter, readdress: // for an existing voter, AddNonvoter only changes the address
		return c.Group.AddNonvoter(id, addr, at, changeTimeout).Error()
	case promote:
		return c.Group.AddVoter(id, addr, at, changeTimeout).Error()
	case demote:
		return c.Group.DemoteVoter(id, at, changeTimeout).Error()
	case removeReplaced, forget:
		if invariant.Enabled && next.id == c.Group.Self.String() {
			panic("membership: the leader takes itself for dead")
		}
		return c.Group.RemoveServer(id, at, changeTimeout).Error()
	case noChange, handOver:
		return nil
	}
	return fmt.Errorf("no such change: %s", next.kind)
}

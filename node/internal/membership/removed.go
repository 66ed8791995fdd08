package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/lineage"
	"github.com/oncelog/oncelog/node/rpc"
)

// maxSilence is how long a follower can go without hearing from a leader before it also asks the
// members that gossip doesn't see.
const maxSilence = 2 * time.Second

// checkRemoved finds out whether the cluster continues without this node. Raft may never tell it,
// because the leader sends nothing to a removed node, so the node relies on what the others report.
// checkRemoved returns true if this node was removed. In that case, it has told the node to stop.
// It also records on disk when the node first became a member.
func (c *Cluster) checkRemoved(answers map[uuid.UUID]Status) (removed bool, err error) {
	own, status := c.Dir.Identity(), answers[c.Group.Self]
	// Until a node has been a member, its absence from a configuration only means that it's still new.
	if own.MemberAt == 0 && slices.Contains(status.Members, own.NodeID) {
		// Read the index after the members. An index from before this node was added would make
		// older configurations look like its removal.
		at := c.Group.Store.Applied().Index
		return false, c.Dir.Update(func(s *datadir.Identity) { s.MemberAt = at })
	}
	removed, err = c.leaveIfRemoved(answers, c.Guard.strayMembers())
	if removed {
		c.Logger.Warn("this node has left the cluster, and stops; " +
			"it can join again only as a new node, with an empty data directory")
		c.OnRemoved()
	}
	return removed, err
}

// leaveIfRemoved retires the data directory if this node was removed, or if the cluster was recovered
// without it. It reports whether that is the case. strays contains the reports of members that may belong
// to another log now. If the node may rejoin instead, the error is an [ErrForgotten].
func (c *Cluster) leaveIfRemoved(answers map[uuid.UUID]Status, strays []lineage.Report) (bool, error) {
	own := c.Dir.Identity()
	isRemoved := wasRemoved(own, c.Group.Store.Applied().Term, answers)
	if c.MayRejoin && !c.isLeaving() && (isRemoved || isTurnedAway(own, answers)) {
		return false, errForgottenWhileRunning // the directory stays as it is, for the next start
	}
	if isRemoved {
		return true, c.Dir.Leave(uuid.Nil)
	}
	// Leaving is final, so a recovery elsewhere must not stop the nodes of a log that still works.
	for _, s := range answers {
		if s.Cluster == own.ClusterID && s.Open > 0 {
			return false, nil // this log has kept its majority and continues
		}
	}
	if c.Guard.MayAccept(oncelog.ErrUnavailable) == nil {
		return false, nil // it's only choosing another leader
	}
	successor, err := recoveredWithout(own, strays)
	if err != nil || successor == uuid.Nil {
		return false, err
	}
	return true, c.Dir.Leave(successor)
}

// wasRemoved reports whether a node was removed from its cluster. term is the term of the last
// entry that it has applied.
//
// Invariant: a node considers itself removed only if it was a member at some index
// (datadir.Identity.MemberAt) and is missing from a later configuration, according to its own log
// or to a majority of that configuration's voters, so that a single faulty node can't make it
// leave. That is final, because such a node is never added again. MemberAt is on disk because
// after a crash, a node may go back to a configuration from before it was added.
func wasRemoved(own datadir.Identity, term uint64, answers map[uuid.UUID]Status) bool {
	saysRemoved := func(s Status) bool {
		return own.MemberAt > 0 && s.Cluster == own.ClusterID && s.hasRemoved(own.NodeID, own.MemberAt)
	}
	var newest Status
	for id, s := range answers {
		// If the upper half of the term is higher than this node's, the other node has recovered
		// the cluster (recoveryTerm), and its response is enough. This only happens after a
		// recovery with version 0.1.0, which kept the cluster's id. recoveredWithout detects all
		// other recoveries.
		hasRecovered := s.Term>>32 > term>>32
		if saysRemoved(s) && (id == own.NodeID || hasRecovered) {
			return true
		}
		if saysRemoved(s) && s.Applied > newest.Applied {
			newest = s
		}
	}
	// Most stand-bys may be gone, and not forgotten yet.
	witnesses := newest.Voters
	if len(witnesses) == 0 { // the node runs 0.14.0
		witnesses = newest.Members
	}
	agreed := 0
	for _, id := range witnesses {
		if saysRemoved(answers[id]) {
			agreed++
		}
	}
	return agreed > len(witnesses)/2
}

// errNotRecovered is returned on a survivor if the other nodes have begun a recovery without it.
var errNotRecovered = fmt.Errorf("%w: the others have followed a peers.json that names this node; "+
	"put the same file into its data directory, and start it again", ErrRecovery)

// recoveredWithout returns the log that continues this node's log after a recovery without this
// node, or uuid.Nil if no responding member knows of one. One response is enough, because only
// the survivors know of the recovery, and the excluded nodes may be a majority.
func recoveredWithout(own datadir.Identity, members []lineage.Report) (uuid.UUID, error) {
	for _, m := range members {
		if !slices.ContainsFunc(m.Origins, func(o datadir.Origin) bool { return o.Log == own.ClusterID }) {
			continue // its log doesn't descend from this one
		}
		if m.YieldsTo != uuid.Nil {
			continue // the recovered log is fenced, so no log would be left if this node stopped
		}
		// This node only lacks the file. It must not leave, because it may have the newest events.
		if slices.ContainsFunc(m.Members, func(survivor datadir.Founder) bool { return survivor.ID == own.NodeID }) {
			return uuid.Nil, errNotRecovered
		}
		return m.Log, nil
	}
	return uuid.Nil, nil
}

// others returns the other members of the last configuration that this node knows.
func (c *Cluster) others() []uuid.UUID {
	return slices.DeleteFunc(MemberIDs(c.Group.Members()), func(id uuid.UUID) bool { return id == c.Group.Self })
}

// CheckMember returns an error if the other nodes report that the cluster continues without this
// one. Call it before Raft starts. Otherwise, nodes that were excluded by a recovery could elect a
// leader among themselves. After an [ErrStartsOver], open the directory again.
func (c *Cluster) CheckMember(ctx context.Context, dir string) error {
	strangers := rpc.NewClient(c.Guard.Dialer.DialCalls) // nodes that now belong to another cluster respond, too
	defer func() { _ = strangers.Close() }()
	asked := time.Now()
	answers := statuses(ctx, strangers, c.everyone(), consensus.RoundTimeout)
	last, err := c.Group.Log.LastEntry()
	if err != nil {
		return err
	}
	if err := c.noteRegression(last, answers); err != nil {
		return err
	}
	if err := c.Guard.Hear(asked, answers); err != nil {
		return err
	}
	var members []lineage.Report
	for _, id := range c.others() {
		members = append(members, answers[id].report())
	}
	gone, err := c.leaveIfRemoved(answers, members)
	if errors.Is(err, ErrForgotten) {
		return c.startOver(ctx, dir)
	}
	if err != nil || !gone {
		return err
	}
	c.tellSurvivors(ctx, strangers, answers)
	return datadir.CheckLeft(dir, c.Dir.Identity())
}

// tellSurvivors sends this node's report to the members that have continued in another log. They may
// have missed the last manual changes before their recovery, and this node will never run again.
func (c *Cluster) tellSurvivors(ctx context.Context, strangers *rpc.Client, answers map[uuid.UUID]Status) {
	ctx, cancel := context.WithTimeout(ctx, meetTimeout)
	defer cancel()
	own := lineage.LastWords(c.Guard.stored(c.Dir.Identity()))
	for id, s := range answers {
		// Only a log that continues this one can be missing its changes.
		if slices.Contains(s.Ancestors, own.Log) {
			if err := strangers.PostJSON(ctx, id, rpc.MethodMeet, own, new(lineage.Report)); err != nil {
				c.Logger.Warn("a survivor wasn't told of this node's manual changes", "node", id.String(), "error", err)
			}
		}
	}
}

package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/transport"
)

var errNoVote = errors.New("the node has no vote yet; it gets one when it has been up to date for a few seconds")

// CheckVote returns an error unless the cluster can rely on this node's vote, or doesn't need it. A deployment takes the
// next machine away once this one is ready, and would otherwise lose the majority permanently. Call it after the node
// has caught up.
func (c *Cluster) CheckVote(ctx context.Context) error {
	// Unlike Raft's latest configuration, the applied one is committed.
	servers, _ := c.Configuration()
	own := slices.IndexFunc(servers, func(s raft.Server) bool { return serverID(s) == c.Group.Self })
	if own < 0 {
		return errNoVote
	}
	if !isVoter(servers[own]) {
		if err := c.checkStandBy(ctx, servers); err != nil {
			return err
		}
	}
	c.wasReady.Store(true)
	name := transport.NameIn(servers[own].Address)
	for _, s := range servers[:own] {
		// The leader never removes a predecessor that has come back, and its vote still helps.
		if name != "" && transport.NameIn(s.Address) == name && !c.isRunning(ctx, serverID(s)) {
			return fmt.Errorf("the dead node that this one replaces, %s with the id %s, is still a member", name, s.ID)
		}
	}
	return nil
}

// checkStandBy returns an error unless this member is ready without a vote. The first time, all voters must respond,
// because this node may be the successor of a dead one.
func (c *Cluster) checkStandBy(ctx context.Context, servers []raft.Server) error {
	if c.Placement.NonVoting || c.Placement.MaxVoters > 0 && c.wasReady.Load() {
		return nil
	}
	voters, _ := partition(servers, isVoter)
	if c.Placement.MaxVoters == 0 || len(voters) < minVoters {
		return errNoVote
	}
	answers := statuses(ctx, c.Client, MemberIDs(raft.Configuration{Servers: voters}), consensus.RoundTimeout)
	// A leader without max-voters gives each member a vote, and doesn't move it when the next machine goes.
	if leader, _, _ := c.Group.Leader(); answers[leader].Placement.MaxVoters == 0 {
		return errNoVote
	}
	for _, s := range voters {
		if _, responds := answers[serverID(s)]; !responds {
			return fmt.Errorf("the voter %s doesn't respond, and may need this node as its successor; "+
				"its vote moves within seconds, unless it runs without max-voters: then start it, or remove it",
				transport.NameIn(s.Address))
		}
	}
	return nil
}

// isRunning reports whether another node responds. Gossip can take seconds to notice a death.
func (c *Cluster) isRunning(ctx context.Context, id uuid.UUID) bool {
	return slices.Contains(c.present(), id) && len(statuses(ctx, c.Client, []uuid.UUID{id}, statusTimeout)) == 1
}

// WarnBeforeStop logs a warning if this voter leaves running members without a majority. Call it once this node's
// status says that it's stopping. Of several nodes that stop together, the last one to ask then knows about all.
func (c *Cluster) WarnBeforeStop(ctx context.Context) {
	if c.Placement.MaxVoters == 0 { // otherwise, AwaitRelease warns once the votes have moved
		c.warnOfLostMajority(ctx)
	}
}

func (c *Cluster) warnOfLostMajority(ctx context.Context) {
	if !slices.Contains(c.Group.Voters(), c.Group.Self) || c.Dir.Identity().Left {
		return
	}
	servers := c.Group.GetConfiguration().Configuration().Servers
	// In a rolling restart, gossip may not know yet that the previous node is back.
	answers := statuses(ctx, c.Client, c.others(), statusTimeout)
	stays := func(s raft.Server) bool {
		status, responds := answers[serverID(s)]
		return responds && !status.Stopping
	}
	q := countQuorum(servers, "", stays)
	if q.hasMajority() || !slices.ContainsFunc(servers, stays) {
		return
	}
	c.Logger.Warn("this stop leaves the running nodes without a majority, so they accept no events until enough voters return; "+
		"keep this node's data directory, and remove a node with \"oncelog leave\" before you stop it permanently",
		"voters", q.voters, "running", q.healthy, "needed", q.majority())
}

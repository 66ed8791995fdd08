package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

const (
	// bootstrapInterval is how often a new node attempts the next step.
	bootstrapInterval = 250 * time.Millisecond
	// temporaryInterval replaces the intervals of a start while a test is waiting for the node.
	temporaryInterval = 5 * time.Millisecond
	// aloneDelay is how long a node waits before it founds a cluster alone. If a cluster knows the
	// node's address, it calls the node within that time.
	aloneDelay = time.Second
	// callTTL is how long a call counts as a sign that another cluster expects one of its members
	// at this node's address. Such a cluster calls more often than that.
	callTTL = 15 * time.Second
	// reportInterval is how often a new node logs what it is waiting for. firstReport is the delay
	// before the first report.
	reportInterval = 10 * time.Second
	firstReport    = 2 * time.Second
)

// errNotNew means that a node already belongs to a cluster.
var errNotNew = fmt.Errorf("%w: the node belongs to a cluster", oncelog.ErrNotApplied)

// Enter returns when the node belongs to a cluster, or when ctx ends. New nodes form a cluster
// themselves. The new node with the lowest id is the founder:
//
//  1. The founder waits until gossip sees exactly Expect new nodes, and asks each of them
//     whether it is new. Every join address of each node must have responded, without a cluster.
//  2. It chooses the cluster's id, and writes its decision to disk.
//  3. Each node promises, on disk, to belong to that cluster and to no other.
//  4. The founder gives Raft the first configuration. The leader then contacts the others.
//
// A crash doesn't undo any step. No step has a timeout after which a node would do something else,
// because nodes with different views could then form two clusters.
func (c *Cluster) Enter(ctx context.Context) error {
	c.entering = time.Now()
	report := c.entering.Add(firstReport)
	interval := bootstrapInterval
	if c.Temporary {
		interval = temporaryInterval
	}
	for {
		belongs, waiting, err := c.tryToEnter(ctx)
		if err != nil || belongs || ctx.Err() != nil {
			return err
		}
		if now := time.Now(); now.After(report) {
			c.Logger.Info("not in a cluster yet", "waiting_for", waiting)
			report = now.Add(reportInterval)
		}
		if !sleep.For(ctx, interval) {
			return nil
		}
	}
}

// tryToEnter does everything that is possible now. It reports whether the node belongs to a
// cluster, and if not, what it is waiting for.
func (c *Cluster) tryToEnter(ctx context.Context) (belongs bool, waiting string, err error) {
	own := c.Dir.Identity()
	if own.ClusterID != uuid.Nil {
		if len(own.Founding) == 0 {
			return true, "", nil
		}
		// This node is the founder. Its decision is on disk, so it resumes at step 3, even after a
		// crash.
		waiting, err := c.finishFounding(ctx, own)
		return waiting == "" && err == nil, waiting, err
	}
	nodes, waiting := c.newNodes(c.Gossip.Members())
	if waiting != "" {
		return false, waiting, nil
	}
	if waiting := hesitation(c.Gossip); waiting != "" {
		c.Gossip.Retry()
		return false, waiting, nil
	}
	// Nodes with the same view agree on the lowest id without an election.
	if nodes[0].ID != own.NodeID {
		return false, "node " + nodes[0].Name + " to found the cluster", nil
	}
	if len(nodes) == 1 {
		if waiting := c.reasonNotToFoundAlone(); waiting != "" {
			return false, waiting, nil
		}
	}
	if c.MayFound != nil {
		if waiting, err := c.MayFound(ctx); waiting != "" || err != nil {
			return false, waiting, err
		}
	}
	for _, other := range nodes[1:] {
		if err := c.askWhetherNew(ctx, other); err != nil {
			return false, fmt.Sprintf("node %s: %v", other.Name, err), nil
		}
	}
	cluster := uuid.New()
	c.Logger.Info("founding a cluster", "cluster", cluster.String(), "nodes", len(nodes))
	err = c.Dir.Join(cluster, nodes...)
	if errors.Is(err, datadir.ErrForeign) {
		return true, "", nil // this node has just promised to belong to another founder's cluster
	}
	return false, "the promises of the other nodes", err
}

// hesitation returns what a new node must wait for because a cluster may already exist, or "".
func hesitation(g *gossip.Gossip) string {
	silent := g.Silent() // before Members, which would otherwise miss a cluster that responds in between
	if waiting := clusterAmong(g.Members()); waiting != "" || silent == nil {
		return waiting
	}
	return fmt.Sprintf("a response from %v, which may belong to an existing cluster; "+
		"for a new cluster, join must only list nodes that run with the same secret", silent)
}

// clusterAmong returns what a new node waits for if one of the members has a cluster, even one that has failed, or "".
func clusterAmong(members []gossip.Member) string {
	for _, m := range members {
		if m.ClusterID != "" {
			return "the leader of cluster " + m.ClusterID + " to take this node in"
		}
	}
	return ""
}

// reasonNotToFoundAlone returns what a node must wait for before it founds a cluster alone, or "". The node may
// have lost its disk, and its old cluster may still be calling it.
func (c *Cluster) reasonNotToFoundAlone() string {
	call := c.Mistaken()
	switch {
	case time.Since(call.At) < callTTL:
		return fmt.Sprintf("cluster %s to take this node in, since it knows this address as a member's; "+
			"if that takes long, start this node with --join and the gossip address of another member", call.Cluster)
	case time.Since(c.entering) < aloneDelay && !c.Temporary:
		return "nodes that know this address to call"
	}
	return ""
}

// newNodes returns the new nodes that gossip sees, ordered by id, if they can form a cluster now.
// Otherwise, it returns what must happen first.
func (c *Cluster) newNodes(members []gossip.Member) (nodes []datadir.Founder, waiting string) {
	if c.Expect == 0 {
		return nil, "a cluster to take this node in"
	}
	if waiting := clusterAmong(members); waiting != "" {
		return nil, waiting
	}
	names := make(map[string]bool)
	for _, m := range members {
		// A node without Expect only joins. The leader adds it once the cluster exists.
		if m.Status != oncelog.Alive || m.Expect == 0 {
			continue
		}
		switch {
		// The name decides which node replaces a dead one, so it must be unique.
		case names[m.Name]:
			return nil, fmt.Sprintf("one of two new nodes named %q to get another name", m.Name)
		case m.Expect != c.Expect:
			return nil, fmt.Sprintf("node %s, which expects %d nodes and not %d, to be corrected",
				m.Name, m.Expect, c.Expect)
		}
		id, err := uuid.Parse(m.ID)
		if err != nil {
			return nil, fmt.Sprintf("node %s to get a valid id: %v", m.Name, err)
		}
		names[m.Name] = true
		nodes = append(nodes, datadir.Founder{ID: id, Name: m.Name, Addr: m.RaftAddr})
	}
	// Too many is wrong, too: different subsets of the nodes could each form a cluster.
	if len(nodes) != c.Expect {
		remedy := "correct join if a cluster already exists, and otherwise start the missing ones"
		if len(nodes) > c.Expect {
			remedy = "stop the extra ones and take them out of join until the cluster exists, " +
				"or start them without bootstrap-expect"
		}
		return nil, fmt.Sprintf("exactly %d new nodes; gossip sees %d, so %s", c.Expect, len(nodes), remedy)
	}
	slices.SortFunc(nodes, func(a, b datadir.Founder) int { return cmp.Compare(a.ID.String(), b.ID.String()) })
	return nodes, ""
}

// finishFounding asks the other nodes for their promises, and then gives Raft the first configuration.
func (c *Cluster) finishFounding(ctx context.Context, own datadir.Identity) (waiting string, err error) {
	for _, other := range own.Founding {
		if other.ID == own.NodeID {
			continue
		}
		if err := c.askPromise(ctx, other, own.ClusterID); err != nil {
			return fmt.Sprintf("the promise of node %s: %v", other.Name, err), c.replaceFounder(other)
		}
	}
	var first raft.Configuration
	for _, s := range own.Founding {
		address := transport.ServerAddress(s.ID.String(), s.Addr, s.Name)
		first.Servers = append(first.Servers, raft.Server{ID: raft.ServerID(s.ID.String()), Address: address})
	}
	// After a crash, Raft may already have the configuration, and rejects it.
	if err := c.Group.BootstrapCluster(first).Error(); err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
		return "", fmt.Errorf("found the cluster: %w", err)
	}
	c.Group.Stand(ctx)
	// This comes last, so that a crash before it repeats the steps above.
	return "", c.Dir.Update(func(s *datadir.Identity) { s.Founding = nil })
}

// replaceFounder updates Founding if one of the new cluster's first nodes has lost its disk: gossip
// no longer sees that node alive, but sees a new node with the same name. Nothing is lost, because
// Raft has no configuration yet.
func (c *Cluster) replaceFounder(gone datadir.Founder) error {
	if m, ok := c.Gossip.Lookup(gone.ID.String()); ok && m.Status == oncelog.Alive {
		return nil
	}
	for _, m := range c.Gossip.Members() {
		id, err := uuid.Parse(m.ID)
		isNew := err == nil && m.Status == oncelog.Alive && m.ClusterID == ""
		if !isNew || m.Name != gone.Name || id == gone.ID {
			continue
		}
		c.Logger.Warn("a node lost its disk before the cluster was created, and a new one takes its place",
			"node", m.Name, "old", gone.ID.String(), "new", m.ID)
		return c.Dir.Update(func(s *datadir.Identity) {
			s.Founding = slices.Clone(s.Founding) // earlier copies of the identity share the array
			at := slices.IndexFunc(s.Founding, func(f datadir.Founder) bool { return f.ID == gone.ID })
			s.Founding[at] = datadir.Founder{ID: id, Name: m.Name, Addr: m.RaftAddr}
		})
	}
	return nil
}

// Promise is both the request and the response of MethodPromise. The responding node has written to
// disk that it belongs to the cluster.
type Promise struct {
	Cluster uuid.UUID `json:"cluster"`
}

func (c *Cluster) askPromise(ctx context.Context, other datadir.Founder, cluster uuid.UUID) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.RoundTimeout)
	defer cancel()
	var p Promise
	return c.Client.PostJSON(ctx, other.ID, rpc.MethodPromise, Promise{Cluster: cluster}, &p)
}

// ServePromise serves MethodPromise: it writes to disk that this node belongs to a cluster.
func (c *Cluster) ServePromise(_ context.Context, p Promise) (Promise, error) {
	if p.Cluster == uuid.Nil {
		return Promise{}, fmt.Errorf("%w: a promise needs a cluster", oncelog.ErrNotApplied)
	}
	if err := c.Dir.Join(p.Cluster); err != nil {
		return Promise{}, fmt.Errorf("%w: %w", errNotNew, err)
	}
	c.Logger.Info("promised to belong to a new cluster; "+
		"if the node that founds it loses its disk before the cluster is there, empty this node's directory, too",
		"cluster", p.Cluster.String())
	return p, nil
}

// askWhetherNew asks a node itself whether it belongs to a cluster, because gossip may be late. It
// returns nil if the node is new, and its own join addresses lead to no cluster either.
func (c *Cluster) askWhetherNew(ctx context.Context, other datadir.Founder) error {
	ctx, cancel := context.WithTimeout(ctx, consensus.RoundTimeout)
	defer cancel()
	s, err := askStatus(ctx, c.Client, other.ID)
	if err != nil {
		return err
	}
	if s.Cluster != uuid.Nil {
		return errNotNew
	}
	if s.Hesitation != "" {
		return errors.New("it waits for " + s.Hesitation)
	}
	return nil
}

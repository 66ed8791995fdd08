package cluster

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/poll"
)

// proxiesOf returns the proxies in front of nodes. Without Options.Links, there are none.
func proxiesOf(nodes []*Node) (proxies []*faultnet.Proxy) {
	for _, n := range nodes {
		if n.proxy != nil {
			proxies = append(proxies, n.proxy)
		}
	}
	return proxies
}

// listenAsProxy starts a node's proxy. Its port was just checked with a listener, and a child process that
// began at that moment keeps a copy of that listener until its program runs.
func listenAsProxy(s launch.Spec) (*faultnet.Proxy, error) {
	for begin := time.Now(); ; time.Sleep(poll.Interval) {
		p, err := faultnet.Listen(s.RaftAdvertise, s.RaftAddr)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Since(begin) > poll.AskTimeout {
			return p, err
		}
	}
}

// Links are the connections between the nodes' Raft ports. Gossip doesn't use them.
type Links struct {
	nodes []*Node
	ids   map[string]uuid.UUID
}

// Links returns the links of a cluster created with [Options.Links]. It waits until the nodes know
// each other's ids. If a node gets a new id, or you add one, call Links again.
func (c *Cluster) Links(ctx context.Context) (*Links, error) {
	if !c.options.Links {
		return nil, errors.New("the cluster was made without Options.Links")
	}
	l := &Links{nodes: c.Nodes()}
	err := c.Await(ctx, "all nodes to know each other", func(ctx context.Context) error {
		return c.eachAlive(func(n *Node) (err error) {
			l.ids, err = n.identities(ctx, l.nodes)
			return err
		})
	})
	return l, err
}

// identities returns the nodes' ids by name, as this node knows them.
func (n *Node) identities(ctx context.Context, nodes []*Node) (map[string]uuid.UUID, error) {
	view, err := n.cluster(ctx)
	if err != nil {
		return nil, err
	}
	ids := make(map[string]uuid.UUID)
	for _, m := range view.Nodes {
		// A dead node may still be listed next to the node that replaces it.
		if _, ok := ids[m.Name]; ok && m.Status != oncelog.Alive {
			continue
		}
		if ids[m.Name], err = uuid.Parse(m.ID); err != nil {
			return nil, fmt.Errorf("the id of %s: %w", m.Name, err)
		}
	}
	for _, other := range nodes {
		if _, ok := ids[other.Name()]; !ok && other.started() {
			return nil, fmt.Errorf("it does not know %s", other.Name())
		}
	}
	return ids, nil
}

// Between returns the link for the connections that the first node dials to the second.
func (l *Links) Between(from, to *Node) *faultnet.Link {
	return to.proxy.Link(l.ids[from.Name()])
}

// Cut cuts the links between two nodes.
func (l *Links) Cut(a, b *Node) {
	l.Between(a, b).Cut()
	l.Between(b, a).Cut()
}

// Silence drops all bytes that the first node sends to the second, no matter which of them dialed.
func (l *Links) Silence(from, to *Node) {
	l.Between(from, to).Silence(faultnet.ToTarget)
	l.Between(to, from).Silence(faultnet.ToDialer)
}

// Isolate cuts all links between a node and the others, including nodes that join later.
func (l *Links) Isolate(n *Node) {
	n.proxy.CutNew(true)
	for _, other := range l.nodes {
		if other != n {
			l.Cut(n, other)
		}
	}
}

// Delay delays everything that a node and the others send each other by d, so a round trip takes twice that.
func (l *Links) Delay(n *Node, d time.Duration) {
	for _, other := range l.nodes {
		if other != n {
			l.Between(n, other).Delay(d)
			l.Between(other, n).Delay(d)
		}
	}
}

// Heal removes the faults of all links.
func (l *Links) Heal() {
	for _, p := range proxiesOf(l.nodes) {
		p.CutNew(false)
		for _, link := range p.Links() {
			link.Heal()
		}
	}
}

package cluster

import (
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/hooks"
	"github.com/oncelog/oncelog/cluster/internal/launch"
)

func init() { hooks.Register[Cluster, Node, Links, Options](testHooks{}) }

// testHooks implements [hooks.Hooks], which describes its methods.
type testHooks struct{}

func (testHooks) Spec(n *Node) *launch.Spec { return &n.spec }

func (testHooks) Reconnect(n *Node) error { return n.connect() }

func (testHooks) Twin(n *Node) (*Node, error) {
	addrs, err := Options{}.addresses(seatsOf(1))
	if err != nil {
		return nil, err
	}
	s, a := n.spec, addrs[0]
	s.HTTPAddr, s.RaftAddr, s.GossipAddr, s.Pprof = a.HTTP, a.Raft, a.Gossip, a.Pprof
	// There is no proxy in front of it.
	s.RaftAdvertise = ""
	s.DataDir += ".copy"
	s.LogPath = s.DataDir + ".log"
	return newNode(s, n.start, nil), nil
}

func (testHooks) LastRun(n *Node) hooks.Run {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current.describe()
}

func (testHooks) ForgetRun(n *Node) hooks.Run {
	n.mu.Lock()
	defer n.mu.Unlock()
	last := n.current.describe()
	n.current = nil
	return last
}

func (testHooks) NewOn(hosts launch.Hosts, o Options) (*Cluster, error) {
	o.hosts = hosts
	return NewInProcess(o)
}

func (testHooks) SetTimeout(c *Cluster, d time.Duration) { c.timeout = d }

func (testHooks) Proxies(c *Cluster) []*faultnet.Proxy { return proxiesOf(c.Nodes()) }

func (testHooks) Links(c *Cluster, ids map[string]uuid.UUID) *Links {
	return &Links{nodes: c.Nodes(), ids: ids}
}

func (testHooks) LinkedNodes(l *Links) []*Node { return l.nodes }

// describe returns the run's state. The caller must hold Node.mu.
func (l *nodeRun) describe() hooks.Run {
	if l == nil {
		return hooks.Run{}
	}
	run := hooks.Run{Started: true, Running: l.running(), Stopped: l.stopped, Reported: l.reported}
	if !run.Running {
		run.Err = l.err
	}
	return run
}

package health_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/health"
)

func TestHealthNamesWhatIsSlowOrBroken(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 17, 14, 33, 0, 0, time.UTC)
	slow := func(m *oncelog.Member, cause oncelog.SlowCause) {
		m.Slow = &oncelog.Slowness{Cause: cause, Millis: 1204.4, OthersMillis: 0.8}
	}
	silence := func(m *oncelog.Member) { m.SeenAt, m.Level = now.Add(-time.Minute), false }
	link := func(a, b string, onlyFull bool) oncelog.BrokenLink {
		return oncelog.BrokenLink{Nodes: [2]string{a, b}, OnlyFullPackets: onlyFull}
	}
	const (
		well    = "3 of 3 nodes, n1 leads, the cluster survives 1 failure."
		figures = "1,204 ms, compared with 0.8 ms for a faster node"
	)
	for name, test := range map[string]struct {
		change       func(c *oncelog.Cluster)
		tone         oncelog.Tone
		text, advice string
	}{
		"a slow disk": {
			func(c *oncelog.Cluster) { slow(&c.Nodes[1], oncelog.SlowDisk) },
			oncelog.Care, well + " n2 is slow.", "The disk of n2 is slow: a write takes " + figures,
		},
		"a starved CPU": {
			func(c *oncelog.Cluster) { slow(&c.Nodes[1], oncelog.SlowCPU) },
			oncelog.Care, well + " n2 is slow.", "n2 is short of CPU time: a wait for the CPU takes " + figures,
		},
		"packet loss": {
			func(c *oncelog.Cluster) { slow(&c.Nodes[1], oncelog.SlowNetwork) },
			oncelog.Care, well + " n2 is slow.", "The links of n2 are slow at times: a round trip takes " + figures,
		},
		"distance isn't a fault": {
			func(c *oncelog.Cluster) { slow(&c.Nodes[1], oncelog.SlowDistance) },
			oncelog.Good, well, "The links of n2 are slow but steady: a round trip takes " + figures,
		},
		"a handover that waits": {
			func(c *oncelog.Cluster) {
				slow(&c.Nodes[0], oncelog.SlowDisk)
				c.HandoverWait = &oncelog.HandoverWait{Reason: oncelog.WaitRecent, SecondsLeft: 540}
			},
			oncelog.Care, well + " n1 is slow.", "n1 is waiting another 9 minutes to hand over",
		},
		"a node without a link to the leader isn't catching up": {
			func(c *oncelog.Cluster) {
				c.Nodes[1].Level = false
				c.BrokenLinks = append(c.BrokenLinks, link("n1", "n2", false))
			},
			oncelog.Care, "3 of 3 nodes, n1 leads, a link is broken, one more failure stops writes.",
			"no connection between n1 and n2. Check the routes and firewalls for the Raft port, and look for packet loss. Requests to n2 fail while n1 leads.",
		},
		"one node has a wrong MTU": {
			func(c *oncelog.Cluster) {
				silence(&c.Nodes[2])
				slow(&c.Nodes[2], oncelog.SlowNetwork)
				c.BrokenLinks = append(c.BrokenLinks, link("n1", "n3", true), link("n2", "n3", true))
			},
			oncelog.Care, "3 of 3 nodes, n1 leads, links are broken, one more failure stops writes.", "full ones are dropped between n3 and the other nodes",
		},
		"full packets are dropped everywhere": {
			func(c *oncelog.Cluster) {
				silence(&c.Nodes[1])
				silence(&c.Nodes[2])
				c.BrokenLinks = append(c.BrokenLinks, link("n1", "n2", true), link("n1", "n3", true), link("n2", "n3", true))
			},
			oncelog.Bad, "3 of 3 nodes, n1 leads, links are broken, writes may fail.", "dropped on all links between the nodes. Check the MTU",
		},
		"only gossip is blocked": {
			func(c *oncelog.Cluster) { c.Nodes[0].Status = oncelog.Failed },
			oncelog.Care, well, "n1 is running, but gossip from n2 doesn't reach it.",
		},
	} {
		f := oncelog.Frame{At: now, Node: "n2", Cluster: oncelog.Cluster{Leader: "n1", Voters: 3, FailureTolerance: 1}}
		for _, name := range []string{"n1", "n2", "n3"} {
			f.Cluster.Nodes = append(f.Cluster.Nodes, oncelog.Member{Name: name, SeenAt: now, Level: true})
		}
		test.change(&f.Cluster)
		h := health.Of(&f)
		require.Equal(t, test.tone, h.Tone, name)
		require.Equal(t, test.text, h.Text, name)
		require.Contains(t, h.Advice, test.advice, name)
		require.NotContains(t, h.Advice, "If it has stopped", name)
	}
}

func TestHealthSuspectsTheMTUIfOnlyGossipReachesANode(t *testing.T) {
	t.Parallel()
	now := time.Now()
	f := oncelog.Frame{At: now, Cluster: oncelog.Cluster{Voters: 2, Nodes: []oncelog.Member{
		{Name: "n1", Status: oncelog.Alive, SeenAt: now}, {Name: "n2", Status: oncelog.Alive},
	}}}
	require.NotContains(t, health.Of(&f).Advice, "MTU", "this node has just started")
	f.Stats.Uptime = time.Hour
	require.Contains(t, health.Of(&f).Advice, "Gossip still reaches n2, so check the Raft port and the MTU first.")
}

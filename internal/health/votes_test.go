package health_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/health"
)

// movingCluster returns a healthy cluster with max-voters 3. n1 leads, n2 and n3 follow, and n4 stands by.
func movingCluster() *oncelog.Frame {
	f := &oncelog.Frame{At: time.Date(2026, 12, 17, 14, 33, 0, 0, time.UTC), Node: "n1", Stats: oncelog.Stats{Unique: 1}}
	f.Cluster = oncelog.Cluster{Leader: "n1", Voters: 3, FailureTolerance: 1, MaxVoters: 3}
	for i, role := range []oncelog.Role{oncelog.Leader, oncelog.Follower, oncelog.Follower, oncelog.Nonvoter} {
		f.Cluster.Nodes = append(f.Cluster.Nodes, oncelog.Member{
			Name: fmt.Sprint("n", i+1), Role: role, StandBy: role == oncelog.Nonvoter, Status: oncelog.Alive, SeenAt: f.At, Level: true,
			MaxVoters: 3, FailureZone: fmt.Sprint("z", i%3), Secrets: []string{"new"}, HTTPAddr: fmt.Sprint("h:", i+1),
		})
	}
	return f
}

func silence(c *oncelog.Cluster, nodes ...int) {
	for _, i := range nodes {
		m := &c.Nodes[i]
		m.SeenAt, m.Level, m.Status = m.SeenAt.Add(-3*time.Second), false, oncelog.Failed
		if m.Role != oncelog.Nonvoter {
			c.FailureTolerance = 0
		}
	}
}

func TestTheHealthOfAClusterWhoseVotesMove(t *testing.T) {
	t.Parallel()
	const (
		well     = "3 of 3 voters, 1 stand-by, n1 leads, the cluster survives 1 failure."
		bare     = "3 of 3 voters, n1 leads, the cluster survives 1 failure."
		wounded  = "2 of 3 voters, 1 stand-by, n1 leads, one more failure stops writes."
		lost     = "1 of 3 voters, 1 stand-by, no leader in reach, this node can't store events."
		upToDate = "All nodes are up to date."
		noLeader = "What is stored is safe. n2 and n3 don't respond. If they have stopped, start them: 1 more voter will do. " +
			"Otherwise, check their machines and the network: they may be storing events without this node. " +
			"Votes can't move without a leader, so other nodes don't help. " +
			`If these voters are permanently lost, follow docs/recovery.md, "A lost majority".`
	)
	for name, test := range map[string]struct {
		change       func(*oncelog.Cluster)
		tone         oncelog.Tone
		text, advice string
	}{
		"well": {func(*oncelog.Cluster) {}, oncelog.Good, well, upToDate},
		"a stand-by has failed": {
			func(c *oncelog.Cluster) { silence(c, 3); c.Nodes[3].Problem = "it broke" },
			oncelog.Good, bare,
			upToDate + " n4 doesn't respond, but has no vote. Only erasures wait for it, until it returns or is removed. n4: it broke.",
		},
		"a deployment has replaced the secret, the certificate and 30 replicas": {
			func(c *oncelog.Cluster) {
				old := oncelog.Member{Role: oncelog.Nonvoter, StandBy: true, Secrets: []string{"old"}, CertificateExpires: c.Nodes[0].SeenAt}
				for range 30 {
					c.Nodes = append(c.Nodes, old)
				}
			},
			oncelog.Good, well,
			upToDate + " 30 nodes without a vote don't respond. Only erasures wait for them, until they return or are removed.",
		},
		"a voter is silent": {
			func(c *oncelog.Cluster) { silence(c, 1) },
			oncelog.Care, wounded, "n2 last responded at 14:32:57. After 5 seconds of silence, the votes move to the nodes that run.",
		},
		"its successor is behind": {
			func(c *oncelog.Cluster) { silence(c, 1); c.Nodes[3].Level = false },
			oncelog.Care, wounded, "n2 last responded at 14:32:57. No stand-by is ready to take its vote. Start it again, or add a node.",
		},
		"it lacks the setting, and keeps its vote": {
			func(c *oncelog.Cluster) { silence(c, 1); c.Nodes[1].MaxVoters = 0 },
			oncelog.Care, wounded, "n2 last responded at 14:32:57. If it has stopped, start it again with the same directory. " +
				"Otherwise, check its machine and the network.",
		},
		"the majority is lost": {func(c *oncelog.Cluster) { silence(c, 1, 2); c.Leader = "" }, oncelog.Bad, lost, noLeader},
		"this node may have missed the last votes": {
			func(c *oncelog.Cluster) { silence(c, 1, 2); c.Leader, c.Nodes[3].AppliedIndex = "", 9 },
			oncelog.Bad, lost, noLeader + " But first ask n4, which has newer data, and may name other voters: oncelog status --targets h:4",
		},
		"this node takes outdated voters for a majority": {
			func(c *oncelog.Cluster) { silence(c, 1); c.Leader, c.Nodes[3].AppliedIndex = "", 9 },
			oncelog.Bad, "2 of 3 voters, 1 stand-by, no leader, nothing can be stored.", "What is stored is safe. The nodes are choosing a leader. " +
				"If that takes long, ask n4, which has newer data, and may name other voters: oncelog status --targets h:4",
		},
		"the settings differ": {
			func(c *oncelog.Cluster) { c.Nodes[3].MaxVoters = 5 },
			oncelog.Care, well,
			"The setting max-voters is different on n4. The leader's value, 3, applies. Give all nodes the same value. " + upToDate,
		},
		"the leader lacks the setting": {
			func(c *oncelog.Cluster) { c.MaxVoters, c.Nodes[0].MaxVoters, c.Nodes[3].StandBy = 0, 0, false },
			oncelog.Care, "3 of 3 nodes, n1 leads, the cluster survives 1 failure.",
			"The setting max-voters is different on n2 and 2 other nodes. The leader has none, so the votes don't move. " +
				"Give all nodes the same value. " + upToDate,
		},
		"a far copy needs no max-voters": {
			func(c *oncelog.Cluster) {
				c.Nodes[3].StandBy, c.Nodes[3].NonVoting, c.Nodes[3].MaxVoters = false, true, 0
			},
			oncelog.Good, "3 of 3 voters, 1 non-voting node, n1 leads, the cluster survives 1 failure.", upToDate,
		},
		"a single voter has a far copy": {
			func(c *oncelog.Cluster) {
				c.Nodes[3].StandBy, c.Nodes[3].NonVoting = false, true
				c.Voters, c.FailureTolerance, c.Nodes = 1, 0, append(c.Nodes[:1], c.Nodes[3])
			},
			oncelog.Care, "1 of 1 voter, 1 non-voting node, n1 leads, one more failure stops writes.",
			"To survive a failure, the cluster needs three nodes. " +
				"Start 2 more nodes, each with its own name, an empty directory and --join HOST:7946.",
		},
		"one zone has the majority": {
			func(c *oncelog.Cluster) { c.Nodes[2].FailureZone = "z1" },
			oncelog.Care, well,
			"The zone z1 has 2 of the 3 voters, so writes stop if it fails. Spread the nodes evenly over at least three zones. " + upToDate,
		},
		"one zone has half of the votes": {
			func(c *oncelog.Cluster) { c.Voters, c.Nodes[3].Role, c.Nodes[3].StandBy = 4, oncelog.Follower, false },
			oncelog.Care, "4 of 4 voters, n1 leads, the cluster survives 1 failure.",
			"The zone z0 has 2 of the 4 voters, so writes stop if it fails. Spread the nodes evenly over at least three zones. " + upToDate,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := movingCluster()
			test.change(&f.Cluster)
			require.Equal(t, oncelog.Health{Tone: test.tone, Text: test.text, Advice: test.advice}, health.Of(f))
		})
	}
}

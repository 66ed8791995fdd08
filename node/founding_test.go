package node

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// newFounders returns the settings of three new nodes, n4 to n6, that join each other. Their output goes to a buffer.
func newFounders(t *testing.T, output *testlog.Buffer) (configs []Config) {
	t.Helper()
	join := []string{"127.0.0.4:7946", "127.0.0.5:7946", "127.0.0.6:7946"}
	for i, addr := range join {
		c := testNode(t, fmt.Sprint("n", i+4), slices.Clone(join)...)
		c.BootstrapExpect, c.GossipAddr = 3, addr
		c.Logger = slog.New(slog.NewTextHandler(output, nil))
		configs = append(configs, c)
	}
	return configs
}

// Three replicas become six, all with bootstrap-expect 3. The new ones can't reach the old ones for 10 s.
func TestNewNodesThatAreCutOffFoundNoSecondCluster(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := startCluster(t)
		requireStored(t, old[0].Node, "a")
		stored, _ := networks.Load(t)
		network := stored.(*simnet.Network)
		var output testlog.Buffer
		var added []*Node
		for _, c := range newFounders(t, &output) {
			for _, n := range old {
				c.Join = append(c.Join, n.GossipAddr())
				network.Block(c.Name, n.c.Name)
				network.Block(n.c.Name, c.Name)
			}
			added = append(added, start(t, c))
		}
		time.Sleep(10 * time.Second)
		network.Heal()

		awaitReady(t, added...)
		retried, err := added[0].Publish(t.Context(), someEvent("a"))
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, retried.Status)
		awaitStatus(t, old[0].Node, hasVoters(6))
	})
}

// The founder is the node with the lowest id, so it must also respect the join addresses of the other two.
func TestOneNodesSilentAddressStopsAFounding(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		const silent = "127.0.0.9:7946"
		var output testlog.Buffer
		configs := newFounders(t, &output)
		var ids []string
		for _, c := range configs {
			c.BootstrapExpect = 0
			n, err := New(c)
			require.NoError(t, err)
			ids = append(ids, n.ID())
			require.NoError(t, n.Close())
		}
		last := &configs[slices.Index(ids, slices.Max(ids))]
		last.Join = append(last.Join, silent)
		var nodes []*Node
		for _, c := range configs {
			nodes = append(nodes, start(t, c))
		}
		time.Sleep(20 * time.Second)
		for _, n := range nodes {
			require.Equal(t, uuid.Nil, n.dir.Identity().ClusterID)
		}
		require.Contains(t, output.String(), `waiting_for="a response from `+silent)
		require.Contains(t, output.String(), `waiting_for="node `+last.Name+`: it waits for a response from `+silent)

		other := testNode(t, "other")
		other.GossipAddr, other.ClusterName = silent, "other"
		start(t, other)
		begin := time.Now()
		awaitReady(t, nodes...)
		require.Less(t, time.Since(begin), 5*time.Second, "a waiting node retries more often than a member")
	})
}

// Two clusters were founded apart, and only one node's join addresses lead to the other cluster.
func TestTwoClustersThatShouldBeOneReportEachOther(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		first := startCluster(t)
		var output testlog.Buffer
		second := startCluster(t, func(c *Config) { c.Name, c.Logger = c.Name+"b", slog.New(slog.NewTextHandler(&output, nil)) })
		restartWith := func(join ...string) {
			require.NoError(t, second[0].Close())
			second[0].c.Join = join
			second[0].restart()
		}
		all := slices.Concat(first, second)

		restartWith(second[1].GossipAddr(), first[0].GossipAddr())
		for _, n := range all {
			awaitStatus(t, n.Node, func(c oncelog.Cluster) bool {
				return strings.Contains(c.SecondLog, "was founded separately") && c.Health.Tone == oncelog.Bad
			})
			requireStored(t, n.Node, n.c.Name)
		}
		require.Equal(t, len(second), strings.Count(output.String(), "two logs accept events"))

		restartWith(second[1].GossipAddr())
		for _, n := range all {
			awaitStatus(t, n.Node, func(c oncelog.Cluster) bool { return c.SecondLog == "" })
		}
	})
}

package admin

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/health"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestStatusSaysHowTheClusterIs(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, clitest.WoundedCluster()))
	require.Equal(t, `2 of 3 nodes, n3 leads, one more failure stops writes.
n2 last responded at 14:32:06. If it has stopped, start it again with the same
directory. Otherwise, check its machine and the network.

node  role      state        API              entry
n1    follower  up to date   127.0.0.1:8080  53,926
n2    follower  no response  127.0.0.1:8081  53,412
n3    leader    up to date   127.0.0.1:8082  53,926
n4    joining   catching up  127.0.0.1:8083       7
`, out.String())

	out.Reset()
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80, Color: true}, statusOptions{}, clitest.WoundedCluster()))
	require.Contains(t, out.String(), console.Orange+"2 of 3 nodes")
	require.Contains(t, out.String(), console.Blue+"n3"+console.Plain+"    leader ")

	out.Reset()
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{wide: true}, clitest.WoundedCluster()))
	require.Regexp(t, `(?m)^node .* behind  raft  gossip  disk free  version  id$`, out.String(), "not cut")
}

func TestStatusLeavesOutReplicasThatWereScaledAway(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	now := view.Nodes[0].SeenAt
	view.MaxVoters, view.FailureTolerance = 3, 1
	view.Nodes = append(view.Nodes, oncelog.Member{Name: "far", Role: oncelog.Nonvoter, NonVoting: true})
	view.Nodes[0].Role, view.Nodes[0].StandBy, view.Nodes[3].Role = oncelog.Nonvoter, true, oncelog.Follower
	for i := range view.Nodes {
		m := &view.Nodes[i]
		m.Status, m.SeenAt, m.Level, m.AppliedIndex, m.HTTPAddr = oncelog.Alive, now, true, 53_926, fmt.Sprintf("10.0.0.%d:8080", i+1)
		m.MaxVoters, m.FailureZone, m.StoreBytes, m.DiskFree = 3, fmt.Sprint("eu-", i), 1<<30, 9<<30
	}
	show := func(absent int, o statusOptions) string {
		shown := *view
		for i := range absent {
			gone := oncelog.Member{Name: fmt.Sprint("old", i), Role: oncelog.Nonvoter, StandBy: true, Status: oncelog.Failed}
			gone.MemoryWarning = "raise it"
			shown.Nodes = append(slices.Clip(shown.Nodes), gone)
		}
		shown.Health = health.Of(&oncelog.Frame{At: now, Cluster: shown, Stats: oncelog.Stats{Unique: 1}})
		var out strings.Builder
		require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, o, &shown))
		return out.String()
	}
	require.Equal(t, `3 of 3 voters, 1 stand-by, 1 non-voting node, n3 leads, the cluster survives 1
failure.
All nodes are up to date. 40 nodes without a vote don't respond. Only erasures
wait for them, until they return or are removed.

node  role        state       API             entry
n2    follower    up to date  10.0.0.2:8080  53,926
n3    leader      up to date  10.0.0.3:8080  53,926
n4    follower    up to date  10.0.0.4:8080  53,926
n1    stand-by    up to date  10.0.0.1:8080  53,926
far   non-voting  up to date  10.0.0.5:8080  53,926
Add --wide to list the 40 nodes without a vote that don't respond.

disk of  store    free     zone
n1       1.0 GiB  9.0 GiB  eu-0
n2       1.0 GiB  9.0 GiB  eu-1
n3       1.0 GiB  9.0 GiB  eu-2
n4       1.0 GiB  9.0 GiB  eu-3
far      1.0 GiB  9.0 GiB  eu-4
`, show(40, statusOptions{}))
	require.Contains(t, show(40, statusOptions{wide: true}), "old39  stand-by    no response")
	require.Contains(t, show(3, statusOptions{}), "old2  stand-by    no response")
}

// The others may be storing events without this node.
func TestStatusCallsNoNodeUpToDateWithoutALeader(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	view.Leader = ""
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, view))
	require.Contains(t, out.String(), "n1    follower  no leader")
}

// Programs must get the same state as people.
func TestStatusAsJSON(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out}, statusOptions{ClientOptions: cli.ClientOptions{Output: cli.OutputJSON}}, clitest.WoundedCluster()))
	require.True(t, json.Valid([]byte(out.String())))
	view, err := wire.Decode[oncelog.Cluster]([]byte(out.String()))
	require.NoError(t, err)
	require.Equal(t, clitest.WoundedCluster(), &view)
}

func TestStatusShowsCopiesAndDisks(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	view.Voters, view.Nodes = 1, view.Nodes[2:]
	leader, joiner := &view.Nodes[0], &view.Nodes[1]
	leader.StoreBytes, leader.DiskFree, leader.CopyLacksBytes = 60<<30, 40<<30, 20<<30
	joiner.StoreBytes, joiner.DiskFree = 1, 50<<30
	show := func(c oncelog.CopyStatus) string {
		joiner.Copy = &c
		view.Health = health.Of(&oncelog.Frame{At: leader.SeenAt, Cluster: *view, Stats: oncelog.Stats{Unique: 1}})
		var out strings.Builder
		require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, view))
		return strings.Join(strings.Fields(out.String()), " ")
	}
	out := show(oncelog.CopyStatus{Stage: oncelog.CopyReceiving, Bytes: 60 << 30, Done: 0.31, SecondsLeft: 400})
	require.Contains(t, out, "n4 is receiving a copy of the store: 31% of 60.0 GiB, about 7 minutes left")
	require.Contains(t, out, "Start 1 more node")
	require.Contains(t, out, "n4 joining copy 31%")
	require.Contains(t, out, "n3 60.0 GiB 40.0 GiB n4 0 MiB 50.0 GiB n3 has no room for a full copy")
	require.Equal(t, oncelog.Good, view.Health.Tone)

	out = show(oncelog.CopyStatus{Stage: oncelog.CopyNoRoom, NeededBytes: 61 << 30})
	require.Contains(t, out, "it needs 61.0 GiB of free disk space, and has 50.0 GiB")
	require.Equal(t, oncelog.Care, view.Health.Tone)
}

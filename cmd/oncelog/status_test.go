package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// wounded is a cluster where n2 is down and n4 is catching up.
func wounded() *oncelog.Cluster {
	now := time.Date(2026, 1, 1, 14, 32, 10, 0, time.UTC)
	view := &oncelog.Cluster{ID: "c", Leader: "n3", Term: 3, Voters: 3, Nodes: []oncelog.Member{
		{Name: "n1", Role: oncelog.Follower, Status: oncelog.Alive, Level: true, HTTPAddr: "127.0.0.1:8080", AppliedIndex: 53_926, SeenAt: now},
		{Name: "n2", Role: oncelog.Follower, Status: oncelog.Failed, HTTPAddr: "127.0.0.1:8081", AppliedIndex: 53_412, SeenAt: now.Add(-4 * time.Second)},
		{Name: "n3", Role: oncelog.Leader, Status: oncelog.Alive, Level: true, HTTPAddr: "127.0.0.1:8082", AppliedIndex: 53_926, SeenAt: now},
		{Name: "n4", Role: oncelog.Nonvoter, Status: oncelog.Alive, HTTPAddr: "127.0.0.1:8083", AppliedIndex: 7, SeenAt: now},
	}}
	view.Health = oncelog.HealthOf(&oncelog.Frame{At: now, Cluster: *view})
	return view
}

func TestStatusSaysHowTheClusterIs(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, wounded()))
	require.Equal(t, `2 of 3 nodes, n3 leads, one more failure stops writes.
n2 last responded at 14:32:06. If it has stopped, start it again with the same
directory. Otherwise, check its machine and the network.

node  role      state        API              entry
n1    follower  up to date   127.0.0.1:8080  53,926
n2    follower  no response  127.0.0.1:8081  53,412
n3    leader    up to date   127.0.0.1:8082  53,926
n4    nonvoter  catching up  127.0.0.1:8083       7
`, out.String())

	out.Reset()
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80, Color: true}, statusOptions{}, wounded()))
	require.Contains(t, out.String(), console.Orange+"2 of 3 nodes")
	require.Contains(t, out.String(), console.Blue+"n3"+console.Plain+"    leader ")

	out.Reset()
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{wide: true}, wounded()))
	require.Regexp(t, `(?m)^node .* behind  raft  gossip  disk free  version  id$`, out.String(), "not cut")
}

// The others may be storing events without this node.
func TestStatusCallsNoNodeUpToDateWithoutALeader(t *testing.T) {
	t.Parallel()
	view := wounded()
	view.Leader = ""
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, view))
	require.Contains(t, out.String(), "n1    follower  no leader")
}

func TestStatusShowsHowFarTheIndexIs(t *testing.T) {
	t.Parallel()
	view := wounded()
	view.Nodes[0].Index = &oncelog.IndexStatus{Fields: []string{"customer"}, From: 9001, Through: 9420, Behind: 580}
	view.Nodes[2].Index = &oncelog.IndexStatus{Fields: []string{"customer"}}
	require.Contains(t, do(t, "", "status", "--targets", fakeNode(t, view)).out, `
node  role      state        API              entry  index
n1    follower  up to date   127.0.0.1:8080  53,926  42%
n2    follower  no response  127.0.0.1:8081  53,412
n3    leader    up to date   127.0.0.1:8082  53,926  100%
`)

	view.Nodes[2].Index.Absent = []string{"customer"}
	out := do(t, "", "status", "--targets", fakeNode(t, view)).out
	require.Contains(t, out, "53,926  empty\n")
	require.Contains(t, out, `No recent event has the indexed field "customer".`)
}

func TestStatusNamesANodeThatIsShortOfMemory(t *testing.T) {
	t.Parallel()
	view := wounded()
	view.Nodes[2].MemoryWarning = "raise key-cache-mib"
	out := do(t, "", "status", "--targets", fakeNode(t, view)).out
	require.Contains(t, out, "\nn3 is short of memory: raise key-cache-mib.\n")
	require.Equal(t, 1, strings.Count(out, "short of memory"))
}

// Programs must get the same state as people.
func TestStatusAsJSON(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	require.NoError(t, showCluster(&console.Console{Out: &out}, statusOptions{clientOptions: clientOptions{output: outputJSON}}, wounded()))
	require.True(t, json.Valid([]byte(out.String())))
	view, err := wire.DecodeCluster([]byte(out.String()))
	require.NoError(t, err)
	require.Equal(t, wounded(), &view)
}

// fakeNode responds to GET /cluster, and returns its URL.
func fakeNode(t *testing.T, view *oncelog.Cluster) string {
	t.Helper()
	text, err := wire.AppendCluster(nil, view)
	require.NoError(t, err)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(text) }))
	t.Cleanup(node.Close)
	return node.URL
}

// Nodes that run but accept no events are named. If no node accepts events, the command fails.
func TestStatusOfFullDisks(t *testing.T) {
	t.Parallel()
	view := wounded()
	view.Nodes[0].DiskLow = true
	f := do(t, "", "status", "--targets", fakeNode(t, view))
	require.Equal(t, exitGood, f.status, "n3 takes events: %s", f.err)
	require.Regexp(t, `(?m)^n1 +follower +disk full `, f.out)

	for i := range view.Nodes {
		view.Nodes[i].DiskLow = true
	}
	f = do(t, "", "status", "--targets", fakeNode(t, view))
	require.Equal(t, exitFailed, f.status)
	require.Equal(t, "oncelog: no node accepts events\n", f.err)
}

// Two of three nodes were set up from scratch, and are asked first. Only the third one knows what
// to do.
func TestStatusIsThatOfTheNodeThatKnowsMost(t *testing.T) {
	t.Parallel()
	anew := fakeNode(t, &oncelog.Cluster{Health: oncelog.Health{Tone: oncelog.Bad, Text: "This node is not in a cluster yet."}})
	left := wounded()
	left.Leader, left.Health = "", oncelog.Health{Tone: oncelog.Bad, Text: "1 of 3 nodes, no leader."}
	await(t, exitFailed, `(?s)1 of 3 nodes, no leader\.\n.*the node that responded knows no leader`,
		"status", "--targets", strings.Join([]string{anew, silentNode(t), fakeNode(t, left), anew}, ","))
}

// The digest is the longest value, and is only useful as a whole.
func TestTheStatisticsFitATerminal(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	digest := strings.Repeat("0123456789abcdef", 4)
	require.NoError(t, showStats(&console.Console{Out: &text, Width: 80}, outputTable, &oncelog.Stats{Digest: "sha256:" + digest}))
	require.Contains(t, text.String(), "digest         "+digest+"\n")
}

func TestStatusShowsCopiesAndDisks(t *testing.T) {
	t.Parallel()
	view := wounded()
	view.Voters, view.Nodes = 1, view.Nodes[2:]
	leader, joiner := &view.Nodes[0], &view.Nodes[1]
	leader.StoreBytes, leader.DiskFree, leader.CopyLacksBytes = 60<<30, 40<<30, 20<<30
	joiner.StoreBytes, joiner.DiskFree = 1, 50<<30
	show := func(c oncelog.CopyStatus) string {
		joiner.Copy = &c
		view.Health = oncelog.HealthOf(&oncelog.Frame{At: leader.SeenAt, Cluster: *view, Stats: oncelog.Stats{Unique: 1}})
		var out strings.Builder
		require.NoError(t, showCluster(&console.Console{Out: &out, Width: 80}, statusOptions{}, view))
		return strings.Join(strings.Fields(out.String()), " ")
	}
	out := show(oncelog.CopyStatus{Stage: oncelog.CopyReceiving, Bytes: 60 << 30, Done: 0.31, SecondsLeft: 400})
	require.Contains(t, out, "n4 is receiving a copy of the store: 31% of 60.0 GiB, about 7 minutes left")
	require.Contains(t, out, "Start 1 more node")
	require.Contains(t, out, "n4 nonvoter copy 31%")
	require.Contains(t, out, "n3 60.0 GiB 40.0 GiB n4 0 MiB 50.0 GiB n3 has no room for a full copy")
	require.Equal(t, oncelog.Good, view.Health.Tone)

	out = show(oncelog.CopyStatus{Stage: oncelog.CopyNoRoom, NeededBytes: 61 << 30})
	require.Contains(t, out, "it needs 61.0 GiB of free disk space, and has 50.0 GiB")
	require.Equal(t, oncelog.Care, view.Health.Tone)
}

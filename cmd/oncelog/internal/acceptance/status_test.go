package acceptance

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestStatusShowsHowFarTheIndexIs(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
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
	view := clitest.WoundedCluster()
	view.Nodes[2].MemoryWarning = "raise key-cache-mib"
	out := do(t, "", "status", "--targets", fakeNode(t, view)).out
	require.Contains(t, out, "\nn3 is short of memory: raise key-cache-mib.\n")
	require.Equal(t, 1, strings.Count(out, "short of memory"))
}

func TestStatusShowsWhatIsSlow(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	view.Nodes[2].Slow = &oncelog.Slowness{Cause: oncelog.SlowDisk, Millis: 50, OthersMillis: 2}
	view.BrokenLinks = []oncelog.BrokenLink{{Nodes: [2]string{"n1", "n2"}}}
	result := do(t, "", "status", "--targets", fakeNode(t, view))
	require.Zero(t, result.status)
	require.Contains(t, result.out, `
node  role      state        API              entry
n1    follower  broken link  127.0.0.1:8080  53,926
n2    follower  broken link  127.0.0.1:8081  53,412
n3    leader    slow disk    127.0.0.1:8082  53,926
`)

	view.BrokenLinks = append(view.BrokenLinks, oncelog.BrokenLink{Nodes: [2]string{"n2", "n3"}})
	out := do(t, "", "status", "--targets", fakeNode(t, view)).out
	require.Contains(t, out, "n2    follower  broken link")
	require.Equal(t, 1, strings.Count(out, "broken link"), "both links are n2's")
}

func TestStatusAddsUpTheConflictsOfAllNodes(t *testing.T) {
	t.Parallel()
	view, at := clitest.WoundedCluster(), time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)
	view.Nodes[0].Conflicts = &oncelog.ConflictStatus{Topics: []oncelog.TopicConflicts{
		{Topic: "usage", Count: 1200, At: at.Add(time.Hour), Position: 7001}, {Topic: "order", Count: 1, At: at, Position: 3},
	}}
	view.Nodes[1].Conflicts = &oncelog.ConflictStatus{Topics: []oncelog.TopicConflicts{{Topic: "usage", Count: 5, At: at, Position: 9}}}
	result := do(t, "", "status", "--targets", fakeNode(t, view))
	require.Zero(t, result.status)
	require.Contains(t, result.out, `"oncelog get 7001"`)
	require.Regexp(t, `\nusage +1,205 +2026-03-01T10:00:00Z +7001\norder +1 +2026-03-01T09:00:00Z +3\n`, result.out)
}

// fakeNode responds to GET /cluster, and returns its URL.
func fakeNode(t *testing.T, view *oncelog.Cluster) string {
	t.Helper()
	text, err := wire.Encode(view)
	require.NoError(t, err)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(text) }))
	t.Cleanup(node.Close)
	return node.URL
}

// Nodes that run but accept no events are named. If no node accepts events, the command fails.
func TestStatusOfFullDisks(t *testing.T) {
	t.Parallel()
	view := clitest.WoundedCluster()
	view.Nodes[0].DiskLow = true
	f := do(t, "", "status", "--targets", fakeNode(t, view))
	require.Equal(t, cli.ExitGood, f.status, "n3 takes events: %s", f.err)
	require.Regexp(t, `(?m)^n1 +follower +disk full `, f.out)

	for i := range view.Nodes {
		view.Nodes[i].DiskLow = true
	}
	f = do(t, "", "status", "--targets", fakeNode(t, view))
	require.Equal(t, cli.ExitFailed, f.status)
	require.Equal(t, "oncelog: no node accepts events\n", f.err)
}

// Two of three nodes were set up from scratch, and are asked first. Only the third one knows what
// to do.
func TestStatusIsThatOfTheNodeThatKnowsMost(t *testing.T) {
	t.Parallel()
	anew := fakeNode(t, &oncelog.Cluster{Health: oncelog.Health{Tone: oncelog.Bad, Text: "This node is not in a cluster yet."}})
	left := clitest.WoundedCluster()
	left.Leader, left.Health = "", oncelog.Health{Tone: oncelog.Bad, Text: "1 of 3 nodes, no leader."}
	await(t, cli.ExitFailed, `(?s)1 of 3 nodes, no leader\.\n.*the node that responded knows no leader`,
		"status", "--targets", strings.Join([]string{anew, silentNode(t), fakeNode(t, left), anew}, ","))
}

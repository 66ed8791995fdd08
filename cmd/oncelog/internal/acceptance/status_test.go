package acceptance

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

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

//go:build long

package page

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	endBrowser := browsertest.Share()
	code := nodetest.Main{M: m}.Run()
	if err := endBrowser(); err != nil {
		fmt.Fprintln(os.Stderr, "ending Chromium:", err)
		code = 1
	}
	os.Exit(code)
}

// startForPage starts a cluster for a test with a browser.
func startForPage(t *testing.T, o cluster.Options) *cluster.Cluster {
	t.Helper()
	browsertest.Chromium(t)
	if o.Nodes != 1 { // The default is three.
		o.RaftProfile = node.RaftSlow // A browser uses enough CPU time to cause an election.
	}
	return rig.Start(t, nodetest.Program(t), o)
}

// shellOutput runs a command line of oncelog against a node, and returns its standard output.
func shellOutput(t *testing.T, n *cluster.Node, line string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(nodetest.Program(t))+":"+os.Getenv("PATH"), "ONCELOG_TARGETS="+n.URL())
	var messages strings.Builder
	cmd.Stderr = &messages
	out, err := cmd.Output()
	require.NoError(t, err, "%s: %s", line, &messages)
	return string(out)
}

// publishPayloads publishes one event for each payload.
func publishPayloads(t *testing.T, n *cluster.Node, topic string, payloads ...string) {
	t.Helper()
	var events []oncelog.Event
	for _, payload := range payloads {
		id := fmt.Sprint(time.Now().UnixNano(), "-", len(events))
		events = append(events, oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Now(), Payload: []byte(payload)})
	}
	_, err := n.Client().PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

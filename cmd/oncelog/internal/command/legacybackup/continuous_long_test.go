//go:build long

package legacybackup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
)

func TestAnEventThatIsErasedBeforeItsExportCallsForABackup(t *testing.T) {
	t.Parallel()
	clitest.RequireRclone(t)
	log := startEmbeddedNode(t)
	publish := func(ids ...string) {
		for _, id := range ids {
			_, err := log.Publish(t.Context(), oncelog.Event{Topic: "usage", EventID: id, Source: "test", Timestamp: time.Now(), Payload: []byte(`{}`)})
			require.NoError(t, err)
		}
	}
	b, h := continuousBackup{dir: t.TempDir(), to: t.TempDir()}, new(history)
	publish("e1")
	require.NoError(t, b.exportFrom(t.Context(), nil, log, h))
	require.Zero(t, h.gaps)
	publish("e2", "e3")
	_, err := log.Erase(t.Context(), oncelog.Erasure{IDs: []uint64{2}})
	require.NoError(t, err)
	require.NoError(t, b.exportFrom(t.Context(), nil, log, h))
	require.Equal(t, 1, h.gaps)
}

// startEmbeddedNode starts a node in this process, and returns its client.
func startEmbeddedNode(t *testing.T) *client.Client {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	n, err := node.New(node.Config{Name: "n1", DataDir: t.TempDir(), HTTPAddr: anyPort, RaftAddr: anyPort, GossipAddr: anyPort, BootstrapExpect: 1})
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- n.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-ended) })
	require.NoError(t, n.WaitReady(t.Context()))
	log, err := n.Client()
	require.NoError(t, err)
	t.Cleanup(log.Close)
	return log
}

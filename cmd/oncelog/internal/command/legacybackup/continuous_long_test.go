//go:build long

package legacybackup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

func TestAnEventThatIsErasedBeforeItsExportCallsForABackup(t *testing.T) {
	t.Parallel()
	clitest.RequireRclone(t)
	log := clustertest.Start(t, clustertest.WithNodes(1)).Client()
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

package node

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

// With Raft's own transfer, the second attempt blocks all writes until the follower has caught up
// (hashicorp/raft#696).
func TestRepeatedTransfersToANodeThatIsBehindStopNoWrites(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		behind := others[0]
		behind.faults.shut()
		_, err := leader.Publish(t.Context(), someEvent("missed"))
		require.NoError(t, err)

		for range 2 {
			_, err = leader.service().TransferLeadership(t.Context(), behind.c.Name)
			require.ErrorIs(t, err, oncelog.ErrUnavailable)
		}
		_, err = leader.commit(raftfsm.EncodeOpen(leader.dir.Identity().ClusterID))
		require.NoError(t, err, "the leader accepts commands")

		behind.faults.open()
		require.Equal(t, behind.c.Name, handOver(t, leader.Node, behind.c.Name))
	})
}

// A follower needs a copy of the store, and one of the leader's tables is corrupted. The leader must
// find that out, report it, and let the intact node send the copy.
func TestALeaderWithACorruptedStoreHandsOver(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, at := range map[string]func(size int64) int64{
		"the follower rejects the copy": func(size int64) int64 { return size / 2 },
		"the checkpoint fails":          func(size int64) int64 { return size - 2 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes := startCluster(t, func(c *Config) {
					c.SnapshotBytes, c.TrailingBytes = 1<<20, 1
				})
				leader, others := leaderOf(t, nodes)
				lagging, intact := others[0], others[1]
				require.NoError(t, lagging.Close())
				outrun(t, leader, lagging)
				table := largestTable(t, leader.c.DataDir)
				corruptInPlace(t, table, at(sizeOf(t, table)))

				lagging.restart()
				require.EventuallyWithT(t, func(c *assert.CollectT) {
					view, err := intact.service().Cluster(t.Context())
					require.NoError(c, err)
					require.Equal(c, intact.c.Name, view.Leader)
					for _, m := range view.Nodes {
						require.True(c, m.Level, m.Name)
						if m.Name == leader.c.Name {
							require.Contains(c, m.Problem, table)
							require.Contains(c, m.Problem, "empty data directory")
						} else {
							require.Empty(c, m.Problem)
						}
					}
				}, time.Minute, 50*time.Millisecond)
				require.NoError(t, leader.Node.failed(), "the others may need its vote")
			})
		})
	}
}

// outrun publishes until the leader's log no longer has the entries that a stopped node needs. The
// events are random, so that they take up most of the store.
func outrun(t *testing.T, leader, stopped *restartable) {
	t.Helper()
	events := make([]oncelog.Event, 500)
	for batch := range 6 {
		for i := range events {
			events[i] = someEvent(fmt.Sprint(batch, "-", i))
			events[i].Payload = fmt.Appendf(nil, `{"text":%q}`, strings.Repeat(rand.Text(), 20))
		}
		_, err := leader.publish(t.Context(), events)
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool {
		first, err := leader.group.Log.FirstIndex()
		return err == nil && first > stopped.group.LastIndex()+1
	}, time.Minute, 10*time.Millisecond, "the log is truncated")
}

func largestTable(t *testing.T, dir string) string {
	t.Helper()
	tables, err := filepath.Glob(filepath.Join(dir, "store", "gen-*", "*.sst"))
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	return slices.MaxFunc(tables, func(a, b string) int { return int(sizeOf(t, a) - sizeOf(t, b)) })
}

// corruptInPlace changes a file in place, because a running node has it open.
func corruptInPlace(t *testing.T, path string, at int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{b[0] ^ 1}, at)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

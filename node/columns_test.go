package node

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func awaitColumns(t *testing.T, n *Node, covered, uncovered uint64) {
	t.Helper()
	require.Eventually(t, func() bool {
		c := n.status().Columns
		return c != nil && c.Covered == covered && c.Uncovered == uncovered
	}, time.Minute, 20*time.Millisecond)
}

func indexDir(c Config) string { return filepath.Join(c.DataDir, "store", "index") }

// Two nodes stay up, and one is down during the erasure.
func TestAnErasureReachesTheColumnsOfEveryNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, columns := range map[string][]string{"the setting stays": {"password"}, "the setting is removed": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes := startCluster(t, func(c *Config) { c.Columns = []string{"password"} })
				leader, others := leaderOf(t, nodes)
				down := others[0]
				_, id := publishPassword(t, leader.Node)
				for i := range 5 {
					_, err := leader.Publish(t.Context(), someEvent(strconv.Itoa(i)))
					require.NoError(t, err)
				}
				for _, n := range nodes {
					awaitColumns(t, n.Node, id+5, 0)
					require.True(t, hasPassword(t, indexDir(n.c)))
				}

				require.NoError(t, down.Close())
				_, err := leader.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
				require.NoError(t, err)
				down.c.Columns = columns
				down.restart()
				awaitPending(t, leader.Node)
				for _, n := range nodes {
					require.False(t, hasPassword(t, n.c.DataDir), n.c.Name)
				}

				// The status may be a second old, so only a new event shows that the files are new.
				_, err = leader.Publish(t.Context(), someEvent("later"))
				require.NoError(t, err)
				for _, n := range nodes {
					if n.c.Columns != nil {
						awaitColumns(t, n.Node, id+6, 0)
					}
					require.False(t, hasPassword(t, n.c.DataDir), "the new files of %s", n.c.Name)
					totals, err := n.local().Aggregate(t.Context(), oncelog.Aggregation{By: []string{"password"}}, oncelog.Linearizable)
					require.NoError(t, err)
					require.Equal(t, []oncelog.Row{{By: []oncelog.Value{{Null: true}}, Count: 6}}, totals.Rows)
					require.Equal(t, uint64(1), totals.Erased)
				}
			})
		})
	}
}

func TestTheStatusAndTheMetricsShowTheColumns(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	c.Columns = []string{"value", "valeu"}
	c.DiskReserve = 1 << 20
	var free atomic.Uint64
	free.Store(1 << 40)
	c.store = func(o *store.Options) { o.FS = measuredDisk{vfs.Default, &free} }
	c.free = func() (uint64, error) { return 1 << 40, nil }
	n := start(t, c)
	awaitReady(t, n)
	awaitColumns(t, n, 0, 0)
	_, err := n.service().PublishBatch(t.Context(), []oncelog.Event{someEvent("a"), someEvent("b"), someEvent("c")})
	require.NoError(t, err)
	awaitColumns(t, n, 3, 0)
	require.Eventually(t, func() bool { return slices.Equal(n.status().Columns.Absent, []string{"valeu"}) }, time.Minute, 20*time.Millisecond)
	require.Nil(t, n.status().Index)
	require.InDelta(t, 1, metric(t, n, "oncelog_store_columns_covered_ratio", ""), 0)
	require.InDelta(t, 1, metric(t, n, "oncelog_store_columns_absent_fields", ""), 0)

	free.Store(uint64(c.DiskReserve) * 5 / 4) // so that building pauses
	_, err = n.Publish(t.Context(), someEvent("d"))
	require.NoError(t, err)
	awaitColumns(t, n, 3, 1)
	require.Equal(t, &oncelog.ColumnStatus{Fields: c.Columns, Covered: 3, Uncovered: 1, Since: 1, Absent: []string{"valeu"}}, n.status().Columns)
	require.InDelta(t, 0.75, metric(t, n, "oncelog_store_columns_covered_ratio", ""), 0)
}

func TestColumnsCountInTheDiskUsageButNotInACopy(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	c.Columns = []string{"value"}
	n := start(t, c)
	awaitReady(t, n)
	_, err := n.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
	awaitColumns(t, n, 1, 0)
	paths, err := filepath.Glob(filepath.Join(indexDir(c), "*"))
	require.NoError(t, err)
	require.Len(t, paths, 1)
	file, err := os.Stat(paths[0])
	require.NoError(t, err)

	// The store's own size can still change between two readings.
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		size, err := n.group.Store.Size()
		require.NoError(collect, err)
		s := membership.Status{DiskFree: 1}
		n.addSpace(&s)
		require.Equal(collect, size+uint64(file.Size()), s.StoreBytes)
		require.Equal(collect, size+uint64(n.config.DiskReserve)-1, s.CopyLacksBytes)
		require.InDelta(collect, s.StoreBytes, metric(t, n, "oncelog_store_size_bytes", ""), 0)
	}, time.Minute, 50*time.Millisecond)
}

package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// indexEntries counts the entries in all files of a node's index, from their sizes.
func indexEntries(t *testing.T, c Config) (entries int64) {
	t.Helper()
	const emptyFile, entry = 8288, 6
	paths, err := filepath.Glob(filepath.Join(c.DataDir, "store", "index", "*"))
	require.NoError(t, err)
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil { // else it has just been replaced
			entries += max(0, info.Size()-emptyFile) / entry
		}
	}
	return entries
}

func TestAnErasureReachesTheIndexOfANodeThatWasDown(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) { c.Index = []string{"password"} })
		leader, others := leaderOf(t, nodes)
		down := others[0]
		_, id := publishPassword(t, leader.Node) // no other event has the field
		for i := range 5 {
			_, err := leader.Publish(t.Context(), someEvent(strconv.Itoa(i)))
			require.NoError(t, err)
		}
		for _, n := range nodes {
			testenv.Eventually(t, func() bool { return n.Node.status().Index.Through == id+5 }, time.Minute, 20*time.Millisecond)
			require.Positive(t, indexEntries(t, n.c))
		}

		require.NoError(t, down.Close())
		_, err := leader.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
		require.NoError(t, err)
		require.Equal(t, int64(1), indexEntries(t, down.c))
		down.restart()
		awaitPending(t, leader.Node)
		for _, n := range nodes {
			require.Zero(t, indexEntries(t, n.c))
		}
		for _, n := range nodes {
			testenv.Eventually(t, func() bool { return n.Node.status().Index.Through == id+5 }, time.Minute, 20*time.Millisecond)
			require.Zero(t, indexEntries(t, n.c), "the new file has no entry either")
		}
	})
}

func TestTheStatusNamesAnIndexedFieldThatNoEventHas(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	c.Index = []string{"passcode", "password"}
	n := start(t, c)
	awaitReady(t, n)
	awaitAbsent := func(want string) {
		t.Helper()
		require.Eventually(t, func() bool {
			status, _ := json.Marshal(n.status().Index)
			return strings.Contains(string(status), `"absent":`+want)
		}, time.Minute, 50*time.Millisecond)
	}
	_, err := n.Publish(t.Context(), someEvent("first"))
	require.NoError(t, err)
	awaitAbsent(`["passcode","password"]`)
	publishPassword(t, n)
	awaitAbsent(`["passcode"]`)
}

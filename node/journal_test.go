package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/raftlog"
)

func usesJournal(n *Node) bool {
	generation, _ := n.group.Log.GetUint64(journal.GenerationKey)
	return generation != 0
}

// awaitJournal waits until a node writes to a journal.
func awaitJournal(t *testing.T, n *Node) {
	t.Helper()
	testenv.Eventually(t, func() bool { return usesJournal(n) }, time.Minute, 5*time.Millisecond, "the journal starts")
}

func journalOf(c Config) string { return filepath.Join(c.DataDir, raftlog.JournalFile) }

// requireNoJournal checks that a stopped node has drained its journal.
func requireNoJournal(t *testing.T, c Config) {
	t.Helper()
	identity, err := os.ReadFile(filepath.Join(c.DataDir, datadir.IdentityFile))
	require.NoError(t, err)
	require.Contains(t, string(identity), `"version": 1,`)
	require.NoFileExists(t, journalOf(c))
}

// crashWithJournal publishes an event on a new node, and crashes it. It returns where the Raft log ends.
func crashWithJournal(t *testing.T, c Config) (last uint64) {
	t.Helper()
	n, err := New(c)
	require.NoError(t, err)
	awaitJournal(t, n)
	awaitReady(t, n)
	_, err = n.Publish(t.Context(), someEvent("before the crash"))
	require.NoError(t, err)
	require.NoError(t, n.Crash())
	has, err := datadir.HasJournal(c.DataDir)
	require.NoError(t, err)
	require.True(t, has)
	require.FileExists(t, journalOf(c))
	return n.group.LastIndex()
}

func requireEventSurvived(t *testing.T, n *Node) {
	t.Helper()
	awaitReady(t, n)
	r, err := n.Publish(t.Context(), someEvent("before the crash"))
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, r.Status)
}

func TestAStopLeavesNoJournal(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	last := crashWithJournal(t, c)
	v, err := Verify(t.Context(), c.DataDir, nil)
	require.NoError(t, err)
	require.GreaterOrEqual(t, v.LastIndex, last)

	n := start(t, c)
	requireEventSurvived(t, n)
	awaitJournal(t, n)
	require.NoError(t, n.Close())
	requireNoJournal(t, c)
}

func TestAStopAfterAnErrorLeavesNoJournal(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, err := New(c)
	require.NoError(t, err)
	awaitJournal(t, n)
	n.fail(oncelog.ErrCorrupt)
	require.ErrorIs(t, n.Close(), oncelog.ErrCorrupt)
	awaitReleased(t, c.DataDir)
	requireNoJournal(t, c)
}

// Someone mixes up the files of two nodes. That must cost nothing once the right file is back.
func TestAnotherNodesLogLeavesTheJournalAlone(t *testing.T) {
	t.Parallel()
	c, other := testNode(t, "alone"), testNode(t, "alone")
	crashWithJournal(t, c)
	n := start(t, other)
	awaitReady(t, n)
	require.NoError(t, n.Close())
	own, theirs := filepath.Join(c.DataDir, raftlog.File), filepath.Join(other.DataDir, raftlog.File)
	require.NoError(t, errors.Join(os.Rename(own, own+".aside"), os.Rename(theirs, own)))

	_, err := New(c)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.NoError(t, os.Rename(own+".aside", own))
	requireEventSurvived(t, start(t, c))
}

func TestDisableJournalStillReplaysOne(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		crashWithJournal(t, c)
		c.DisableJournal = true
		n := start(t, c)
		requireEventSurvived(t, n)
		require.Never(t, func() bool { return usesJournal(n) }, 5*journalPoll, 10*time.Millisecond)
		require.NoError(t, n.Crash())
		requireNoJournal(t, c)
	})
}

func TestTheJournalWaitsForRoomOnTheDisk(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "format-1")
		c.DataDir = firstFormat(t)
		var free atomic.Uint64
		c.free = func() (uint64, error) { return free.Load(), nil }
		n := start(t, c)
		require.Never(t, func() bool { return usesJournal(n) }, 20*journalPoll, 10*time.Millisecond)
		free.Store(1 << 40)
		awaitJournal(t, n)
	})
}

// Holds and refused events are only in the Raft log, and the journal keeps them long after they have moved on.
func TestErasuresReachTheJournal(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nodes, ctx := startCluster(t, func(c *Config) { c.purgePause = time.Hour }), t.Context()
	n := nodes[0].Node
	awaitReady(t, n)
	log, err := client.New([]string{"http://" + n.Addr()})
	require.NoError(t, err)
	defer log.Close()
	_, err = log.CreateMeter(ctx, tokensMeter)
	require.NoError(t, err)
	forget := func() {
		_, err := log.ForgetRows(ctx, "tokens", []string{"customer=" + password})
		require.NoError(t, err)
		awaitPending(t, n)
	}
	var id uint64
	for _, s := range []struct {
		what         string
		write, erase func()
	}{
		{"an event", func() { _, id = publishPassword(t, n) }, func() { eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{id}}) }},
		{"a refused event", func() { pendingAfterRefusal(t, n, "refused", password) }, forget},
		{"a hold", func() {
			_, err := n.local().Hold(ctx, oncelog.Hold{Event: usageEvent("held", password, 1, "100"), Holder: "test"})
			require.NoError(t, err)
		}, forget},
	} {
		for _, member := range nodes {
			awaitJournal(t, member.Node)
		}
		s.write()
		awaitSameState(t, nodes)
		for _, member := range nodes {
			data, err := os.ReadFile(journalOf(member.c))
			require.NoError(t, err)
			require.Contains(t, string(data), password, "%s passes through the journal", s.what)
		}
		s.erase()
		for _, member := range nodes {
			require.False(t, hasPassword(t, member.c.DataDir), "%s is still on %s", s.what, member.c.Name)
		}
	}
}

// peers.json makes the survivor the only source of the log, so it needs everything in its journal.
func TestARecoveryKeepsTheEntriesOfTheJournal(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		survivor := nodes[0]
		awaitJournal(t, survivor.Node)
		awaitReady(t, survivor.Node)
		_, err := survivor.Publish(t.Context(), someEvent("before the crash"))
		require.NoError(t, err)
		awaitSameState(t, nodes)
		peers := fmt.Sprintf(`[{"id":%q,"address":%q}]`, survivor.ID(), survivor.raftAddr())
		for _, n := range nodes {
			require.NoError(t, n.Crash())
		}
		require.NoError(t, os.WriteFile(filepath.Join(survivor.c.DataDir, "peers.json"), []byte(peers), 0o600))
		survivor.restart()
		requireEventSurvived(t, survivor.Node)
	})
}

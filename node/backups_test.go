package node

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/place"
)

func backingUp(to place.Place) func(*Config) {
	return func(c *Config) { c.BackupTo, c.BackupEvery = to, 50*time.Millisecond }
}

// aloneWith returns the configuration of a single node with backups.
func aloneWith(t *testing.T, to place.Place) Config {
	t.Helper()
	c := testNode(t, "alone")
	backingUp(to)(&c)
	return c
}

// startAlone starts a node that the test may stop in any way.
func startAlone(t *testing.T, c Config) *Node {
	t.Helper()
	n, err := New(c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Crash() })
	awaitReady(t, n)
	return n
}

func awaitBackup(t *testing.T, n *Node, holds func(*oncelog.BackupStatus) bool) (b oncelog.BackupStatus) {
	t.Helper()
	testenv.Eventually(t, func() bool {
		view, err := n.service().Cluster(t.Context())
		if err != nil || view.Backup == nil {
			return false
		}
		b = *view.Backup
		return holds(&b)
	}, time.Minute, 10*time.Millisecond, "the backup's status is ", &b)
	return b
}

// copiedState is a state that was reported as copied.
type copiedState struct {
	Entry, Position uint64
	Digest          string
}

func awaitCopied(t *testing.T, n *Node) (copied copiedState) {
	t.Helper()
	// A node that has started on another port adds an entry for that, up to a second later.
	testenv.Eventually(t, func() bool {
		return strings.Contains(fmt.Sprint(n.group.FSM.Configuration().Servers), n.raftAddr())
	}, time.Minute, 10*time.Millisecond, "the node's address is noted")
	require.NoError(t, n.group.CatchUp(t.Context()))
	awaitBackup(t, n, func(b *oncelog.BackupStatus) bool {
		state, digest := n.group.FSM.State()
		copied = copiedState{state.Applied.Index, state.Unique, digest.String()}
		return b.CopiedEntry == copied.Entry
	})
	return copied
}

func publishNew(t *testing.T, n *Node, ids ...string) {
	t.Helper()
	for _, id := range ids {
		_, err := n.Publish(t.Context(), someEvent(id))
		require.NoError(t, err)
	}
}

// brokenPlace denies all writes while it's broken.
type brokenPlace struct {
	place.Place
	isBroken atomic.Bool
}

func (p *brokenPlace) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if p.isBroken.Load() {
		return fs.ErrPermission
	}
	return p.Place.Put(ctx, name, content, size)
}

func requireOneFolder(t *testing.T, p place.Place, fulls int) {
	t.Helper()
	folders, err := InspectBackups(t.Context(), p)
	require.NoError(t, err)
	require.Len(t, folders, 1)
	require.Equal(t, fulls, folders[0].FullBackups)
	require.Len(t, folders[0].Ranges, fulls)
}

func TestAllNodesKeepWhatIsNotCopied(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		to := &brokenPlace{Place: place.Directory(t.TempDir())}
		nodes := startCluster(t, func(c *Config) {
			backingUp(to)(c)
			c.SnapshotBytes, c.TrailingBytes, c.CatchUpBytes = 128<<10, 1, -1
		})
		all := &absence{t: t, present: nodes}
		copied := awaitCopied(t, nodes[0].Node)
		all.await("all know what is copied", func(n *restartable) bool { return n.neededForBackup() >= copied.Entry })

		to.isBroken.Store(true)
		_, id := publishPassword(t, nodes[0].Node)
		_, err := nodes[0].service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
		require.NoError(t, err)
		all.publish(2)
		all.await("only the backups need the entries", func(n *restartable) bool {
			return n.group.Truncation.WouldDrop(copied.Entry+3) && n.group.Store.AllPurged() >= n.group.FSM.PurgeDue()
		})
		leader, others := leaderOf(t, nodes)
		require.NoError(t, leader.Crash())
		leader.restart()
		b := awaitBackup(t, others[0].Node, func(b *oncelog.BackupStatus) bool { return b.Warning != "" })
		require.Zero(t, b.CopiedThrough)
		awaitPending(t, others[0].Node, "n1", "n2", "n3")

		to.isBroken.Store(false)
		want := awaitCopied(t, others[0].Node)
		awaitPending(t, others[0].Node)
		requireOneFolder(t, to, 1)
		require.False(t, hasPassword(t, requireRestores(t, to, want)))
	})
}

func TestAPurgeWaitsForThePlaceOnlySoLong(t *testing.T) {
	t.Parallel()
	to := &brokenPlace{Place: place.Directory(t.TempDir())}
	c := aloneWith(t, to)
	c.purgePatience = time.Second
	n := startAlone(t, c)
	awaitCopied(t, n)
	to.isBroken.Store(true)
	_, id := publishPassword(t, n)
	eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{id}})
	require.NoError(t, n.Crash())
	require.False(t, hasPassword(t, c.DataDir))

	to.isBroken.Store(false)
	requireRestores(t, to, awaitCopied(t, startAlone(t, c)))
	requireOneFolder(t, to, 2)
}

func TestAStopCopiesTheRest(t *testing.T) {
	t.Parallel()
	to := &brokenPlace{Place: place.Directory(t.TempDir())}
	c := aloneWith(t, to)
	c.BackupEvery, c.lastCopyTimeout = time.Hour, time.Second
	n := startAlone(t, c)
	awaitBackup(t, n, func(b *oncelog.BackupStatus) bool { return b.CopiedEntry > 0 })
	to.isBroken.Store(true)
	publishNew(t, n, "a")
	require.ErrorContains(t, n.Close(), "the changes after position 0")

	to.isBroken.Store(false)
	c.lastCopyTimeout = time.Minute
	n = startAlone(t, c)
	awaitBackup(t, n, func(b *oncelog.BackupStatus) bool { return b.CopiedThrough == 1 })
	publishNew(t, n, "b")
	require.NoError(t, n.Close())
	require.EqualValues(t, 2, restoreLatest(t, to).Position)
}

func TestTheLastLeaderCopiesTheRestWithoutAMajority(t *testing.T) {
	t.Parallel()
	to := place.Directory(t.TempDir())
	nodes := startCluster(t, func(c *Config) { c.BackupTo, c.BackupEvery, c.lastCopyTimeout = to, time.Hour, time.Minute })
	leader, others := leaderOf(t, nodes)
	awaitBackup(t, leader.Node, func(b *oncelog.BackupStatus) bool { return b.CopiedEntry > 0 })
	publishNew(t, leader.Node, "a")
	for _, n := range others {
		require.NoError(t, n.Close())
	}
	require.Eventually(t, func() bool { return leader.leaderTerm() == 0 }, time.Minute, 10*time.Millisecond)
	require.NoError(t, leader.Close())
	require.EqualValues(t, 1, restoreLatest(t, to).Position)
	require.Len(t, filesIn(t, to.String(), ".stopped"), 1, "only the node that writes records its stop")

	err := RestoreIfEmpty(t.Context(), aloneWith(t, to))
	require.ErrorContains(t, err, "cluster of 3 nodes")
}

func TestNothingIsWrittenToADirectoryWithoutItsMarker(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "mount")
	require.NoError(t, os.Mkdir(dir, 0o700))
	c := aloneWith(t, place.Directory(dir))
	n := startAlone(t, c)
	awaitCopied(t, n)
	require.NoError(t, n.Crash())
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Mkdir(dir, 0o700))

	n = startAlone(t, c)
	publishNew(t, n, "a")
	b := awaitBackup(t, n, func(b *oncelog.BackupStatus) bool { return b.Warning != "" })
	marker := filepath.Join(dir, "oncelog-backups")
	require.Contains(t, b.Warning, "touch "+marker)
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, files)

	require.NoError(t, os.WriteFile(marker, nil, 0o600))
	requireRestores(t, c.BackupTo, awaitCopied(t, n))
}

func TestARolledBackDiskGetsItsOwnFolder(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := aloneWith(t, place.Directory(t.TempDir()))
	n := startAlone(t, c)
	awaitCopied(t, n)
	require.NoError(t, n.Crash())
	older := filepath.Join(t.TempDir(), "older")
	require.NoError(t, os.CopyFS(older, os.DirFS(c.DataDir)))
	n = startAlone(t, c)
	publishNew(t, n, "first history")
	first := awaitCopied(t, n)
	require.NoError(t, n.Crash())

	// Without backups, the older disk reaches the same index in the same term.
	c.DataDir = older
	without := c
	without.BackupTo = nil
	n = startAlone(t, without)
	publishNew(t, n, "second history", "and more")
	require.NoError(t, n.Crash())
	second := awaitCopied(t, startAlone(t, c))

	_, err := Restore(t.Context(), RestoreConfig{From: c.BackupTo, DataDir: t.TempDir()})
	require.ErrorContains(t, err, "--log")
	folders, err := InspectBackups(t.Context(), c.BackupTo)
	require.NoError(t, err)
	for i, want := range []copiedState{first, second} {
		r, err := Restore(t.Context(), RestoreConfig{
			From: c.BackupTo, DataDir: t.TempDir(), Folder: folders[i].Name, UntilEntry: want.Entry,
		})
		require.NoError(t, err)
		require.Equal(t, want, stateOf(r))
	}
}

func TestARecoveredLogReplacesItsOldFolder(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		to := place.Directory(t.TempDir())
		nodes := startCluster(t, backingUp(to))
		survivor := nodes[0]
		publishNew(t, survivor.Node, "before")
		awaitCopied(t, survivor.Node)
		for _, n := range nodes {
			require.NoError(t, n.Crash())
		}
		peers := fmt.Appendf(nil, `[{"id":%q,"address":%q}]`, survivor.ID(), survivor.c.RaftAddr)
		require.NoError(t, os.WriteFile(filepath.Join(survivor.c.DataDir, "peers.json"), peers, 0o600))
		survivor.restart()
		publishNew(t, survivor.Node, "after")
		requireRestores(t, to, awaitCopied(t, survivor.Node))
		require.Empty(t, survivor.backupReport().Warnings)
		require.EqualValues(t, 2, restoreLatest(t, to).Position)
	})
}

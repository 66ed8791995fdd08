package node

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/place"
)

// liveOnce starts a single node, publishes some events, and stops it.
func liveOnce(t *testing.T, c Config, ids ...string) copiedState {
	t.Helper()
	n := startAlone(t, c)
	publishNew(t, n, ids...)
	copied := awaitCopied(t, n)
	require.NoError(t, n.Close())
	return copied
}

// startAndDecide starts a single node, and returns an error if it yields to another log.
func startAndDecide(t *testing.T, c Config) (*Node, error) {
	t.Helper()
	n, err := New(c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Crash() })
	return n, n.guard.Await(t.Context())
}

// startFenced starts a single node that must yield to a log in its backups.
func startFenced(t *testing.T, c Config) *Node {
	t.Helper()
	n, err := startAndDecide(t, c)
	require.ErrorContains(t, err, "this log is fenced: the backups show")
	return n
}

func restoreNewest(t *testing.T, from place.Place) (Restored, error) {
	return Restore(t.Context(), RestoreConfig{From: from, DataDir: t.TempDir()})
}

// undoLaterEvents returns a running node with ten events, and the settings of a restored one with five of them.
func undoLaterEvents(t *testing.T, c Config) (old *Node, undone Config) {
	t.Helper()
	old, undone = startAlone(t, c), aloneWith(t, c.BackupTo)
	publishNew(t, old, "a", "b", "c", "d", "e")
	before := awaitCopied(t, old)
	publishNew(t, old, "f", "g", "h", "i", "j")
	awaitCopied(t, old)
	_, err := Restore(t.Context(), RestoreConfig{From: c.BackupTo, DataDir: undone.DataDir, Name: undone.Name, UntilEntry: before.Entry})
	require.NoError(t, err)
	return old, undone
}

func TestARestoreThatIsCalledOffIsNotRestored(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		old, undone := undoLaterEvents(t, c)
		require.NoError(t, old.Close())
		liveOnce(t, undone)

		liveOnce(t, c)
		_, err := restoreNewest(t, c.BackupTo)
		require.ErrorContains(t, err, "several histories", "the start may have been an accident")

		old = startAlone(t, c)
		publishNew(t, old, "k")
		want := awaitCopied(t, old)
		awaitBackup(t, old, func(b *oncelog.BackupStatus) bool { return b.Warning == "" })
		r, err := restoreNewest(t, c.BackupTo)
		require.NoError(t, err)
		require.EqualValues(t, 11, r.Position)
		require.Equal(t, want, stateOf(r))
	})
}

func TestALateEventOnlyFencesAPlainRestore(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		old, undone := undoLaterEvents(t, c)
		plain := aloneWith(t, c.BackupTo)
		require.NoError(t, RestoreIfEmpty(t.Context(), plain))
		publishNew(t, old, "a webhook", "another webhook")
		require.NoError(t, old.Close())
		require.NoError(t, startFenced(t, plain).Close())

		n, err := startAndDecide(t, undone)
		require.NoError(t, err)
		b := awaitBackup(t, n, func(b *oncelog.BackupStatus) bool { return b.CopiedEntry > 0 })
		require.Contains(t, b.Warning, "positions 11 to 12")
		require.NoError(t, n.Close())

		liveOnce(t, c, "after the first start")
		startFenced(t, undone)
	})
}

func TestAnOldMachineYieldsToARunningUndo(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		old, undone := undoLaterEvents(t, c)
		require.NoError(t, old.Close())
		n := startAlone(t, undone)
		awaitCopied(t, n)

		setFormerMembers(t, c, n.raftAddr())
		c.startsEarly = false
		_, err := startAndDecide(t, c)
		require.ErrorContains(t, err, "it was accepting events when this one started")
		publishNew(t, n, "f")
	})
}

func TestARestoreAsksAfterAnUnfence(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		old, undone := undoLaterEvents(t, c)
		require.NoError(t, old.Close())
		liveOnce(t, undone, "only in the restored log")

		old = startFenced(t, c)
		_, err := old.service().Unfence(t.Context(), false)
		require.NoError(t, err)
		awaitReady(t, old)
		awaitCopied(t, old)
		_, err = restoreNewest(t, c.BackupTo)
		require.ErrorContains(t, err, "several histories")
	})
}

func TestAnElectionOrAnOutageInTheOldClusterCallsNoRestoreOff(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		to := place.Directory(t.TempDir())
		nodes := startCluster(t, backingUp(to))
		leader, _ := leaderOf(t, nodes)
		before := awaitCopied(t, leader.Node)
		publishNew(t, leader.Node, "a mistake")
		awaitCopied(t, leader.Node)
		undone := aloneWith(t, to)
		_, err := Restore(t.Context(), RestoreConfig{From: to, DataDir: undone.DataDir, Name: undone.Name, UntilEntry: before.Entry})
		require.NoError(t, err)
		forgetFormerMembers(t, undone)
		liveOnce(t, undone)

		requireUndone := func() {
			t.Helper()
			awaitCopied(t, leader.Node)
			r, err := restoreNewest(t, to)
			require.NoError(t, err)
			require.Zero(t, r.Position)
			require.Contains(t, fmt.Sprint(r.Warnings), "has kept running")
		}
		first, others := leaderOf(t, nodes)
		require.NoError(t, first.Close())
		leader, others = leaderOf(t, others)
		requireUndone()

		// After an outage, the log opens again. The first leader is behind, so the node that kept running wins.
		require.NoError(t, others[0].Close())
		require.Eventually(t, func() bool { return leader.guard.MayAccept(oncelog.ErrUnavailable) != nil }, time.Minute, 10*time.Millisecond)
		first.restart()
		awaitReady(t, leader.Node)
		requireUndone()
	})
}

func TestHostsThatTakeTurnsStoreAPaymentOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := aloneWith(t, place.Directory(t.TempDir()))
		b := aloneWith(t, a.BackupTo)
		liveOnce(t, a, "first")
		require.NoError(t, RestoreIfEmpty(t.Context(), b))
		liveOnce(t, b)
		liveOnce(t, a, "payment")

		n := startFenced(t, b)
		_, err := n.Publish(t.Context(), someEvent("payment"))
		require.ErrorContains(t, err, "restore it into an empty data directory")
		require.NoError(t, n.Close())

		b.DataDir = t.TempDir()
		require.NoError(t, RestoreIfEmpty(t.Context(), b))
		receipt, err := startAlone(t, b).Publish(t.Context(), someEvent("payment"))
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, receipt.Status)
	})
}

// After the snapshot, the old machine still writes the checkpoint of its stop.
func TestAQuietMachineMovesByASnapshotOfItsDisk(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		n := startAlone(t, c)
		publishNew(t, n, "before")
		awaitCopied(t, n)
		require.NoError(t, n.Crash()) // files can't be copied at one instant while the node runs
		moved := aloneWith(t, c.BackupTo)
		require.NoError(t, os.CopyFS(moved.DataDir, os.DirFS(c.DataDir)))
		liveOnce(t, c)

		want := liveOnce(t, moved, "after")
		r, err := restoreNewest(t, c.BackupTo)
		require.NoError(t, err)
		require.Equal(t, want.Position, r.Position)
		require.Empty(t, r.Warnings)
		require.NoError(t, RestoreIfEmpty(t.Context(), aloneWith(t, c.BackupTo)))
	})
}

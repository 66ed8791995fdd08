package node

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/place"
)

func TestARestoreListsTheBranchesOfAClone(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		dir, clones := t.TempDir(), t.TempDir()
		c, clone := aloneWith(t, place.Directory(dir)), aloneWith(t, place.Directory(clones))
		n := startAlone(t, c)
		awaitCopied(t, n)
		require.NoError(t, n.Crash())
		// The clone's files only reach the place later, so that neither node sees the other's at its start.
		require.NoError(t, os.CopyFS(clone.DataDir, os.DirFS(c.DataDir)))
		require.NoError(t, os.CopyFS(clones, os.DirFS(dir)))
		var want, got []copiedState
		for i, c := range []Config{c, clone} {
			n = startAlone(t, c)
			publishNew(t, n, []string{"a", "b", "c"}[i:]...)
			want = append(want, awaitCopied(t, n))
			require.NoError(t, n.Crash())
		}
		for _, path := range filesIn(t, clones, ".segment") {
			require.NoError(t, os.Rename(path, filepath.Join(dir, strings.TrimPrefix(path, clones))))
		}

		err := RestoreIfEmpty(t.Context(), aloneWith(t, c.BackupTo))
		require.ErrorContains(t, err, "several histories")
		for _, branch := range regexp.MustCompile(`\S+@\w+`).FindAllString(err.Error(), -1) {
			r, err := Restore(t.Context(), RestoreConfig{From: c.BackupTo, DataDir: t.TempDir(), Folder: branch})
			require.NoError(t, err)
			got = append(got, stateOf(r))
		}
		require.ElementsMatch(t, want, got)
	})
}

// moveToNewHost restores a single node, and lets it live until it has published some events.
func moveToNewHost(t *testing.T, to place.Place, ids ...string) {
	t.Helper()
	c := aloneWith(t, to)
	require.NoError(t, RestoreIfEmpty(t.Context(), c))
	n := startAlone(t, c)
	publishNew(t, n, ids...)
	awaitCopied(t, n)
	require.NoError(t, n.Close())
}

func TestANodeThatReturnsToItsOldDiskIsFenced(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		n := startAlone(t, c)
		_, id := publishPassword(t, n)
		_, err := n.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
		require.NoError(t, err)
		awaitCopied(t, n)
		require.NoError(t, n.Close())
		moveToNewHost(t, c.BackupTo, "payment")

		returnToOldDisk := func() *Node {
			n := startFenced(t, c)
			_, err := n.Publish(t.Context(), someEvent("payment"))
			require.ErrorContains(t, err, "oncelog unfence")
			view, err := n.service().Cluster(t.Context())
			require.NoError(t, err)
			require.Empty(t, view.LostChanges, "the other log has the erasure")
			return n
		}
		require.NoError(t, returnToOldDisk().Crash())
		n = returnToOldDisk()
		_, err = n.service().Unfence(t.Context(), false)
		require.NoError(t, err)
		require.NoError(t, n.Crash())
		publishNew(t, startAlone(t, c), "a person has decided")
	})
}

// forgetFormerMembers keeps a restored node from reaching the old cluster.
func forgetFormerMembers(t *testing.T, c Config) {
	t.Helper()
	setFormerMembers(t, c)
}

// setFormerMembers sets where a stopped node will look for related logs.
func setFormerMembers(t *testing.T, c Config, addrs ...string) {
	t.Helper()
	dir, err := datadir.Open(c.DataDir, c.Name)
	require.NoError(t, err)
	require.NoError(t, dir.Update(func(own *datadir.Identity) { own.Former = addrs }))
	require.NoError(t, dir.Close())
}

func TestASurvivorIsFencedWhenItsMajorityReturnsAfterARestore(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		to := place.Directory(t.TempDir())
		survivor, others := leaderOf(t, startCluster(t, backingUp(to)))
		require.NoError(t, others[0].Crash())
		publishNew(t, survivor.Node, "so the first node can't win an election")
		awaitCopied(t, survivor.Node)
		require.NoError(t, others[1].Crash())
		require.Eventually(t, func() bool { return survivor.guard.MayAccept(oncelog.ErrUnavailable) != nil }, time.Minute, 50*time.Millisecond)

		c := aloneWith(t, to)
		_, err := Restore(t.Context(), RestoreConfig{From: to, DataDir: c.DataDir, Name: c.Name})
		require.NoError(t, err)
		forgetFormerMembers(t, c)
		restored := startAlone(t, c)
		publishNew(t, restored, "payment")
		awaitCopied(t, restored)

		others[0].restart()
		require.ErrorContains(t, survivor.guard.Await(t.Context()), "the backups show")
	})
}

func TestANodeStartsWhileItsPlaceIsGone(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := aloneWith(t, place.Directory(dir))
		n := startAlone(t, c)
		awaitCopied(t, n)
		require.NoError(t, n.Crash())
		require.NoError(t, os.RemoveAll(dir))
		publishNew(t, startAlone(t, c), "a")
	})
}

func TestAnOldMachinesElectionBlocksNoRestore(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		for range 2 {
			n := startAlone(t, c)
			awaitCopied(t, n)
			require.NoError(t, n.Close())
			moveToNewHost(t, c.BackupTo)
		}
	})
}

func TestTheStatusListsAnErasureThatARestoreHasMissed(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		to := place.Directory(t.TempDir())
		old, restored := startAlone(t, aloneWith(t, to)), aloneWith(t, to)
		publishNew(t, old, "a")
		awaitCopied(t, old)
		require.NoError(t, RestoreIfEmpty(t.Context(), restored))
		_, err := old.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}, Reason: "a private matter"}, "")
		require.NoError(t, err)
		awaitCopied(t, old)
		require.NoError(t, old.Crash())
		b := awaitBackup(t, startAlone(t, restored), func(b *oncelog.BackupStatus) bool { return b.CopiedEntry > 0 })
		require.Contains(t, b.Warning, "erase the event at position 1")
		require.NotContains(t, b.Warning, "private")
	})
}

func TestShortLivesLetOldBackupsExpire(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		n := startAlone(t, c)
		awaitCopied(t, n)
		lived := n.group.Tick()
		require.NoError(t, n.Close())
		c = aloneWith(t, c.BackupTo)
		require.NoError(t, RestoreIfEmpty(t.Context(), c))
		require.GreaterOrEqual(t, startAlone(t, c).group.FSM.Tick(), lived)
	})
}

func TestTheLeaderReadsAFullBackupBack(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		for _, isDamaged := range []bool{false, true} {
			dir := t.TempDir()
			c := aloneWith(t, place.Directory(dir))
			n := startAlone(t, c)
			awaitCopied(t, n)
			require.NoError(t, n.Crash())
			path := filesIn(t, dir, ".backup")[0]
			if isDamaged {
				data, err := os.ReadFile(path)
				require.NoError(t, err)
				data[len(data)/2]++
				require.NoError(t, os.WriteFile(path, data, 0o600))
			}
			c.Clock = func() time.Time { return time.Now().AddDate(0, 0, 8) }
			b := awaitBackup(t, startAlone(t, c), func(b *oncelog.BackupStatus) bool { return !b.VerifiedAt.IsZero() })
			require.Equal(t, isDamaged, strings.Contains(b.Warning, filepath.Base(path)), b.Warning)
		}
	})
}

func TestARestoreSaysWhyItHasLessThanItsTimeAsksFor(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		for _, life := range []struct {
			ahead time.Duration
			want  string
		}{{0, "the backups end at"}, {time.Hour, "clock seems to have been ahead"}} {
			c.Clock = func() time.Time { return time.Now().Add(life.ahead) }
			n := startAlone(t, c)
			publishNew(t, n, life.want)
			awaitCopied(t, n)
			require.NoError(t, n.Crash())
			r, err := Restore(t.Context(), RestoreConfig{From: c.BackupTo, DataDir: t.TempDir(), Until: time.Now()})
			require.NoError(t, err)
			require.EqualValues(t, 1, r.Position)
			require.Contains(t, fmt.Sprint(r.Warnings), life.want)
		}
	})
}

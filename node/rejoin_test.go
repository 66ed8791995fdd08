package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
)

// forgetStandBy stops the only stand-by, and waits until the cluster has removed it.
func (f *fleet) forgetStandBy() *restartable {
	f.t.Helper()
	_, others := f.roles()
	gone := others[0]
	f.publish(gone)
	awaitRecorded(f.t, gone.Node)
	f.stop(gone)
	f.awaitMembers(3)
	return gone
}

// requireKeptFiles requires that a node refuses to start, and still has its identity and its store.
func requireKeptFiles(t *testing.T, n *restartable, c Config, kind error, reason string) {
	t.Helper()
	started, err := New(c)
	if err == nil {
		require.NoError(t, started.Crash())
	}
	require.ErrorIs(t, err, kind)
	require.ErrorContains(t, err, reason)
	identity, err := os.ReadFile(filepath.Join(c.DataDir, datadir.IdentityFile))
	require.NoError(t, err)
	require.Contains(t, string(identity), n.ID())
	require.DirExists(t, filepath.Join(c.DataDir, "store"))
}

func TestAForgottenNodeJoinsAsANewOne(t *testing.T) {
	inFleet(t, 4, forgetsSoon, func(t *testing.T, f *fleet) {
		gone := f.forgetStandBy()
		id := gone.ID()

		notes := filepath.Join(gone.c.DataDir, "notes.txt")
		require.NoError(t, os.WriteFile(notes, nil, 0o600))
		requireKeptFiles(t, gone, gone.c, ErrForgotten, "it also contains notes.txt")
		require.NoError(t, os.Remove(notes))

		gone.restart()
		require.NotEqual(t, id, gone.ID())
		awaitReady(t, gone.Node)
		f.requireIntact()
	})
}

func TestAForgottenNodeKeepsItsFilesWithoutJoin(t *testing.T) {
	inFleet(t, 4, forgetsSoon, func(t *testing.T, f *fleet) {
		gone := f.forgetStandBy()
		alone := gone.c
		alone.Join = nil
		requireKeptFiles(t, gone, alone, ErrLeft, "start with an empty data directory")
		requireKeptFiles(t, gone, gone.c, ErrLeft, "start with an empty data directory") // it's marked as left now
	})
}

func TestAForgottenNodeKeepsItsFilesUntilALeaderConfirms(t *testing.T) {
	inFleet(t, 4, forgetsSoon, func(t *testing.T, f *fleet) {
		gone := f.forgetStandBy()
		for _, a := range f.running() {
			for _, b := range f.running() {
				f.network.Block(a.c.Name, b.c.Name)
			}
		}
		requireKeptFiles(t, gone, gone.c, ErrForgotten, "no leader has confirmed")
		f.network.Heal()
		gone.restart()
		awaitReady(t, gone.Node)
	})
}

func TestAForgottenNodeKeepsEventsThatItsClusterHasLost(t *testing.T) {
	testenv.Long(t)
	inFleet(t, 4, forgetsSoon, func(t *testing.T, f *fleet) {
		voters, others := f.roles()
		f.stop(f.all...)
		copies := t.TempDir()
		for _, n := range voters {
			require.NoError(t, os.CopyFS(filepath.Join(copies, n.c.Name), os.DirFS(n.c.DataDir)))
		}
		for _, n := range f.all {
			n.restart()
		}
		f.publish(others[0])
		time.Sleep(time.Second)
		f.stop(f.all...)

		for _, n := range voters {
			n.c.DataDir = filepath.Join(copies, n.c.Name)
			require.NoError(t, os.Chmod(n.c.DataDir, 0o700))
			n.restart()
		}
		for range 20 {
			f.publish(voters[0])
		}
		f.awaitMembers(3)
		requireKeptFiles(t, others[0], others[0].c, ErrForgotten, "the cluster lacks changes that this node has")
	})
}

func TestANodeThatIsForgottenWhileItRunsRejoinsAtItsNextStart(t *testing.T) {
	inFleet(t, 4, forgetsSoon, func(t *testing.T, f *fleet) {
		_, others := f.roles()
		cut := others[0]
		f.isolate(cut)
		f.awaitMembers(3)
		f.network.Heal()
		require.ErrorIs(t, cut.Run(t.Context()), ErrForgotten)
		cut.restart()
		awaitReady(t, cut.Node)
		f.awaitMembers(4)
	})
}

func TestOnlyADeadNodeRejoinsAfterItWasToldToLeave(t *testing.T) {
	inFleet(t, 5, func(c *Config) { c.MaxVoters = 3 }, func(t *testing.T, f *fleet) {
		dead, alive := f.all[3], f.all[4]
		f.crash(dead)
		for _, n := range []*restartable{dead, alive} {
			_, err := f.leader().Leave(t.Context(), n.c.Name, true)
			require.NoError(t, err)
		}
		require.NoError(t, alive.Run(t.Context()))
		requireKeptFiles(t, alive, alive.c, ErrLeft, "cannot be used again")
		dead.restart()
		awaitReady(t, dead.Node)
	})
}

func TestANodeThatHasStartedOverNeverFoundsACluster(t *testing.T) {
	inFleet(t, 4, forgetsSoon, func(t *testing.T, f *fleet) {
		gone := f.forgetStandBy()
		gone.restart()
		f.crash(gone)
		f.isolate(gone)
		gone.c.Join = nil // so it would found a cluster alone
		gone.restart()
		time.Sleep(30 * time.Second)
		require.Empty(t, gone.group.Voters())
		f.network.Heal()
	})
}

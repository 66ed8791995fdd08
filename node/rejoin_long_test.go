//go:build long

package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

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

func TestANodeThatIsForgottenBeforeItHasCaughtUpRejoins(t *testing.T) {
	inFleet(t, 3, forgetsSoon, func(t *testing.T, f *fleet) {
		_, err := f.all[0].publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		leader := f.leader()
		f.network.Throttle(leader.c.Name, "n4", 20<<10)
		slow := f.start()
		f.awaitMembers(4)
		f.crash(slow)
		require.NotEmpty(t, slow.dir.Identity().Cluster())
		require.Zero(t, slow.dir.Identity().MemberAt)
		id := slow.ID()
		f.awaitMembers(3)

		f.network.Heal()
		slow.restart()
		require.ErrorIs(t, slow.Run(t.Context()), ErrForgotten)
		slow.restart()
		require.NotEqual(t, id, slow.ID())
		awaitReady(t, slow.Node)
	})
}

package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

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

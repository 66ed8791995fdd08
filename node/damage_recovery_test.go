package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// One node is dead, and a file of one survivor is damaged. The operator lists both survivors in
// peers.json. If the damaged one stops, the operator repeats the recovery without it.
func TestARecoveryWithOneDamagedFileLosesNothing(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Parallel()
	survivable := []string{"raft.db newest meta page", "raft.db older"}
	c := crashCluster(t, true, true)
	for _, d := range allDamages() {
		mustRun := slices.Contains(survivable, d.String())
		if !mustRun && d.String() != "raft.db deleted" && os.Getenv(damageVariable) != "all" {
			continue
		}
		t.Run(d.String(), func(t *testing.T) {
			victim, intact := c.restore(t, c.victim), c.restore(t, c.intact)
			d.apply(t, victim.c.DataDir, filepath.Join(c.images, "older"))
			writePeers(t, victim.c.DataDir, c.peers)
			writePeers(t, intact.c.DataDir, c.peers)
			intact.restart()
			defer func() { require.NoError(t, intact.Close()) }()
			n, stopped := newAgain(t, victim.c)
			if stopped == nil {
				defer func() { _ = n.Close() }() // it returns the error that has stopped it
				if stopped = c.recovers(t, n); stopped != nil {
					_ = n.Close() // as its process would end
				}
			}
			if stopped != nil {
				require.False(t, mustRun, "the damaged survivor has stopped: %v", stopped)
				require.ErrorContains(t, stopped, "an empty directory")
				require.NoError(t, intact.Close())
				writePeers(t, intact.c.DataDir, peersFile(intact))
				intact.restart()
			}
			c.requireAll(t, intact.Node)
		})
	}
}

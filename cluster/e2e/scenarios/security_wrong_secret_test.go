package scenarios

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/security"
)

// newSecretFile creates a file with a new secret.
func newSecretFile(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	return file
}

// securedProcesses is like rig.Processes, but the cluster has a secret.
func securedProcesses(t *testing.T) *cluster.Cluster {
	t.Helper()
	return rig.Start(t, nodetest.Program(t), cluster.Options{SecretFile: newSecretFile(t)})
}

// A node with another secret, or without one, can't join, and must log the reason within seconds.
func TestANodeWithAnotherSecretSaysSo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := securedProcesses(t)
	for says, config := range map[string]security.Config{
		"the other node has another cluster secret":                  {SecretFile: newSecretFile(t)},
		"the other node has a cluster secret, and this one has none": {},
	} {
		stranger := rig.New(t, nodetest.Program(t), cluster.Options{Nodes: 1})
		n := stranger.Nodes()[0]
		rig.Spec(n).Security, rig.Spec(n).BootstrapExpect, rig.Spec(n).Name = config, 0, "n4"
		for _, other := range c.Nodes() {
			rig.Spec(n).Join = append(rig.Spec(n).Join, rig.Spec(other).GossipAddr)
		}
		began := time.Now()
		require.NoError(t, n.Start())
		awaitSaid(t, stranger, says, []*cluster.Node{n})
		t.Logf("after %s", time.Since(began))
	}
	requireMembers(t, c, membersOf(t, c))
	require.NoError(t, c.Check(t.Context()))
}

package cluster

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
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

// securedProcesses is like processes, but the cluster has a secret.
func securedProcesses(t *testing.T) *Cluster {
	t.Helper()
	c, err := StartProcesses(t.Context(), nodetest.Program(t), Options{Timeout: patience, Dir: t.TempDir(), SecretFile: newSecretFile(t)})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	return c
}

// A node with another secret, or without one, can't join, and must log the reason within seconds.
func TestANodeWithAnotherSecretSaysSo(t *testing.T) {
	t.Parallel()
	c := securedProcesses(t)
	for says, config := range map[string]security.Config{
		"the other node has another cluster secret":                  {SecretFile: newSecretFile(t)},
		"the other node has a cluster secret, and this one has none": {},
	} {
		stranger, err := NewProcesses(nodetest.Program(t), Options{Timeout: patience, Nodes: 1, Dir: t.TempDir()})
		require.NoError(t, err)
		nodetest.CloseLater(t, stranger)
		n := stranger.nodes[0]
		n.spec.Security, n.spec.BootstrapExpect, n.spec.Name = config, 0, "n4"
		for _, other := range c.nodes {
			n.spec.Join = append(n.spec.Join, other.spec.GossipAddr)
		}
		began := time.Now()
		require.NoError(t, n.Start())
		awaitSaid(t, stranger, says, []*Node{n})
		t.Logf("after %s", time.Since(began))
	}
	requireMembers(t, c, membersOf(t, c))
	require.NoError(t, c.Check(t.Context()))
}

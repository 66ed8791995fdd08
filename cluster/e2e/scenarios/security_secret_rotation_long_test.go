//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
)

// restartAll restarts the nodes one after another with another configuration, while the load is
// running.
func (tr *trial) restartAll(ctx context.Context, t *testing.T, config security.Config) {
	t.Helper()
	c := tr.cluster
	require.NoError(t, tr.meter.WaitAcked(ctx, 500))
	tr.meter.ResetGap()
	for _, n := range c.Nodes() {
		require.NoError(t, n.Stop(ctx))
		rig.Spec(n).Security = config
		n.Client().Close()
		require.NoError(t, rig.Hooks.Reconnect(n))
		require.NoError(t, n.Start())
		require.NoError(t, c.WaitReady(ctx))
		require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+500), "writes go on")
	}
	t.Logf("longest gap %s", tr.meter.LongestGap())
}

// A running cluster gets a secret through two rolling restarts. Clients that know all nodes must
// not see an error, whether they connected before the first restart or after it.
func TestARunningClusterGetsASecret(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	secret := security.Config{SecretFile: newSecretFile(t)}
	for _, insecure := range []bool{true, false} {
		// In the first round, the clients have no secret. In the second round, they do.
		tr := newTrial(t, c, steady)
		report := tr.run(t, func(ctx context.Context) {
			secret.Insecure = insecure
			tr.restartAll(ctx, t, secret)
		})
		require.Empty(t, report.Errors)
		tr.verify(t, report)
	}
	_, err := client.New([]string{"http://" + rig.Spec(c.Nodes()[0]).HTTPAddr})
	require.NoError(t, err)
}

// A running cluster changes its secret without a restart. Nothing may be lost.
func TestARunningClusterChangesItsSecret(t *testing.T) {
	t.Parallel()
	c := securedProcesses(t)
	file := rig.Spec(c.Nodes()[0]).Security.SecretFile
	next := func(ctx context.Context) {
		secrets, err := security.Next(file)
		require.NoError(t, err)
		require.NoError(t, c.Await(ctx, "all nodes to have the secrets", func(ctx context.Context) error {
			return poll.Each(c.Alive(), func(n *cluster.Node) error { return checkSecrets(ctx, n, c, secrets.IDs()) })
		}))
		for _, n := range c.Nodes() {
			n.Client().Close()
			require.NoError(t, rig.Hooks.Reconnect(n))
		}
	}
	next(t.Context())
	secrets, err := security.Read(file)
	require.NoError(t, err)
	// The clients have both certificates, and the token that remains valid.
	publisher, err := client.New(c.Targets(), client.WithAuthority(secrets.APIAuthorities()), client.WithToken(secrets[1].RootToken()))
	require.NoError(t, err)
	defer publisher.Close()
	tr := newTrialBy(t, c, publisher, steady)
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, 500))
		tr.meter.ResetGap()
		for range 2 {
			next(ctx)
			require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+500), "writes go on")
		}
		t.Logf("longest gap %s", tr.meter.LongestGap())
	})
	require.Empty(t, report.Errors)
	tr.verify(t, report)
	for _, n := range c.Nodes() {
		require.Equal(t, 1, n.Runs())
	}
}

// checkSecrets returns an error unless the node sees that all nodes have the secrets with the given
// ids.
func checkSecrets(ctx context.Context, n *cluster.Node, c *cluster.Cluster, ids []string) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	// During the change, the node's certificate may belong to either secret.
	if err := rig.Hooks.Reconnect(n); err != nil {
		return err
	}
	defer n.Client().Close()
	view, err := n.Client().Cluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range view.Nodes {
		if !slices.Equal(m.Secrets, ids) {
			return fmt.Errorf("%s has the secrets %v", m.Name, m.Secrets)
		}
	}
	if len(view.Nodes) != len(c.Nodes()) {
		return errors.New("not all nodes are there")
	}
	return nil
}

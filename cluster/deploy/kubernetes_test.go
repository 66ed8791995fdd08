//go:build long

package deploy_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// The nodes of kubernetes.yaml form a cluster in three containers that are configured like its
// pods. The test replaces them one after another, as an upgrade does, and no client may see an
// error. One of them returns with another address, and one without its volume. A node that waits
// for the others must pass its liveness probe, or Kubernetes would keep restarting it.
func TestKubernetesInContainers(t *testing.T) {
	k := newKubernetes(t)
	k.start(0)
	k.await(0, k.container.StartupProbe)
	require.True(t, k.passes(0, k.container.LivenessProbe))
	require.False(t, k.passes(0, k.container.ReadinessProbe), "it waits for the others")
	k.start(1)
	k.start(2)
	k.awaitReady()
	require.Contains(t, k.run("docker", "exec", k.podName(0), "/oncelog", "status"), "3 of 3 nodes")
	for _, name := range []string{"oncelog", "oncelog.default", "oncelog.default.svc.cluster.local", "oncelog-1.oncelog-nodes"} {
		require.NoError(t, k.certifies(1, name), name)
	}

	k.publishDuring(func(load *load) {
		for pod := len(k.targets) - 1; pod >= 0; pod-- {
			k.stop(pod)
			load.goesOn()
			if pod == 1 {
				k.addresses[pod] += 10
			}
			k.start(pod)
			k.awaitReady()
			load.goesOn()
		}
		k.stop(0)
		k.run("docker", "volume", "rm", k.volumeName("data", 0))
		k.start(0)
		k.awaitReady()
		require.Eventually(t, func() bool {
			c := ask(k.project, k.targets, func(ctx context.Context, c *client.Client) (oncelog.Cluster, error) { return c.Cluster(ctx) })
			return c.Voters == 3 && c.FailureTolerance == 1 && len(c.Nodes) == 3
		}, time.Minute, 100*time.Millisecond, "the new node has the old one's place")
	})

	for pod := range k.targets {
		k.stop(pod)
		k.addresses[pod] += 20
	}
	for pod := range k.targets {
		k.start(pod)
	}
	k.awaitReady()
}

//go:build long

package deploy_test

import (
	"bytes"
	"context"
	"regexp"
	"slices"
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
	k := newKubernetes(t, "kubernetes.yaml")
	t.Parallel() // only now that it has its image and its subnet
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

	k.stop(0, 1, 2)
	for pod := range k.targets {
		k.addresses[pod] += 20
	}
	for pod := range k.targets {
		k.start(pod)
	}
	k.awaitReady()

	requireRestoreJobWorks(k)
}

// requireRestoreJobWorks saves a backup with the CronJob, loses all nodes, and restores them with the Job.
func requireRestoreJobWorks(k *kubernetes) {
	t := k.t
	stats := func(pod int) oncelog.Stats {
		return ask(k.project, k.targets[pod:pod+1], func(ctx context.Context, c *client.Client) (oncelog.Stats, error) {
			return c.Stats(ctx, oncelog.Linearizable)
		})
	}
	events := stats(0).Unique
	require.Positive(t, events)
	nightly, restore := readPod(t, "kubernetes-backup.yaml"), readPod(t, "kubernetes-restore.yaml")
	said, err := k.job(nightly, nightly.Containers[0].Args...).CombinedOutput()
	require.NoError(t, err, "%s", said)
	// This also needs the image's own /tmp.
	piped, err := k.command(t.Context(), "docker", "run", "--rm", "--network", k.name, "--env", "ONCELOG_CLUSTER_SECRET", k.name,
		"backup", "save", "-", "--targets", "https://oncelog-0.oncelog-nodes:8080").Output()
	require.NoError(t, err)
	k.stop(0, 1, 2)
	for pod := range k.targets {
		k.run("docker", "volume", "rm", k.volumeName("data", pod))
	}

	run := func(file string, input []byte) ([]byte, error) {
		args := slices.Clone(restore.Containers[0].Args)
		args[2] = file
		job := k.job(restore, args...)
		job.Stdin = bytes.NewReader(input)
		return job.CombinedOutput()
	}
	said, err = run("/backups/NAME.backup", nil)
	require.Error(t, err)
	listed := regexp.MustCompile(`(?m)^  (\S+\.backup)$`).FindSubmatch(said)
	require.NotNil(t, listed, "without the right name, the job lists the backups: %s", said)

	said, err = run("-", piped)
	require.NoError(t, err, "%s", said)
	k.run("docker", "volume", "rm", k.volumeName("data", 0))
	said, err = run("/backups/"+string(listed[1]), nil)
	require.NoError(t, err, "%s", said)

	for pod := len(k.targets) - 1; pod >= 0; pod-- { // the empty nodes must wait for the restored one
		k.start(pod)
	}
	k.awaitReady()
	for pod := range k.targets {
		require.Equal(t, events, stats(pod).Unique)
	}
}

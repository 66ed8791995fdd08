//go:build long

package deploy_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// bucketPath is where the containers have the volume that stands for a bucket.
const bucketPath = "/bucket"

// newDeployment prepares some pods of kubernetes-autoscaled.yaml. Each only runs once.
func newDeployment(t *testing.T, pods int) *kubernetes {
	t.Helper()
	k := newKubernetes(t, "kubernetes-autoscaled.yaml")
	for _, port := range freePorts(t, pods-len(k.targets)) {
		k.addresses = append(k.addresses, k.addresses[0]+len(k.addresses))
		k.targets = append(k.targets, fmt.Sprintf("https://127.0.0.1:%d", port))
	}
	bucket := k.volumeName("bucket", 0)
	k.makeVolume(bucket)
	k.bucket = []string{"--volume", bucket + ":" + bucketPath + ":nocopy", "--env", "ONCELOG_BACKUP_TO=" + bucketPath}
	return k
}

// add starts pods, and waits until they are ready.
func (k *kubernetes) add(pods ...int) {
	k.t.Helper()
	for _, pod := range pods {
		k.start(pod)
	}
	for _, pod := range pods {
		k.await(pod, k.container.ReadinessProbe)
	}
}

// awaitCluster waits until a pod's view of its cluster fulfills a condition.
func (k *kubernetes) awaitCluster(pod int, what string, holds func(oncelog.Cluster) bool) {
	k.t.Helper()
	for begin := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		c := ask(k.project, k.targets[pod:pod+1], func(ctx context.Context, c *client.Client) (oncelog.Cluster, error) {
			return c.Cluster(ctx)
		})
		if holds(c) {
			return
		}
		require.Less(k.t, time.Since(begin), time.Minute, "%s: %+v", what, c)
	}
}

// awaitVoters waits until a pod sees a number of voters that all run.
func (k *kubernetes) awaitVoters(pod, voters int) {
	k.t.Helper()
	k.awaitCluster(pod, fmt.Sprint(voters, " voters"), func(c oncelog.Cluster) bool {
		return c.Voters == voters && c.FailureTolerance == voters/2
	})
}

// Three pods become nine and then three again, and are then replaced as in an upgrade. No client may see an error.
func TestAutoscaledPods(t *testing.T) {
	if os.Getenv("ONCELOG_AUTOSCALE") == "" {
		t.Skip(`runs nine containers under load: use "make autoscale"`)
	}
	k := newDeployment(t, 12)
	k.add(0, 1, 2)
	k.publishDuring(func(load *load) {
		load.goesOn()
		k.add(3, 4, 5, 6, 7, 8)
		k.awaitVoters(8, 5)
		load.goesOn()

		k.stop(0, 1, 2, 3, 4, 5) // with all founders, and so with the leader
		load.goesOn()
		k.awaitVoters(8, 3)

		for old := 6; old < 9; old++ {
			k.add(old + 3)
			k.stop(old)
			load.goesOn()
		}
		k.awaitVoters(11, 3)
		load.gone = 9
	})
	k.awaitCluster(11, "the backup is current", isCopied(k.unique(k.targets[11])))
	t.Log(k.run("docker", "exec", k.podName(11), "/oncelog", "status"))
}

func isCopied(position uint64) func(oncelog.Cluster) bool {
	return func(c oncelog.Cluster) bool { return c.Backup != nil && c.Backup.CopiedThrough == position }
}

// All pods are lost with their volumes. The steps in docs/containers.md bring their events back.
func TestRestoringAutoscaledPods(t *testing.T) {
	k := newDeployment(t, 7)
	t.Parallel() // only now that it has its image and its subnet
	const restoring = 0
	event := oncelog.Event{Topic: "order", EventID: "1", Source: "test", Timestamp: time.Now(), Payload: []byte("{}")}
	publish := func(pod int) oncelog.Receipt {
		return ask(k.project, k.targets[pod:pod+1], func(ctx context.Context, c *client.Client) (oncelog.Receipt, error) {
			return c.Publish(ctx, event)
		})
	}
	k.add(1, 2, 3)
	require.Equal(t, oncelog.Stored, publish(1).Status)
	k.awaitCluster(1, "the event is copied", isCopied(1))
	k.run("docker", "rm", "--force", k.podName(1), k.podName(2), k.podName(3))

	pod := readPod(t, "kubernetes-autoscaled-restore.yaml")
	first := pod
	first.Containers = pod.InitContainers
	filledIn := strings.NewReplacer("$(ONCELOG_BACKUP_TO)", bucketPath, "oncelog-restore", fmt.Sprint("oncelog-", restoring))
	args := slices.Clone(first.Containers[0].Args)
	for i := range args {
		args[i] = filledIn.Replace(args[i])
	}
	said, err := k.job(first, args...).CombinedOutput()
	require.NoError(t, err, "%s", said)
	k.startAs(pod, restoring)
	k.await(restoring, pod.Containers[0].ReadinessProbe)

	k.add(4, 5, 6)
	k.stop(restoring)
	k.awaitVoters(4, 3)
	require.Equal(t, oncelog.Duplicate, publish(4).Status)
}

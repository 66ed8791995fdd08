package kubernetes_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// autoscaled has the objects of the files kubernetes-autoscaled*.yaml, in order.
type autoscaled struct {
	nodes, clients corev1.Service
	budget         policyv1.PodDisruptionBudget
	autoscaler     autoscalingv2.HorizontalPodAutoscaler
	deployment     appsv1.Deployment
	restore        corev1.Pod
}

func readAutoscaled(t *testing.T) *autoscaled {
	t.Helper()
	a := new(autoscaled)
	decode(t, "../kubernetes-autoscaled.yaml", &a.nodes, &a.clients, &a.budget, &a.autoscaler, &a.deployment)
	decode(t, "../kubernetes-autoscaled-restore.yaml", &a.restore)
	return a
}

func selects(selector, pod map[string]string) bool {
	return len(selector) > 0 && labels.SelectorFromSet(selector).Matches(labels.Set(pod))
}

func TestTheDeploymentsPartsFitTogether(t *testing.T) {
	t.Parallel()
	a := readAutoscaled(t)
	pod := &a.deployment.Spec.Template
	node := &pod.Spec.Containers[0]
	require.True(t, selects(a.nodes.Spec.Selector, pod.Labels))
	require.True(t, selects(a.clients.Spec.Selector, pod.Labels))
	require.Equal(t, pod.Labels, a.deployment.Spec.Selector.MatchLabels)
	require.Equal(t, pod.Labels, a.budget.Spec.Selector.MatchLabels)
	for _, spread := range pod.Spec.TopologySpreadConstraints {
		require.Equal(t, pod.Labels, spread.LabelSelector.MatchLabels)
	}
	target := autoscalingv2.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: a.deployment.Name}
	require.Equal(t, target, a.autoscaler.Spec.ScaleTargetRef)
	require.Contains(t, node.Resources.Requests, a.autoscaler.Spec.Metrics[0].Resource.Name, "a utilization needs a request")
	for i, mount := range node.VolumeMounts {
		require.Equal(t, pod.Spec.Volumes[i].Name, mount.Name)
	}

	fixed := &read(t).set.Spec.Template.Spec.Containers[0]
	require.Equal(t, fixed.Ports, node.Ports)
	require.Equal(t, fixed.StartupProbe, node.StartupProbe)
	require.Equal(t, fixed.LivenessProbe, node.LivenessProbe)
	require.Equal(t, fixed.ReadinessProbe, node.ReadinessProbe)
}

// Kubernetes accepts each of these mistakes, but the cluster would never form, split in two, or lose its events.
func TestTheDeploymentKeepsOneCluster(t *testing.T) {
	t.Parallel()
	a := readAutoscaled(t)
	pod := &a.deployment.Spec.Template.Spec
	node := &pod.Containers[0]
	require.Equal(t, a.nodes.Name+":7946", variable(node, "ONCELOG_JOIN"))
	require.Equal(t, corev1.ClusterIPNone, a.nodes.Spec.ClusterIP)
	require.True(t, a.nodes.Spec.PublishNotReadyAddresses)

	require.Equal(t, fmt.Sprint(*a.autoscaler.Spec.MinReplicas), variable(node, "ONCELOG_BOOTSTRAP_EXPECT"))
	require.Nil(t, a.deployment.Spec.Replicas, "each kubectl apply would undo the autoscaler's choice")
	require.NotEmpty(t, variable(node, "ONCELOG_MAX_VOTERS"))
	require.Equal(t, "0", a.deployment.Spec.Strategy.RollingUpdate.MaxUnavailable.String())
	require.Equal(t, "1", a.budget.Spec.MaxUnavailable.String())
	require.Nil(t, node.EnvFrom[0].SecretRef.Optional, "the backups are required")

	const stop = 30 // seconds
	require.Greater(t, *pod.TerminationGracePeriodSeconds-node.Lifecycle.PreStop.Sleep.Seconds, int64(stop))
}

func TestTheRestoringPodFitsTheDeployment(t *testing.T) {
	t.Parallel()
	a := readAutoscaled(t)
	require.True(t, selects(a.nodes.Spec.Selector, a.restore.Labels), "the other pods must find it")
	require.False(t, selects(a.deployment.Spec.Selector.MatchLabels, a.restore.Labels))

	want := a.deployment.Spec.Template.Spec.DeepCopy()
	node, restore := &want.Containers[0], &a.restore.Spec.InitContainers[0]
	node.Env = slices.DeleteFunc(node.Env, func(e corev1.EnvVar) bool { return e.Name == "ONCELOG_BOOTSTRAP_EXPECT" })
	want.TopologySpreadConstraints = nil
	want.RestartPolicy, want.InitContainers = corev1.RestartPolicyNever, a.restore.Spec.InitContainers
	require.Equal(t, *want, a.restore.Spec)

	require.Equal(t, node.Image, restore.Image)
	require.Equal(t, node.EnvFrom, restore.EnvFrom)
	require.Equal(t, node.Resources, restore.Resources)
	require.Equal(t, node.VolumeMounts[:1], restore.VolumeMounts)
	require.Contains(t, strings.Join(restore.Args, " "), "--name "+a.restore.Name+" --data-dir "+node.VolumeMounts[0].MountPath)
}

// Package kubernetes_test checks the files for Kubernetes with its own types. It's a separate
// module, so that oncelog doesn't depend on them.
package kubernetes_test

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/json"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

// manifest has the objects of kubernetes.yaml, and of its backup and restore, in order.
type manifest struct {
	nodes, clients corev1.Service
	budget         policyv1.PodDisruptionBudget
	set            appsv1.StatefulSet
	backups        corev1.PersistentVolumeClaim
	nightly        batchv1.CronJob
	restored       corev1.PersistentVolumeClaim
	restore        batchv1.Job
}

func read(t *testing.T) *manifest {
	t.Helper()
	m := new(manifest)
	decode(t, "../kubernetes.yaml", &m.nodes, &m.clients, &m.budget, &m.set)
	decode(t, "../kubernetes-backup.yaml", &m.backups, &m.nightly)
	decode(t, "../kubernetes-restore.yaml", &m.restored, &m.restore)
	return m
}

// decode decodes the documents of a file. Kubernetes must know every field.
func decode(t *testing.T, file string, objects ...runtime.Object) {
	t.Helper()
	types := runtime.NewScheme()
	groups := runtime.NewSchemeBuilder(
		appsv1.AddToScheme, autoscalingv2.AddToScheme, batchv1.AddToScheme, corev1.AddToScheme, policyv1.AddToScheme)
	require.NoError(t, groups.AddToScheme(types))
	decoder := json.NewSerializerWithOptions(json.DefaultMetaFactory, types, types, json.SerializerOptions{Yaml: true, Strict: true})
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	documents := bytes.Split(text, []byte("\n---\n"))
	require.Len(t, documents, len(objects))
	for i, object := range objects {
		_, _, err := decoder.Decode(documents[i], nil, object)
		require.NoError(t, err, "%s", documents[i])
	}
}

// A namespace that enforces the strictest Pod Security Standard must accept the pods.
func TestPodsAreRestricted(t *testing.T) {
	t.Parallel()
	m := read(t)
	checks, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	require.NoError(t, err)
	level := api.LevelVersion{Level: api.LevelRestricted, Version: api.LatestVersion()}
	a := readAutoscaled(t)
	for _, pod := range []*corev1.PodTemplateSpec{
		&m.set.Spec.Template, &m.nightly.Spec.JobTemplate.Spec.Template, &m.restore.Spec.Template,
		&a.deployment.Spec.Template,
		{ObjectMeta: a.restore.ObjectMeta, Spec: a.restore.Spec},
	} {
		result := policy.AggregateCheckResults(checks.EvaluatePod(level, &pod.ObjectMeta, &pod.Spec))
		require.True(t, result.Allowed, result.ForbiddenDetail())
	}
}

// References between objects, and between fields, must match. Kubernetes itself would accept wrong
// references and wait.
func TestPartsFitTogether(t *testing.T) {
	t.Parallel()
	m := read(t)
	set, pod := m.set.Spec, m.set.Spec.Template.Spec
	labels := set.Template.Labels
	require.NotEmpty(t, labels)
	require.Equal(t, labels, set.Selector.MatchLabels)
	require.Equal(t, labels, m.nodes.Spec.Selector)
	require.Equal(t, labels, m.clients.Spec.Selector)
	require.Equal(t, labels, m.budget.Spec.Selector.MatchLabels)
	for _, spread := range pod.TopologySpreadConstraints {
		require.Equal(t, labels, spread.LabelSelector.MatchLabels)
	}
	require.Equal(t, m.nodes.Name, set.ServiceName)
	require.Equal(t, corev1.ClusterIPNone, m.nodes.Spec.ClusterIP)

	node := pod.Containers[0]
	volumes := []string{set.VolumeClaimTemplates[0].Name, pod.Volumes[0].Name}
	for i, mount := range node.VolumeMounts {
		require.Equal(t, volumes[i], mount.Name)
	}
	for _, probe := range []*corev1.Probe{node.StartupProbe, node.LivenessProbe, node.ReadinessProbe} {
		require.Equal(t, node.Ports[0].Name, probe.HTTPGet.Port.String())
	}

	// As docs/operations.md explains, a node without a majority needs this long to stop.
	const stop = 20 * time.Second
	require.Greater(t, time.Duration(*pod.TerminationGracePeriodSeconds-node.Lifecycle.PreStop.Sleep.Seconds)*time.Second, stop)
}

func TestTheBackupFitsTheNodes(t *testing.T) {
	t.Parallel()
	m := read(t)
	nodes, pod := &m.set.Spec.Template, &m.nightly.Spec.JobTemplate.Spec.Template
	node, job := &nodes.Spec.Containers[0], &pod.Spec.Containers[0]
	require.Equal(t, batchv1.ForbidConcurrent, m.nightly.Spec.ConcurrencyPolicy)
	require.Equal(t, node.Image, job.Image)

	// No service may lead to the backup's pod, and deleting the nodes' volumes must leave the backups.
	const name = "app.kubernetes.io/name"
	require.NotEqual(t, nodes.Labels[name], pod.Labels[name])
	require.NotEqual(t, nodes.Labels[name], m.backups.Labels[name])

	require.Equal(t, m.backups.Name, pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
	require.Equal(t, pod.Spec.Volumes[0].Name, job.VolumeMounts[0].Name)
	require.Contains(t, strings.Join(job.Args, " "), "--dir "+job.VolumeMounts[0].MountPath+" ")
	require.Equal(t, nodes.Spec.Volumes[0], pod.Spec.Volumes[1], "the secret")
	require.Equal(t, node.VolumeMounts[1], job.VolumeMounts[1], "the secret")
	require.Equal(t, variable(node, "ONCELOG_CLUSTER_SECRET_FILE"), variable(job, "ONCELOG_CLUSTER_SECRET_FILE"))

	// The job uses each node, by a name that is in the node's certificate.
	require.Contains(t, strings.Split(variable(node, "ONCELOG_API_NAMES"), ","), "$(ONCELOG_NAME)."+m.nodes.Name)
	var targets []string
	for i := range *m.set.Spec.Replicas {
		targets = append(targets, fmt.Sprintf("https://%s-%d.%s:%d", m.set.Name, i, m.nodes.Name, node.Ports[0].ContainerPort))
	}
	require.Equal(t, strings.Join(targets, ","), variable(job, "ONCELOG_TARGETS"))
}

// The first node must find the restored volume, and must be able to use its files.
func TestTheRestoreFitsTheNodes(t *testing.T) {
	t.Parallel()
	m := read(t)
	nodes, pod, claim := &m.set.Spec.Template, &m.restore.Spec.Template, &m.set.Spec.VolumeClaimTemplates[0]
	node, job := &nodes.Spec.Containers[0], &pod.Spec.Containers[0]
	require.Equal(t, node.Image, job.Image)
	require.Equal(t, nodes.Spec.SecurityContext, pod.Spec.SecurityContext)
	require.NotEqual(t, nodes.Labels, pod.Labels, "no service may lead to the job's pod")

	first := m.set.Name + "-0"
	require.Equal(t, claim.Name+"-"+first, m.restored.Name)
	require.Equal(t, claim.Spec, m.restored.Spec)
	require.Equal(t, nodes.Labels, m.restored.Labels)
	require.Contains(t, strings.Join(job.Args, " "), "--name "+first+" ")
	require.Equal(t, node.VolumeMounts[0], job.VolumeMounts[0])
	require.Equal(t, m.restored.Name, pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
	require.NotNil(t, pod.Spec.Volumes[1].EmptyDir, "a cluster with backup-to has no claim for nightly backups")
	text, err := os.ReadFile("../kubernetes-restore.yaml")
	require.NoError(t, err)
	require.Contains(t, string(text), "replace emptyDir with: persistentVolumeClaim: {claimName: "+m.backups.Name+"}")
	for i, mount := range job.VolumeMounts {
		require.Equal(t, pod.Spec.Volumes[i].Name, mount.Name)
	}
}

// variable returns the value of a container's environment variable, or "".
func variable(c *corev1.Container, name string) string {
	for _, e := range c.Env {
		if e.Name == name {
			return e.Value
		}
	}
	return ""
}

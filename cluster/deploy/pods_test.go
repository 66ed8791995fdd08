//go:build long

package deploy_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// kubernetes uses Docker to do what Kubernetes does with the pods of a manifest.
type kubernetes struct {
	*project
	pod       podSpec
	container container
	// subnet is the network's subnet without the last byte. addresses has the last byte of each
	// pod's address.
	subnet    string
	addresses []int
	// bucket has the flags of "docker run" that stand for the Secret oncelog-bucket, if there is one.
	bucket []string
}

// podSpec and container have the fields of the Kubernetes types that affect a container.
type podSpec struct {
	TerminationGracePeriodSeconds int
	SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
	InitContainers, Containers    []container
}

type container struct {
	Args  []string
	Stdin bool
	Env   []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Resources                                   struct{ Requests, Limits struct{ Memory string } }
	StartupProbe, LivenessProbe, ReadinessProbe probe
	SecurityContext                             struct {
		AllowPrivilegeEscalation, ReadOnlyRootFilesystem bool
		Capabilities                                     struct{ Drop []string }
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
}

type probe struct{ HTTPGet struct{ Path, Scheme string } }

// newKubernetes reads a manifest, builds the image and creates a network.
func newKubernetes(t *testing.T, file string) *kubernetes {
	t.Helper()
	k := &kubernetes{project: newProject(t), addresses: []int{10, 11, 12}}
	k.pod = readPod(t, file)
	k.container = k.pod.Containers[0]

	k.run("./containers", "image")
	t.Cleanup(k.removePods)
	// Docker can find a free subnet, but only accepts fixed addresses if the subnet was specified.
	k.run("docker", "network", "create", k.name)
	subnet := k.run("docker", "network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", k.name)
	k.run("docker", "network", "rm", k.name)
	k.run("docker", "network", "create", "--subnet", subnet, k.name)
	k.subnet = subnet[:strings.LastIndexByte(subnet, '.')+1]
	return k
}

// readPod returns the pod of a file's last object, which is a Pod or has a template for pods.
func readPod(t *testing.T, file string) podSpec {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	var document map[string]any
	require.NoError(t, yaml.Unmarshal(text[max(0, bytes.LastIndex(text, []byte("\n---\n"))):], &document))
	// The fields' names have capital letters. Without tags, only JSON matches them.
	asJSON, err := json.Marshal(document["spec"])
	require.NoError(t, err)
	type workload struct{ Template struct{ Spec podSpec } }
	var spec struct {
		workload
		JobTemplate *struct{ Spec workload }
	}
	require.NoError(t, json.Unmarshal(asJSON, &spec))
	if document["kind"] == "Pod" {
		require.NoError(t, json.Unmarshal(asJSON, &spec.Template.Spec))
	}
	if spec.JobTemplate != nil {
		spec.workload = spec.JobTemplate.Spec
	}
	require.Len(t, spec.Template.Spec.Containers, 1)
	return spec.Template.Spec
}

func (k *kubernetes) podName(pod int) string { return fmt.Sprintf("%s-oncelog-%d", k.name, pod) }

// start starts a new container for a pod, with the pod's existing volumes or new ones.
func (k *kubernetes) start(pod int) {
	k.t.Helper()
	k.startAs(k.pod, pod)
}

// startAs is like start, for a pod of another manifest.
func (k *kubernetes) startAs(spec podSpec, pod int) {
	k.t.Helper()
	name, address := k.podName(pod), k.subnet+strconv.Itoa(k.addresses[pod])
	k.run(slices.Concat([]string{
		"docker", "run", "--detach", "--name", name, "--hostname", strings.TrimPrefix(name, k.name+"-"),
		"--ip", address, "--network-alias", "oncelog-nodes", "--network-alias", fmt.Sprintf("oncelog-%d.oncelog-nodes", pod),
		"--publish", strings.TrimPrefix(k.targets[pod], "https://") + ":8080",
		"--stop-timeout", strconv.Itoa(spec.TerminationGracePeriodSeconds),
	}, k.runArguments(spec, pod, address), spec.Containers[0].Args)...)
}

// job returns a command that runs a job's pod with some arguments. Its volume "data" is the first node's.
func (k *kubernetes) job(spec podSpec, args ...string) *exec.Cmd {
	k.t.Helper()
	run := []string{"docker", "run", "--rm", "--name", k.name + "-job", "--interactive=" + strconv.FormatBool(spec.Containers[0].Stdin)}
	return k.command(k.t.Context(), slices.Concat(run, k.runArguments(spec, 0, ""), args)...)
}

// runArguments returns the flags of "docker run" for a pod's container, and the image. It creates the
// volumes that don't exist yet.
func (k *kubernetes) runArguments(spec podSpec, pod int, address string) []string {
	k.t.Helper()
	user, c := spec.SecurityContext, spec.Containers[0]
	args := []string{
		"--network", k.name,
		"--user", fmt.Sprintf("%d:%d", user.RunAsUser, user.RunAsGroup), "--group-add", strconv.Itoa(user.FSGroup),
		"--read-only=" + strconv.FormatBool(c.SecurityContext.ReadOnlyRootFilesystem),
		"--memory", strings.TrimSuffix(c.Resources.Limits.Memory, "i"),
	}
	if !c.SecurityContext.AllowPrivilegeEscalation {
		args = append(args, "--security-opt", "no-new-privileges")
	}
	for _, capability := range c.SecurityContext.Capabilities.Drop {
		args = append(args, "--cap-drop", capability)
	}
	for _, mount := range c.VolumeMounts {
		volume := k.volumeName(mount.Name, pod)
		k.makeVolume(volume)
		mode := "rw"
		if mount.ReadOnly {
			mode = "ro"
		}
		args = append(args, "--volume", volume+":"+mount.MountPath+":nocopy,"+mode)
	}
	known := map[string]string{
		"metadata.name": "oncelog-" + strconv.Itoa(pod), "metadata.namespace": "default", "status.podIP": address,
		"metadata.labels['topology.kubernetes.io/zone']": zoneOf(pod),
	}
	values := make(map[string]string)
	for _, e := range c.Env {
		values[e.Name] = reference.ReplaceAllStringFunc(e.Value, func(r string) string { return values[r[2:len(r)-1]] })
		if field := e.ValueFrom.FieldRef.FieldPath; field != "" {
			require.Contains(k.t, known, field)
			values[e.Name] = known[field]
		}
		args = append(args, "--env", e.Name+"="+values[e.Name])
	}
	return slices.Concat(args, k.bucket, []string{k.name})
}

// zoneOf spreads the pods over three zones. One has no name, as before Kubernetes 1.35.
func zoneOf(pod int) string { return []string{"", "b", "c"}[pod%3] }

// reference matches a reference to another variable in a variable's value.
var reference = regexp.MustCompile(`\$\(\w+\)`)

// makeVolume creates a volume as Kubernetes would, unless it already exists. The root of a disk
// belongs to the pod's group and contains the file system's lost+found directory. A secret is a
// link to a file in a directory that is itself a link.
func (k *kubernetes) makeVolume(name string) {
	k.t.Helper()
	if k.run("docker", "volume", "ls", "--quiet", "--filter", "name="+name) != "" {
		return
	}
	var files bytes.Buffer
	group, archive := k.pod.SecurityContext.FSGroup, tar.NewWriter(&files)
	add := func(h tar.Header, text string) {
		h.Name, h.Size = "volume/"+h.Name, int64(len(text))
		require.NoError(k.t, archive.WriteHeader(&h))
		_, err := io.WriteString(archive, text)
		require.NoError(k.t, err)
	}
	add(tar.Header{Typeflag: tar.TypeDir, Mode: 0o2775, Gid: group}, "")
	if name == k.volumeName("secret", 0) {
		add(tar.Header{Typeflag: tar.TypeDir, Name: "..1/", Mode: 0o2755, Gid: group}, "")
		add(tar.Header{Typeflag: tar.TypeReg, Name: "..1/cluster.secret", Mode: 0o440, Gid: group}, k.secrets[0].Text())
		add(tar.Header{Typeflag: tar.TypeSymlink, Name: "..data", Linkname: "..1"}, "")
		add(tar.Header{Typeflag: tar.TypeSymlink, Name: "cluster.secret", Linkname: "..data/cluster.secret"}, "")
	} else if name != k.volumeName("bucket", 0) {
		add(tar.Header{Typeflag: tar.TypeDir, Name: "lost+found/", Mode: 0o700}, "")
	}
	require.NoError(k.t, archive.Close())

	k.run("docker", "volume", "create", name)
	writer := k.run("docker", "create", "--volume", name+":/volume", k.name)
	cp := k.command(k.t.Context(), "docker", "cp", "-", writer+":/")
	cp.Stdin = &files
	out, err := cp.CombinedOutput()
	require.NoError(k.t, err, "%s", out)
	k.run("docker", "rm", "--volumes", writer)
}

// volumeName returns the name of a pod's volume. All pods share the secret and the bucket.
func (k *kubernetes) volumeName(volume string, pod int) string {
	if volume == "secret" || volume == "bucket" {
		return k.name + "-" + volume
	}
	return k.podName(pod) + "-" + volume
}

// stop stops pods at the same time. Each must exit cleanly within its grace period.
func (k *kubernetes) stop(pods ...int) {
	k.t.Helper()
	stop := []string{"docker", "stop"}
	for _, pod := range pods {
		stop = append(stop, k.podName(pod))
	}
	k.run(stop...)
	for _, pod := range pods {
		require.Equal(k.t, "0", k.run("docker", "inspect", "-f", "{{.State.ExitCode}}", k.podName(pod)), "killed after %d s", k.pod.TerminationGracePeriodSeconds)
		k.run("docker", "rm", k.podName(pod))
	}
}

// passes reports whether a pod passes a probe. Like Kubernetes, it accepts any certificate.
func (k *kubernetes) passes(pod int, p probe) bool {
	k.t.Helper()
	r, err := http.NewRequestWithContext(k.t.Context(), http.MethodGet, strings.ToLower(p.HTTPGet.Scheme)+strings.TrimPrefix(k.targets[pod], "https")+p.HTTPGet.Path, http.NoBody)
	require.NoError(k.t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	res, err := (&http.Client{Transport: transport, Timeout: 5 * time.Second}).Do(r)
	if err != nil {
		return false
	}
	require.NoError(k.t, res.Body.Close())
	return res.StatusCode == http.StatusOK
}

// certifies returns an error unless the certificate of a pod's API is valid for the given name.
func (k *kubernetes) certifies(pod int, name string) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(k.secrets.APIAuthorities())
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: roots, ServerName: name}}
	c, err := dialer.DialContext(k.t.Context(), "tcp", strings.TrimPrefix(k.targets[pod], "https://"))
	if err != nil {
		return err
	}
	return c.Close()
}

func (k *kubernetes) await(pod int, p probe) {
	k.t.Helper()
	require.Eventually(k.t, func() bool { return k.passes(pod, p) }, time.Minute, 50*time.Millisecond, "%s of pod %d", p.HTTPGet.Path, pod)
}

func (k *kubernetes) awaitReady() {
	k.t.Helper()
	for pod := range k.targets {
		k.await(pod, k.container.ReadinessProbe)
	}
}

// removePods removes everything that the test has created, except for the image, which the project
// removes.
func (k *kubernetes) removePods() {
	docker := func(args ...string) string {
		out, err := k.command(context.WithoutCancel(k.t.Context()), append([]string{"docker"}, args...)...).CombinedOutput()
		require.NoError(k.t, err, "%s", out)
		return string(out)
	}
	for _, container := range strings.Fields(docker("ps", "--all", "--quiet", "--filter", "name="+k.name)) {
		if k.t.Failed() {
			k.t.Log(docker("logs", "--tail", "40", container))
		}
		docker("rm", "--force", "--volumes", container)
	}
	for _, volume := range strings.Fields(docker("volume", "ls", "--quiet", "--filter", "name="+k.name)) {
		docker("volume", "rm", volume)
	}
	for _, network := range strings.Fields(docker("network", "ls", "--quiet", "--filter", "name="+k.name)) {
		docker("network", "rm", network)
	}
}

package deploy_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// nodes are the services of compose.yaml that run nodes.
var nodes = []string{"n1", "n2", "n3"}

// project is a cluster in containers. It has its own names and ports, so it can run next to a
// cluster that someone uses.
type project struct {
	t    *testing.T
	name string
	env  []string
	// targets are the base URLs of the nodes' APIs, in the order of nodes.
	targets []string
	secrets security.Secrets
	// identity has the options that clients need to use the cluster's secret.
	identity []client.Option
}

// newProject returns an empty project, and removes everything in it at the end of the test. Without
// Docker or Compose, it skips the test.
func newProject(t *testing.T) *project {
	t.Helper()
	if testing.Short() {
		t.Skip("starts containers, which -short leaves out")
	}
	if out, err := exec.CommandContext(t.Context(), "./containers", "compose", "version").CombinedOutput(); err != nil {
		t.Skipf("starts containers: %s", out)
	}
	p := &project{t: t, name: fmt.Sprintf("oncelog-test-%08x", rand.Uint32()), secrets: security.Secrets{security.New()}}
	p.identity = []client.Option{client.WithAuthority(p.secrets.APIAuthorities()), client.WithToken(p.secrets[0].RootToken())}
	p.env = append(os.Environ(), "COMPOSE_PROJECT_NAME="+p.name, "ONCELOG_IMAGE="+p.name, "ONCELOG_CLUSTER_SECRET="+p.secrets[0].Text())
	for i, port := range freePorts(t, len(nodes)) {
		p.env = append(p.env, fmt.Sprintf("N%d_PORT=%d", i+1, port))
		p.targets = append(p.targets, fmt.Sprintf("https://127.0.0.1:%d", port))
	}
	t.Cleanup(p.remove)
	return p
}

// triedPorts keeps two projects from getting the same port.
var triedPorts sync.Map

// freePorts returns n free ports. Clients and the nodes of package cluster use higher
// ports, so they don't take these before the containers do.
func freePorts(t *testing.T, n int) (ports []int) {
	t.Helper()
	const first, count = 10_000, 2_000
	for len(ports) < n {
		port := first + rand.IntN(count)
		if _, isTaken := triedPorts.LoadOrStore(port, true); isTaken {
			continue
		}
		if l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
			ports = append(ports, port)
			require.NoError(t, l.Close())
		}
	}
	return ports
}

// remove removes the containers, volumes, network and images.
func (p *project) remove() {
	ctx := context.WithoutCancel(p.t.Context())
	if p.t.Failed() {
		logs, _ := p.command(ctx, "./containers", "compose", "logs", "--tail", "40").CombinedOutput()
		p.t.Logf("%s", logs)
	}
	out, err := p.command(ctx, "./containers", "compose", "down", "--volumes", "--timeout", "1").CombinedOutput()
	require.NoError(p.t, err, "%s", out)
	// Only the tags are the project's own. Another project's image may have the same id.
	images, err := p.command(ctx, "docker", "image", "ls", "--format", "{{.Repository}}:{{.Tag}}", p.name).Output()
	require.NoError(p.t, err)
	for _, image := range strings.Fields(string(images)) {
		out, err := p.command(ctx, "docker", "image", "rm", "--force", image).CombinedOutput()
		require.NoError(p.t, err, "%s", out)
	}
}

func (p *project) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = p.env
	return cmd
}

// run runs a command, which must succeed, and returns its standard output.
func (p *project) run(args ...string) string {
	p.t.Helper()
	var stderr strings.Builder
	cmd := p.command(p.t.Context(), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(p.t, err, "%v\n%s\n%s", args, out, &stderr)
	return strings.TrimSpace(string(out))
}

// container returns the id of a service's container.
func (p *project) container(service string) string {
	p.t.Helper()
	return p.run("docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+p.name,
		"--filter", "label=com.docker.compose.service="+service)
}

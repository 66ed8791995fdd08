//go:build long

package deploy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/datadir"
)

// "containers up" must start three nodes and verify what they have stored. When the containers are
// gone and it runs again, it must find everything there and store nothing new. In between, the
// nodes lose their leader, their network and their program, one after another, and no client may
// see an error.
func TestClusterInContainers(t *testing.T) {
	p := newProject(t)
	t.Parallel() // no other parallel test may build an image, because they would share bin/image
	require.Regexp(t, `GOOD: \d+ checks on 3 nodes`, p.run("./containers", "up"))
	p.requireUnique(14_000)

	p.publishDuring(func(load *load) {
		leader := p.leader()
		p.run("docker", "kill", p.container(leader))
		load.goesOn()
		require.NotEqual(t, leader, p.leader())
		p.run("docker", "start", p.container(leader))
		p.awaitReady()

		cut := p.leader()
		network, id := p.name+"_default", p.container(cut)
		p.run("docker", "network", "disconnect", network, id)
		load.goesOn()
		p.run("docker", "network", "connect", "--alias", cut, network, id)
		p.awaitReady()

		p.newImage("next")
		for _, node := range nodes {
			p.run("./containers", "compose", "up", "-d", "--no-deps", node)
			require.Equal(t, "next", p.run("docker", "inspect", "-f", `{{index .Config.Labels "org.opencontainers.image.version"}}`, p.container(node)))
			load.goesOn()
			p.awaitReady()
		}
	})

	held := p.unique(p.targets[0])
	p.run("./containers", "compose", "down")
	require.Regexp(t, `(?s)stored +0\n.*GOOD: \d+ checks on 3 nodes`, p.run("./containers", "up"))
	p.requireUnique(held)
}

// requireUnique requires that each node has the given number of events.
func (p *project) requireUnique(events uint64) {
	p.t.Helper()
	for _, target := range p.targets {
		require.Equal(p.t, events, p.unique(target), target)
	}
}

func (p *project) unique(target string) uint64 {
	p.t.Helper()
	return ask(p, []string{target}, func(ctx context.Context, c *client.Client) (oncelog.Stats, error) {
		return c.Stats(ctx, oncelog.Linearizable)
	}).Unique
}

func (p *project) leader() string {
	p.t.Helper()
	var leader string
	require.Eventually(p.t, func() bool {
		leader = ask(p, p.targets, func(ctx context.Context, c *client.Client) (oncelog.Cluster, error) { return c.Cluster(ctx) }).Leader
		return leader != ""
	}, time.Minute, 50*time.Millisecond)
	return leader
}

// awaitReady waits until every node is ready.
func (p *project) awaitReady() {
	p.t.Helper()
	for _, target := range p.targets {
		c, err := client.New([]string{target}, p.identity...)
		require.NoError(p.t, err)
		defer c.Close()
		require.Eventually(p.t, func() bool { return c.Ready(p.t.Context()) == nil }, time.Minute, 50*time.Millisecond, target)
	}
}

func ask[T any](p *project, targets []string, question func(context.Context, *client.Client) (T, error)) T {
	p.t.Helper()
	c, err := client.New(targets, p.identity...)
	require.NoError(p.t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	answer, err := question(ctx, c)
	require.NoError(p.t, err)
	return answer
}

// newImage gives the project's image another version label, and therefore another id.
func (p *project) newImage(version string) {
	p.t.Helper()
	cmd := p.command(p.t.Context(), "docker", "build", "--tag", p.name, "--tag", p.name+":"+version,
		"--label", "org.opencontainers.image.version="+version, "-")
	cmd.Stdin = strings.NewReader("FROM " + p.name)
	out, err := cmd.CombinedOutput()
	require.NoError(p.t, err, "%s", out)
}

func TestContainersWithAPortInUse(t *testing.T) {
	p := newProject(t)
	taken, err := url.Parse(p.targets[1])
	require.NoError(t, err)
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", taken.Host)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	requireSays(t, p.env, taken.Host+" is in use by another program: stop it, or choose other ports")
}

// A node with another cluster's volume would wait for that cluster, or become a cluster of its own.
func TestContainersWithAVolumeOfAnotherCluster(t *testing.T) {
	p := newProject(t)
	p.run("./containers", "image")
	p.run("./containers", "compose", "up", "--no-start")
	ours, another := uuid.New(), uuid.New()
	p.setIdentity("n1", datadir.Identity{Name: "n1", ClusterID: ours})
	p.setIdentity("n2", datadir.Identity{Name: "n2", ClusterID: another})
	requireSays(t, p.env, fmt.Sprintf("the volumes belong to different clusters: %s_n1 to %s, %s_n2 to %s, and one must go", p.name, ours, p.name, another))

	// If a node stops, the error must show what that node logged, and not that the others wait for
	// it.
	p.run("./containers", "compose", "down", "--volumes")
	p.run("./containers", "compose", "up", "--no-start")
	p.setIdentity("n2", datadir.Identity{Name: "n9"})
	requireSays(t, p.env, `n2 has stopped: .*/data belongs to node "n9", not "n2"`)
}

// setIdentity writes an identity file to a node's volume.
func (p *project) setIdentity(node string, s datadir.Identity) {
	p.t.Helper()
	s.Version, s.NodeID = 1, uuid.New()
	text, err := json.MarshalIndent(s, "", "  ")
	require.NoError(p.t, err)
	file := filepath.Join(p.t.TempDir(), datadir.IdentityFile)
	require.NoError(p.t, os.WriteFile(file, text, 0o600))
	require.NoError(p.t, os.Chmod(file, 0o644), "the container's user reads it")
	p.run("docker", "cp", file, p.container(node)+":/data/")
}

func TestTheGuidesNodeForTestsInAContainer(t *testing.T) {
	guide, err := os.ReadFile("../../docs/testing.md")
	require.NoError(t, err)
	command := regexp.MustCompile("(?s)docker run .*?\n```").FindString(string(guide))
	require.NotEmpty(t, command, "the guide has no command for Docker")
	p := newProject(t)
	p.run("./containers", "image")
	address := strings.TrimPrefix(p.targets[0], "https://")
	command = strings.NewReplacer("127.0.0.1:8080", address, "oncelog serve", p.name+" serve", "```", "").Replace(command)

	node := p.command(t.Context(), "sh", "-c", command)
	node.Dir, err = filepath.Abs("../../docs/examples/billing")
	require.NoError(t, err)
	node.Stderr = t.Output()
	input, err := node.StdinPipe()
	require.NoError(t, err)
	output, err := node.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, node.Start())
	var ready struct{ URL string }
	require.NoError(t, json.NewDecoder(output).Decode(&ready))
	require.Equal(t, "http://localhost:8080", ready.URL)

	require.Contains(t, p.run("curl", "-fsS", "--noproxy", "*", address+"/meters"), `"name":"wallet"`)
	require.Contains(t, p.run("curl", "-fsS", "--noproxy", "*", address+"/test/clock"), "2030-01-15")
	require.NoError(t, input.Close())
	require.NoError(t, node.Wait())
	require.Empty(t, p.run("docker", "ps", "--all", "--quiet", "--filter", "ancestor="+p.name))
}

func TestTheGuidesSingleContainerNeedsAToken(t *testing.T) {
	guide, err := os.ReadFile("../../docs/operations.md")
	require.NoError(t, err)
	section := regexp.MustCompile(`(?s)### In a container.*?\n##`).FindString(string(guide))
	p := newProject(t)
	p.run("./containers", "image")
	address := strings.TrimPrefix(p.targets[0], "https://")
	// The container gets the project's names, and no restart outlives the test.
	own := strings.NewReplacer("127.0.0.1:8080", address, " oncelog", " "+p.name, "events:/data", "/data", "--restart unless-stopped", "")
	t.Cleanup(func() {
		require.NoError(t, p.command(context.Background(), "docker", "rm", "--force", "--volumes", p.name).Run())
	})
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "bucket.env"), []byte("ONCELOG_NAME=n1"), 0o600))
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		p.run("sh", "-ec", `cd "$0"; `+own.Replace(block[1]), dir)
		if strings.Contains(block[1], "docker run -d") {
			require.Eventually(t, func() bool {
				return p.command(t.Context(), "docker", "exec", p.name, "/oncelog", "health").Run() == nil
			}, time.Minute, 50*time.Millisecond)
		}
	}

	curl := func(args ...string) string {
		return p.run(append([]string{"curl", "-sS", "--noproxy", "*", "-o", os.DevNull, "-w", "%{http_code}"}, args...)...)
	}
	require.NotEqual(t, "200", curl("http://"+address+"/events"), "anyone can read")
	authority := filepath.Join(dir, "ca.crt")
	base := strings.Replace(p.targets[0], "127.0.0.1", "localhost", 1)
	require.Equal(t, "401", curl("--cacert", authority, base+"/events"))
	token, err := os.ReadFile(filepath.Join(dir, "shop.token"))
	require.NoError(t, err)
	const event = `{"topic":"a","event_id":"1","timestamp":"2026-01-01T00:00:00Z","source":"shop","payload":{}}`
	require.Equal(t, "200", curl("--cacert", authority, "--oauth2-bearer", strings.TrimSpace(string(token)), "--json", event, base+"/publish"))
}

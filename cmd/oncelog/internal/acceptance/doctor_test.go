package acceptance

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/serve"
)

// healthy matches the report on a running node with a --join address. It allows warnings if the
// machine's disk is slow or almost full.
const healthy = `^((ok    |WARN  (data directory|disk) ).*\n){7,8}$`

// The doctor must report that a running node is healthy, and name each problem.
func TestDoctor(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "n1")
	node := startCommand(t, serveArgs(dir)...)
	url := node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	var view struct {
		Nodes []struct {
			Raft   string `json:"raft_addr"`
			Gossip string `json:"gossip_addr"`
		}
	}
	// The cluster may have no leader yet.
	require.NoError(t, json.Unmarshal([]byte(do(t, "", "status", "--targets", url, "--output", "json").out), &view))
	n1 := view.Nodes[0]
	doctor := []string{
		"doctor", "--data-dir", dir, "--targets", url,
		"--http-addr", strings.TrimPrefix(url, "http://"), "--raft-addr", n1.Raft, "--gossip-addr", n1.Gossip, "--join", n1.Gossip,
	}
	require.Contains(t, await(t, cli.ExitGood, healthy, doctor...), "ok    gossip          "+n1.Gossip+", TCP and UDP")

	// The Raft port only responds over TCP.
	await(t, cli.ExitFailed, "FAIL  gossip          "+n1.Raft+" responds over TCP, but not over UDP: open UDP, and check that both nodes have the same secret, and that the node isn't frozen\noncelog: a check failed\n$", append(doctor, "--join", n1.Raft)...)

	// Another program uses the port that the node will need at its next start.
	other := listenSomewhere(t)
	await(t, cli.ExitFailed, "FAIL  HTTP port       "+other+" is in use by another program: choose another port\n", append(doctor, "--http-addr", other)...)
}

func listenSomewhere(t *testing.T) string {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l.Addr().String()
}

func TestDoctorOfAStoppedNode(t *testing.T) {
	t.Parallel()
	late := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(-time.Hour).UTC().Format(http.TimeFormat))
	}))
	t.Cleanup(late.Close)
	taken := listenSomewhere(t)
	packets, err := (&net.ListenConfig{}).ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, packets.Close()) })
	dir, secret := t.TempDir(), filepath.Join(t.TempDir(), "cluster.secret")
	good(t, "", "secret", "new", secret)
	f := do(t, "", "doctor", "--data-dir", filepath.Join(dir, "n1"), "--targets", late.URL, "--output", "json",
		"--cluster-secret-file", secret, "--api-cert-file", filepath.Join(dir, "missing.crt"), "--api-key-file", filepath.Join(dir, "missing.key"),
		"--pprof-addr", taken, "--http-addr", listenSomewhere(t), "--raft-addr", "127.0.0.1:0", "--gossip-addr", packets.LocalAddr().String())
	require.Equal(t, cli.ExitFailed, f.status)
	var findings []serve.Finding
	require.NoError(t, json.Unmarshal([]byte(f.out), &findings))
	results := make(map[string]string)
	for _, found := range findings {
		results[found.Check] = found.Result
	}
	for _, check := range []string{"data directory", "disk"} {
		if results[check] == serve.FindingWarning { // the machine's disk is almost full, or slow
			results[check] = serve.FindingOK
		}
	}
	require.Equal(t, map[string]string{
		"data directory": serve.FindingOK, "disk": serve.FindingOK, "HTTP port": serve.FindingFailure, "Raft port": serve.FindingOK,
		"gossip port": serve.FindingFailure, "pprof port": serve.FindingFailure, "certificate": serve.FindingFailure, "clock": serve.FindingWarning,
	}, results)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the doctor leaves nothing behind")
}

// A setting that serve rejects is an error of the doctor, too.
func TestDoctorRejectsSettingsAsServeDoes(t *testing.T) {
	t.Parallel()
	for says, args := range map[string][]string{
		"bootstrap-expect 1 with join addresses":   {"--bootstrap-expect", "1", "--join", "127.0.0.1:1"},
		"is the HTTP address too":                  {"--http-addr", "127.0.0.1:9", "--raft-addr", "127.0.0.1:9"},
		"--pprof-addr 127.0.0.1:9: the node alrea": {"--http-addr", "127.0.0.1:9", "--pprof-addr", "127.0.0.1:9"},
	} {
		args = append(args, "--data-dir", filepath.Join(t.TempDir(), "n1"))
		served, examined := do(t, "", append([]string{"serve"}, args...)...), do(t, "", append([]string{"doctor"}, args...)...)
		require.Contains(t, served.err, says)
		require.Equal(t, served.status, examined.status)
		require.Equal(t, served.err, strings.ReplaceAll(examined.err, "oncelog doctor", "oncelog serve"))
	}
}

func TestConfigPrint(t *testing.T) {
	file := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(file, []byte("name = \"n7\"\n"), 0o600))
	t.Setenv("ONCELOG_DATA_DIR", "/data")
	out := good(t, "", "config", "print", "--config", file, "--http-addr", "127.0.0.1:9")
	require.Regexp(t, `(?m)^name +n7 +`+file+`$`, out)
	require.Regexp(t, `(?m)^data-dir +/data +ONCELOG_DATA_DIR$`, out)
	require.Regexp(t, `(?m)^http-addr +127\.0\.0\.1:9 +--http-addr$`, out)
	require.Regexp(t, `(?m)^raft-profile +default +default$`, out)
	require.Regexp(t, `(?m)^bootstrap-expect +1 +default$`, out, "without --join")
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	for _, command := range []string{"events", "tail", "publish"} {
		await(t, cli.ExitGood, "a\nb\n:4\n", "__complete", command, target, "--topic", "")
	}
	await(t, cli.ExitGood, "n1\n:4\n", "__complete", "leave", target, "")
	await(t, cli.ExitGood, "a\nb\n:4\n", "__complete", "get", target, "")
	require.Contains(t, good(t, "", "__complete", "get", target, "a", ""), ":4\n")
}

// findingOf runs the doctor for a new node, and returns the finding of one check.
func findingOf(t *testing.T, check string, flags ...string) serve.Finding {
	t.Helper()
	f := do(t, "", slices.Concat([]string{"doctor", "--json"}, serveArgs(t.TempDir())[1:], flags)...)
	var findings []serve.Finding
	require.NoError(t, json.Unmarshal([]byte(f.out), &findings), f.err)
	at := slices.IndexFunc(findings, func(found serve.Finding) bool { return found.Check == check })
	require.NotEqual(t, -1, at, f.out)
	return findings[at]
}

package main

import (
	"encoding/json"
	"github.com/oncelog/oncelog/node/security"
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
)

// healthy matches the report on a running node with a --join address. It allows warnings if the
// machine's disk is slow or almost full.
const healthy = `^((ok    |WARN  (data directory|disk) ).*\n){7,8}$`

// The doctor must report that a running node is healthy, and name each problem.
func TestDoctor(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "n1")
	node := startCommand(t, serveArgs(dir)...)
	url := node.err.find(t, `n1 serves (http://[0-9.:]+);`)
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
	require.Contains(t, await(t, exitGood, healthy, doctor...), "ok    gossip          "+n1.Gossip+", TCP and UDP")

	// The Raft port only responds over TCP.
	await(t, exitFailed, "FAIL  gossip          "+n1.Raft+" responds over TCP, but not over UDP: open UDP, and check that both nodes have the same secret, and that the node isn't frozen\noncelog: a check failed\n$", append(doctor, "--join", n1.Raft)...)

	// Another program uses the port that the node will need at its next start.
	other := listenSomewhere(t)
	await(t, exitFailed, "FAIL  HTTP port       "+other+" is in use by another program: choose another port\n", append(doctor, "--http-addr", other)...)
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
	require.Equal(t, exitFailed, f.status)
	var findings []finding
	require.NoError(t, json.Unmarshal([]byte(f.out), &findings))
	results := make(map[string]string)
	for _, found := range findings {
		results[found.Check] = found.Result
	}
	for _, check := range []string{"data directory", "disk"} {
		if results[check] == findingWarning { // the machine's disk is almost full, or slow
			results[check] = findingOK
		}
	}
	require.Equal(t, map[string]string{
		"data directory": findingOK, "disk": findingOK, "HTTP port": findingFailure, "Raft port": findingOK,
		"gossip port": findingFailure, "pprof port": findingFailure, "certificate": findingFailure, "clock": findingWarning,
	}, results)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the doctor leaves nothing behind")
}

// The doctor must not accept a directory that serve rejects.
func TestDoctorOfADirectoryThatCannotBeUsed(t *testing.T) {
	t.Parallel()
	const identity = `{"version":1,"node_id":"7b0b8e55-2c88-4f0d-9b39-3b6b0d9b1a11","name":"n1"`
	for says, c := range map[string]struct {
		file, text string
		mode       os.FileMode
	}{
		"the node has left its cluster":                   {"node.json", identity + `,"left":true}`, 0o700},
		"is not empty and has no node.json, but raft.db;": {"raft.db", "x", 0o700},
		"every user may write to":                         {"node.json", identity + "}", 0o777},
		"has lost part of its data":                       {"node.json", identity + `,"cluster_id":"7b0b8e55-2c88-4f0d-9b39-3b6b0d9b1a12"}`, 0o700},
		`belongs to node "n2", not "n1"`:                  {"node.json", strings.Replace(identity, `"n1"`, `"n2"`, 1) + "}", 0o700},
		`belongs to the cluster named "test"`:             {"node.json", identity + `,"cluster_name":"test"}`, 0o700},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, c.file)
		require.NoError(t, os.WriteFile(path, []byte(c.text), 0o600))
		require.NoError(t, os.Chmod(dir, c.mode))
		var d doctor
		d.node.DataDir, d.node.Name, d.node.ClusterName = dir, "n1", "production"
		f, running := d.checkDirectory()
		require.False(t, running)
		require.Equal(t, findingFailure, f.Result, f.Detail)
		require.Contains(t, f.Detail, says)
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, c.text, string(text), "nothing was changed")
	}
}

// The name is invalid, so no DNS server is asked.
func TestDoctorNamesAMistypedHost(t *testing.T) {
	t.Parallel()
	f := checkGossip(t.Context(), nil, "n1..example:7946")
	require.Equal(t, finding{findingFailure, "gossip", "n1..example:7946: lookup n1..example: no such host: check the name"}, f)
}

// Root can read the secret of a service that can't read it itself.
func TestDoctorChecksFilesForTheNodesUser(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can give files to another user")
	}
	const user = 4711
	var d doctor
	d.node.DataDir, d.node.Security.SecretFile = t.TempDir(), filepath.Join(t.TempDir(), "cluster.secret")
	require.NoError(t, os.WriteFile(d.node.Security.SecretFile, []byte(security.New().Text()+"\n"), 0o600))
	require.Equal(t, findingOK, d.checkSecurity().Result)
	require.NoError(t, os.Chown(d.node.DataDir, user, user))
	f := d.checkSecurity()
	require.Equal(t, []string{findingFailure, "secret"}, []string{f.Result, f.Check})
	require.Contains(t, f.Detail, "can't be read by user 4711, who owns the data directory: chown 4711 "+d.node.Security.SecretFile)
	require.NoError(t, os.Chown(d.node.Security.SecretFile, user, user))
	require.Equal(t, findingOK, d.checkSecurity().Result)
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

func TestDoctorJudgesTheFreeSpace(t *testing.T) {
	t.Parallel()
	const reserve = 256 << 20
	for free, want := range map[uint64]struct{ result, text string }{
		0:           {findingFailure, "0 MiB free: a node accepts no events below 256 MiB; free some space"},
		reserve - 1: {findingFailure, "255 MiB free: a node accepts no events below 256 MiB; free some space"},
		reserve:     {findingWarning, "256 MiB free: running low; a node accepts no events below 256 MiB"},
		2<<30 - 1:   {findingWarning, "2.0 GiB free: running low; a node accepts no events below 256 MiB"},
		2 << 30:     {findingOK, "2.0 GiB free"},
	} {
		result, text := checkRoom(free, reserve)
		require.Equal(t, want.result, result, free)
		require.Equal(t, want.text, text)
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
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	for _, command := range []string{"events", "tail", "publish"} {
		await(t, exitGood, "a\nb\n:4\n", "__complete", command, target, "--topic", "")
	}
	await(t, exitGood, "n1\n:4\n", "__complete", "leave", target, "")
	await(t, exitGood, "a\nb\n:4\n", "__complete", "get", target, "")
	require.Contains(t, good(t, "", "__complete", "get", target, "a", ""), ":4\n")
}

// findingOf runs the doctor for a new node, and returns the finding of one check.
func findingOf(t *testing.T, check string, flags ...string) finding {
	t.Helper()
	f := do(t, "", slices.Concat([]string{"doctor", "--json"}, serveArgs(t.TempDir())[1:], flags)...)
	var findings []finding
	require.NoError(t, json.Unmarshal([]byte(f.out), &findings), f.err)
	at := slices.IndexFunc(findings, func(found finding) bool { return found.Check == check })
	require.NotEqual(t, -1, at, f.out)
	return findings[at]
}

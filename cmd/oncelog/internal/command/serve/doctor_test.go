package serve

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/security"
)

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
		require.Equal(t, FindingFailure, f.Result, f.Detail)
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
	require.Equal(t, Finding{FindingFailure, "gossip", "n1..example:7946: lookup n1..example: no such host: check the name"}, f)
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
	require.Equal(t, FindingOK, d.checkSecurity().Result)
	require.NoError(t, os.Chown(d.node.DataDir, user, user))
	f := d.checkSecurity()
	require.Equal(t, []string{FindingFailure, "secret"}, []string{f.Result, f.Check})
	require.Contains(t, f.Detail, "can't be read by user 4711, who owns the data directory: chown 4711 "+d.node.Security.SecretFile)
	require.NoError(t, os.Chown(d.node.Security.SecretFile, user, user))
	require.Equal(t, FindingOK, d.checkSecurity().Result)
}

func TestDoctorJudgesTheFreeSpace(t *testing.T) {
	t.Parallel()
	const reserve = 256 << 20
	for free, want := range map[uint64]struct{ result, text string }{
		0:           {FindingFailure, "0 MiB free: a node accepts no events below 256 MiB; free some space"},
		reserve - 1: {FindingFailure, "255 MiB free: a node accepts no events below 256 MiB; free some space"},
		reserve:     {FindingWarning, "256 MiB free: running low; a node accepts no events below 256 MiB"},
		2<<30 - 1:   {FindingWarning, "2.0 GiB free: running low; a node accepts no events below 256 MiB"},
		2 << 30:     {FindingOK, "2.0 GiB free"},
	} {
		result, text := checkSpace(free, reserve)
		require.Equal(t, want.result, result, free)
		require.Equal(t, want.text, text)
	}
}

// All nodes usually get the same list to join, and a node that hasn't started can't respond to itself.
func TestDoctorSkipsItsOwnNameBeforeTheStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		listens, advertises, joins string
		isOwn                      bool
	}{
		{"127.0.0.1:7946", "", "127.0.0.1:7946", true},
		{"127.0.0.1:7946", "", "localhost:7946", true},
		{"0.0.0.0:7946", "", "localhost:7946", true},
		{":7946", "n1..example", "N1..example:7946", true},
		{":7946", "n1..example", "n1..example:7947", false},
		{":7946", "n1..example", "n2..example:7946", false},
		{"127.0.0.1:7946", "", "127.0.0.2:7946", false},
		{"0.0.0.0:7946", "", "192.0.2.1:7946", false},
	} {
		var d doctor
		d.node.GossipAddr, d.node.AdvertiseHost = c.listens, c.advertises
		require.Equal(t, c.isOwn, d.isOwnGossip(t.Context(), c.joins), "%+v", c)
	}
}

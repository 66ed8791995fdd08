//go:build long && unix

package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/security"
)

// The cluster goes back to an earlier moment, in each way, next to an idle, a busy and a frozen relay. The relay's token
// only covers its topic. No row may be lost.
func TestARelayResendsWhatTheClusterLoses(t *testing.T) {
	t.Parallel()
	// Each way marks a moment, and returns the function that goes back to it.
	ways := map[string]func(b *bank, place string) (goBack func()){
		"file": markInAFile, "backup-to": markInThePlace, "recovery": markOnANode,
	}
	for way, mark := range ways {
		for _, state := range []string{"idle", "busy", "frozen"} {
			t.Run(way+"/"+state, func(t *testing.T) {
				t.Parallel()
				b, place, token := newSecuredBank(t, way)
				relay := b.startRelay("--token-file", token)
				stop := b.write(3)
				b.awaitMore(50)
				goBack := mark(b, place)
				b.awaitMore(200)
				switch state {
				case "idle":
					stop()
					b.awaitEmpty()
				case "frozen":
					require.NoError(t, relay.Process.Signal(syscall.SIGSTOP))
				}
				old := b.database.Query(`SELECT log FROM oncelog_outbox_state`)
				goBack()
				require.NoError(t, relay.Process.Signal(syscall.SIGCONT))
				b.database.Await("t", `SELECT log <> '`+old+`' FROM oncelog_outbox_state`)
				if state != "idle" {
					b.awaitMore(50)
				}
				stop()

				committed, logged := b.committed(), b.logged()
				if state == "frozen" { // One batch may have overtaken the lost rows.
					for account := range committed {
						slices.Sort(committed[account])
						slices.Sort(logged[account])
					}
				}
				require.Equal(t, committed, logged)
			})
		}
	}
}

// newSecuredBank returns a bank, the place of its backups, and the file with a token for its topic.
func newSecuredBank(t *testing.T, way string) (b *bank, place, token string) {
	dir := t.TempDir()
	o := cluster.Options{Nodes: 1, SecretFile: filepath.Join(dir, "secret")}
	_, err := security.Create(o.SecretFile)
	require.NoError(t, err)
	place, token = t.TempDir(), filepath.Join(dir, "token")
	switch way {
	case "recovery":
		o.Nodes = 3
	case "backup-to":
		o.Config = filepath.Join(dir, "oncelog.toml")
		require.NoError(t, os.WriteFile(o.Config, fmt.Appendf(nil, "backup-to = %q\nbackup-every = '100ms'\n", place), 0o600))
	}
	b = newBank(t, o)
	b.run("token", "create", "relay", "--can=publish,read", "--topic=account", "--timeout=1m", "--out", token)
	return b, place, token
}

func markInAFile(b *bank, _ string) func() {
	file := filepath.Join(b.TempDir(), "backup")
	b.run("backup", "save", file, "--timeout=1m")
	return func() {
		require.NoError(b, b.nodes.Kill())
		b.restore(file)
	}
}

// markInThePlace copies the place, as if the later changes had never reached it.
func markInThePlace(b *bank, place string) func() {
	testenv.Eventually(b, func() bool {
		status, _ := b.command("status").Output()
		return copiedEvents.Match(status)
	}, rig.Patience, 100*time.Millisecond)
	n, earlier := b.nodes.Nodes()[0], filepath.Join(b.TempDir(), "earlier")
	require.NoError(b, n.Kill())
	require.NoError(b, os.CopyFS(earlier, os.DirFS(place)))
	require.NoError(b, n.Start())
	return func() {
		require.NoError(b, b.nodes.Kill())
		require.NoError(b, os.RemoveAll(place))
		require.NoError(b, os.CopyFS(place, os.DirFS(earlier)))
		b.restore("--from=" + place)
	}
}

var copiedEvents = regexp.MustCompile(`copied\s+through\s+position\s+[1-9]`)

// restore replaces the data of the only node, and starts it at its old address.
func (b *bank) restore(source string) {
	n := b.nodes.Nodes()[0]
	require.NoError(b, os.RemoveAll(n.Dir()))
	b.run("backup", "restore", source, "--data-dir", n.Dir(), "--name", n.Name())
	require.NoError(b, n.Start())
}

// markOnANode stops a node, which later continues without the others.
func markOnANode(b *bank, _ string) func() {
	survivor := b.nodes.Nodes()[0]
	require.NoError(b, b.nodes.Await(b.Context(), "the first rows on the survivor", func(ctx context.Context) error {
		_, err := survivor.Client().Event(ctx, 1)
		return err
	}))
	require.NoError(b, survivor.Stop(b.Context()))
	return func() {
		require.NoError(b, b.nodes.Kill())
		id, err := rig.NodeID(survivor)
		require.NoError(b, err)
		peers := fmt.Appendf(nil, `[{"id": %q, "address": %q}]`, id, rig.Spec(survivor).RaftAddr)
		require.NoError(b, os.WriteFile(filepath.Join(survivor.Dir(), "peers.json"), peers, 0o600))
		require.NoError(b, survivor.Start())
	}
}

//go:build long

package scenarios

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/raftfsm"
)

// A password is published, quoted by a worker, and erased while one node is down. All nodes are
// killed during their purges.
func TestAnErasedPasswordIsInNoFile(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	c, ctx, backups := rig.Processes(t), t.Context(), t.TempDir()
	run := func(args ...string) {
		t.Helper()
		cmd := exec.CommandContext(ctx, nodetest.Program(t), args...)
		cmd.Env = append(os.Environ(), "ONCELOG_TARGETS="+c.Nodes()[0].URL())
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		t.Logf("$ oncelog %s\n%s", strings.Join(args, " "), out)
	}
	search := func(when string) (found int) {
		t.Helper()
		for _, dir := range []string{c.Nodes()[0].Dir(), c.Nodes()[1].Dir(), c.Nodes()[2].Dir(), backups} {
			files := rig.FilesWith(t, dir, rig.SecretMark)
			t.Logf("%s, in %s: %v", when, filepath.Base(dir), files)
			found += min(1, len(files))
		}
		return found
	}
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	signup := rig.Event("signup", "8812")
	signup.Payload = fmt.Appendf(nil, `{"password":%q}`, rig.SecretMark)
	_, err = log.PublishBatch(ctx, []oncelog.Event{rig.Event("order", "1"), signup, rig.Event("order", "2")})
	require.NoError(t, err)
	awaitRecord(t, c, raftfsm.LatestKind)
	failWith(t, c.Nodes()[0], "signup", "can't parse "+rig.SecretMark)
	require.NoError(t, errors.Join(c.Stop(ctx), c.Start(ctx))) // a node that stops writes its tables
	run("backup", "save", filepath.Join(backups, "old"))
	require.Equal(t, 4, search("before"))
	require.NoError(t, os.Remove(filepath.Join(backups, "old")))

	down := c.Nodes()[2]
	require.NoError(t, down.Kill())
	_, err = c.LeaderAmong(ctx, c.Nodes()[:2]...)
	require.NoError(t, err)
	erased, err := log.Erase(ctx, oncelog.Erasure{IDs: []uint64{2}})
	require.NoError(t, err)
	require.Equal(t, oncelog.Erased{Count: 1, Pending: []string{"n1", "n2", "n3"}}, erased)
	// The store's purge takes milliseconds, and that of the Raft log begins when all nodes are
	// back.
	for _, longest := range []time.Duration{30 * time.Millisecond, 1500 * time.Millisecond} {
		pause := rand.N(longest)
		t.Logf("kill -9 after %s", pause)
		sleep.For(ctx, pause)
		require.NoError(t, errors.Join(c.Kill(), c.Start(ctx)))
	}
	run("backup", "save", filepath.Join(backups, "new"))
	rig.AwaitPurged(t, c)
	require.Zero(t, search("after the purge"))

	receipt, err := log.Publish(ctx, signup)
	require.NoError(t, err)
	require.Equal(t, oncelog.Receipt{Key: signup.Key(), Status: oncelog.Duplicate, ID: 2, Erased: true}, receipt)
	require.Positive(t, search("after a retry"))
	pending, err := rig.PendingPurges(ctx, c)
	require.NoError(t, err)
	require.Len(t, pending, len(c.Nodes()))
	run("erase", "2", "--yes", "--wait")
	require.Zero(t, search("after erase --wait"))
	run("backup", "inspect", filepath.Join(backups, "new"))
	require.NoError(t, c.Check(ctx))
	require.NoError(t, c.Stop(ctx))
	for _, n := range c.Nodes() {
		run("verify", "--data-dir", n.Dir())
	}
}

// failWith makes the first event of a topic a dead letter of a new consumer.
func failWith(t *testing.T, n *cluster.Node, topic, reason string) {
	t.Helper()
	post := func(method, path, body string) {
		r, err := http.NewRequestWithContext(t.Context(), method, n.URL()+"/consumers/mailer"+path, strings.NewReader(body))
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(r)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Less(t, response.StatusCode, 300, path)
	}
	post(http.MethodPut, "", fmt.Sprintf(`{"topics":[%q]}`, topic))
	post(http.MethodPost, "/claim", `{"member":"worker"}`)
	post(http.MethodPost, "/ack", fmt.Sprintf(`{"claim":1,"failed":[{"id":2,"reason":%q,"give_up":true}]}`, reason))
}

//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node/place"
)

// The commands of docs/notices.md send one notice at 80% and one for a low balance to a webhook, although the leader dies
// in between. A restore has the same notices.
func TestAWebhookGetsEachNoticeOnce(t *testing.T) {
	t.Parallel()
	this, backups, ctx := nodetest.Program(t), t.TempDir(), t.Context()
	c := rig.New(t, this, cluster.Options{})
	for _, n := range c.Nodes() {
		rig.Spec(n).BackupTo, rig.Spec(n).BackupEvery = place.Directory(backups), 200*time.Millisecond
	}
	require.NoError(t, c.Start(ctx))

	user := newNoticeUser(t, c, this)
	for _, start := range []string{"meter create", "meter thresholds", "publish --topic grant", "publish --topic usage"} {
		user.run(user.fromGuide(start))
	}
	stopWorker := user.startWorker()
	require.Contains(t, user.onlyDeliveryThrough(3), `"reached":{"percent":"80"}`)
	require.NoError(t, rig.Leader(t, c).Kill())
	for _, id := range []string{"crosses", "crosses", "beyond"} {
		user.run(`publish --topic usage '{"customer": "acme", "usd": 1.5}' --event-id ` + id)
	}
	require.Contains(t, user.onlyDeliveryThrough(5), `"reached":{"balance":"2"}`)
	stopWorker()
	require.Empty(t, user.deliveries)
	require.NoError(t, c.Start(ctx))
	require.NoError(t, c.Check(ctx))
	require.Len(t, recordsOf(t, c.Nodes()[0]), 6)

	requireSameEventsAfterRestore(t, c, backups)
}

// requireSameEventsAfterRestore kills a cluster, and restores one node, which must have the same digest and events.
func requireSameEventsAfterRestore(t *testing.T, c *cluster.Cluster, backups string) {
	t.Helper()
	program, dir, events := nodetest.Program(t), t.TempDir(), recordsOf(t, c.Nodes()[0])
	stats, err := c.Nodes()[0].Client().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	awaitBackup(t, c, "the last entry to be copied", func(b *oncelog.BackupStatus) bool { return b.CopiedEntry >= stats.AppliedIndex })
	require.NoError(t, c.Kill())
	got := restoreWith(t, program, backups, filepath.Join(dir, "n1"), "--until-entry", fmt.Sprint(stats.AppliedIndex))
	require.Equal(t, stats.Digest, got.Digest)
	restored := rig.Start(t, program, cluster.Options{Nodes: 1, Dir: dir})
	require.Equal(t, events, recordsOf(t, restored.Nodes()[0]))
}

// noticeUser follows docs/notices.md with one program.
type noticeUser struct {
	t            *testing.T
	cluster      *cluster.Cluster
	program, dir string
	// deliveries has the bodies that the webhook has received.
	deliveries chan string
}

func newNoticeUser(t *testing.T, c *cluster.Cluster, program string) *noticeUser {
	return &noticeUser{t: t, cluster: c, program: program, dir: t.TempDir(), deliveries: make(chan string, 100)}
}

// fromGuide returns the arguments of the guide's first command that starts with some words.
func (u *noticeUser) fromGuide(start string) string {
	page, err := os.ReadFile("../../../docs/notices.md")
	require.NoError(u.t, err)
	found := regexp.MustCompile(`oncelog (` + start + ` .*)`).FindSubmatch(page)
	require.NotNil(u.t, found, start)
	return string(found[1])
}

func (u *noticeUser) command(arguments string) *exec.Cmd {
	cmd := exec.CommandContext(u.t.Context(), "sh", "-c", `exec "$0" `+arguments+" --timeout 1m", u.program)
	cmd.Dir, cmd.Env = u.dir, append(os.Environ(), "ONCELOG_TARGETS="+strings.Join(u.cluster.Targets(), ","))
	return cmd
}

func (u *noticeUser) run(arguments string) string {
	said, err := u.command(arguments).CombinedOutput()
	require.NoError(u.t, err, "oncelog %s\n%s", arguments, said)
	return string(said)
}

// startWorker starts the guide's worker, and its receiver.
func (u *noticeUser) startWorker() (stop func()) {
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		u.deliveries <- string(body)
	}))
	u.t.Cleanup(receiver.Close)
	require.NoError(u.t, os.WriteFile(filepath.Join(u.dir, "hook.key"), []byte(webhookSecret), 0o600))
	worker := u.command(strings.Replace(u.fromGuide("consume"), "https://example.com", receiver.URL, 1))
	require.Contains(u.t, worker.String(), receiver.URL)
	worker.Stderr = u.t.Output()
	require.NoError(u.t, worker.Start())
	u.t.Cleanup(func() { _ = worker.Wait() }) // after a failure, the test's context has killed it
	return func() { require.NoError(u.t, errors.Join(worker.Process.Signal(os.Interrupt), worker.Wait())) }
}

// onlyDeliveryThrough waits until the worker has acknowledged a position, and returns the one new delivery.
func (u *noticeUser) onlyDeliveryThrough(position uint64) string {
	require.NoError(u.t, u.cluster.Await(u.t.Context(), "the worker's ack", func(ctx context.Context) error {
		state, err := u.cluster.Alive()[0].Client().ConsumerState(ctx, "warnings")
		if err == nil && state.Done < position {
			return fmt.Errorf("done through %d", state.Done)
		}
		return err
	}))
	require.Len(u.t, u.deliveries, 1)
	body := <-u.deliveries
	u.t.Log(body)
	return body
}

// recordsOf returns all events of a node.
func recordsOf(t *testing.T, n *cluster.Node) (records []oncelog.Record) {
	t.Helper()
	for r, err := range n.Client().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		records = append(records, r)
	}
	return records
}

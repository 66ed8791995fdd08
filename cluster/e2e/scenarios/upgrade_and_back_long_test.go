//go:build long

package scenarios

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node/place"
)

// A cluster uses everything that is new since 0.6.0, and then goes back to that release, one node at
// a time and under load. It must keep every event and every key, and continue its backups.
func TestGoingBackAfterUsingEverythingNew(t *testing.T) {
	const uploaded = 5000
	released, backups, ctx := releases.BeforeParquet.Build(t), t.TempDir(), t.Context()
	t.Setenv(rig.TinyKeysVariable, "1") // the keys spread over tables and levels, as in a large log
	c, err := cluster.NewProcesses(rig.OwnProgram(t), cluster.Options{
		Nodes: 1, Joiners: 2, Links: true, Timeout: rig.Patience, Dir: t.TempDir(),
	})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	for _, n := range c.Nodes() {
		rig.Spec(n).BackupTo, rig.Spec(n).BackupEvery = place.Directory(backups), 200*time.Millisecond
	}
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()

	// The first node starts over a week ago, so its backups are due to be verified when its clock is right again.
	first := c.Nodes()[0]
	require.NoError(t, os.WriteFile(rig.ClockFile(first.Dir()), []byte("-200h"), 0o600))
	require.NoError(t, c.Start(ctx))
	events := uploadWithSummary(t, first, uploaded)
	rig.PublishNoise(t, c, 4)
	awaitBackup(t, c, "the upload to be copied", func(b *oncelog.BackupStatus) bool { return b.CopiedThrough >= uploaded })
	require.NoError(t, errors.Join(first.Stop(ctx), os.Remove(rig.ClockFile(first.Dir())), c.Start(ctx)))
	awaitBackup(t, c, "a verification", func(b *oncelog.BackupStatus) bool { return !b.VerifiedAt.IsZero() })

	exported := &lake{dir: t.TempDir(), bucket: t.TempDir()}
	said, err := rig.ExportCommand(t, c.Targets(), exported.dir, "--format=parquet", "--topic", rig.UsageTopic).CombinedOutput()
	require.NoError(t, err, "%s", said)
	exported.move(t)
	exported.requireEachEventOnce(t, uploaded)

	// The purge drops the first entries of the Raft log, so the other nodes need copies.
	secret := rig.EraseASecret(t, c, log)
	erased, err := log.ErasedPosition(ctx, secret.Key())
	require.NoError(t, err)
	joinWithARestart(t, c)
	require.NoError(t, c.Nodes()[2].Start())
	require.NoError(t, c.Await(ctx, "three voters", func(ctx context.Context) error {
		return rig.CheckVotes(ctx, first, c.Nodes(), "")
	}))
	require.NoError(t, c.WaitReady(ctx))
	before := recordsOf(t, first)
	require.Len(t, before, int(erased)-1)

	replaceUnderLoad(t, c, released)

	for _, n := range c.Nodes() {
		require.True(t, reflect.DeepEqual(before, recordsOf(t, n)[:len(before)]), "%s has the same events", n)
	}
	receipts, err := log.PublishBatch(ctx, append(events, secret))
	require.NoError(t, err)
	require.Len(t, receipts, uploaded+1)
	for i, r := range receipts[:uploaded] {
		require.Equal(t, oncelog.Duplicate, r.Status)
		require.EqualValues(t, i+1, r.ID)
	}
	require.Equal(t, erased, receipts[uploaded].ID, "the erased event isn't stored again")
	last, err := log.Publish(ctx, rig.Event("last", "1"))
	require.NoError(t, err)
	require.NoError(t, c.Check(ctx))

	awaitBackup(t, c, "the last event to be copied", func(b *oncelog.BackupStatus) bool { return b.CopiedThrough >= last.ID })
	stats, err := log.Stats(ctx, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, stats.Digest, restoreWith(t, released, backups, t.TempDir()).Digest)
	requireSameVerdict(t, c, nodetest.Program(t), released)
}

// uploadWithSummary posts a file of events, whose event_id is their line, and returns them.
func uploadWithSummary(t *testing.T, n *cluster.Node, lines int) (events []oncelog.Event) {
	t.Helper()
	var file bytes.Buffer
	for line := range lines {
		events = append(events, rig.Event(rig.UsageTopic, strconv.Itoa(line+1)))
		require.NoError(t, json.NewEncoder(&file).Encode(events[line]))
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.URL()+"/publish/batch", &file)
	require.NoError(t, err)
	r.Header = http.Header{"Content-Type": {"application/x-ndjson"}, "Prefer": {"return=summary"}}
	res, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	summary, err := io.ReadAll(res.Body)
	require.NoError(t, errors.Join(err, res.Body.Close()))
	require.Contains(t, string(summary), fmt.Sprintf(`"stored":%d,`, lines))
	return events
}

// joinWithARestart lets the second node join, and kills it once in the middle of its copy.
func joinWithARestart(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	ctx, leader, joiner := t.Context(), c.Nodes()[0], c.Nodes()[1]
	identity, err := rig.Identity(leader)
	require.NoError(t, err)
	link := rig.Hooks.Proxies(c)[1].Link(identity.NodeID)
	link.Throttle(256 << 10)
	require.NoError(t, joiner.Start())
	require.NoError(t, c.Await(ctx, "a part of the copy", func(ctx context.Context) error {
		if passed := link.Traffic().Passed[faultnet.ToTarget]; passed < 1<<20 {
			return fmt.Errorf("%d bytes have arrived", passed)
		}
		return rig.CheckReceiving(ctx, joiner)
	}))
	require.NoError(t, errors.Join(joiner.Kill(), joiner.Start()))
	link.Heal()
	require.NoError(t, c.Await(ctx, "a vote", func(ctx context.Context) error { return rig.CheckJoined(ctx, joiner, leader) }))
	rig.RequireCopied(t, c, joiner)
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

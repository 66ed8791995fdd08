//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node"
)

// storeBytes returns the size of a node's store on disk.
func storeBytes(n *cluster.Node) (size int64, err error) {
	err = filepath.WalkDir(filepath.Join(n.Dir(), "store"), func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // deleted since WalkDir listed it
		}
		if err == nil {
			size += info.Size()
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return size, err
}

// awaitStores waits until each node's store is smaller than most bytes.
func awaitStores(t *testing.T, c *cluster.Cluster, most int64) {
	t.Helper()
	began := time.Now()
	require.NoError(t, c.Await(t.Context(), fmt.Sprintf("all stores to have less than %d bytes", most), func(context.Context) error {
		return poll.Each(c.Alive(), func(n *cluster.Node) error {
			size, err := storeBytes(n)
			if err == nil && size >= most {
				err = fmt.Errorf("%s has %d", n, size)
			}
			return err
		})
	}))
	t.Logf("the stores have less than %d MB after %s", most/1e6, time.Since(began).Round(time.Millisecond))
}

// Retention removes old events under load. Their disk space must be freed, all nodes must agree,
// and a removed event must still be a duplicate with its first id.
func TestRetentionUnderLoad(t *testing.T) {
	c := rig.Start(t, rig.OwnProgram(t), cluster.Options{Timeout: time.Minute})
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	first := oncelog.Event{Topic: "login", EventID: "the first", Source: "test", Timestamp: time.Unix(0, 0).UTC(), Payload: []byte(`{}`)}
	receipt, err := log.Publish(t.Context(), first)
	require.NoError(t, err)

	const kept, bytes = 1000, 3_000_000
	load := func(seed uint64, events int64) (*trial, loadgen.Report) {
		tr := newTrial(t, c, func(cfg *loadgen.Config) {
			cfg.Workload.Seed, cfg.Workload.Topics = seed, []string{"login", "order"}
			cfg.Workload.Events, cfg.Workload.PayloadBytes = events, 3000
			cfg.Batch, cfg.Concurrency = 100, 4
		})
		return tr, tr.run(t, nil)
	}
	load(1, 40_000) // several times as much as the rules keep, even if the last events aren't on disk yet
	before, err := storeBytes(c.Nodes()[0])
	require.NoError(t, err)
	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: "login", MaxEvents: kept}))
	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: "order", MaxBytes: bytes}))
	awaitStores(t, c, before/2)

	tr, report := load(2, 5000)
	var topics []oncelog.TopicStats
	require.NoError(t, c.Await(t.Context(), "the rules to be met", func(ctx context.Context) (err error) {
		topics, err = log.Topics(ctx)
		if err == nil && (topics[0].Retained >= kept+100 || topics[1].Bytes >= bytes+100_000) {
			err = fmt.Errorf("%+v", topics)
		}
		return err
	}))
	awaitStores(t, c, before/2)
	tr.verify(t, report)
	nodes := c.Readers()
	verdict := loadgen.Agree(t.Context(), nodes, time.Minute)
	require.True(t, verdict.OK, "%+v", verdict)
	require.GreaterOrEqual(t, topics[0].Retained, uint64(kept), "%+v", topics)
	require.GreaterOrEqual(t, topics[1].Bytes, uint64(bytes), "%+v", topics)

	again, err := log.Publish(t.Context(), first)
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, again.Status)
	require.Equal(t, receipt.ID, again.ID)
	for _, n := range c.Nodes() {
		requireTrimmed(t, n.Client(), topics)
	}
	require.NoError(t, c.Stop(t.Context()))
	for _, n := range c.Nodes() {
		_, err := node.Verify(t.Context(), n.Dir(), nil)
		require.NoError(t, err)
	}
}

// requireTrimmed checks that readers get an error if they start at events that were removed.
func requireTrimmed(t *testing.T, c *client.Client, topics []oncelog.TopicStats) {
	t.Helper()
	for _, topic := range topics {
		q := oncelog.Query{Topics: []string{topic.Topic}, After: 1}
		for _, err := range c.Events(t.Context(), q, oncelog.Linearizable) {
			var trimmed *oncelog.TrimmedError
			require.ErrorAs(t, err, &trimmed)
			require.Equal(t, topic.FirstID, trimmed.First)
		}
		for _, err := range c.Follow(t.Context(), q) {
			var trimmed *oncelog.TrimmedError
			require.ErrorAs(t, err, &trimmed)
			break
		}
		q.After, q.Limit = topic.FirstID-1, 1
		for r, err := range c.Events(t.Context(), q, oncelog.Linearizable) {
			require.NoError(t, err)
			require.Equal(t, topic.FirstID, r.ID)
		}
	}
}

//go:build long

package scenarios

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/backup"
)

// Takes a backup while events are published. A new cluster of three nodes that starts from the
// backup must have every event that was acknowledged before, under the same id, and must recognize
// it as a duplicate.
func TestBackupUnderLoadBecomesANewCluster(t *testing.T) {
	c := rig.Processes(t)
	all, err := c.Client()
	require.NoError(t, err)
	defer all.Close()
	busy := keepPublishing(t, all)
	watched := watchDigests(t, c)

	// The backup's digest must be the digest that a node reported at the same log entry. Whether a
	// node was asked at that entry is up to chance, so this may take several backups.
	path := filepath.Join(t.TempDir(), "events.backup")
	var before []oncelog.Event
	var info backup.Info
	for i := 0; ; i++ {
		before = busy.acknowledged()
		content, _, err := all.Backup(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		info, _, err = backup.Save(t.Context(), path+fmt.Sprint(i), content)
		require.NoError(t, err)
		require.NoError(t, content.Close())
		if digest, ok := watched.at(info.LogIndex); ok && len(before) > 1000 {
			require.Equal(t, digest, info.Digest)
			path += fmt.Sprint(i)
			break
		}
	}
	require.Greater(t, len(busy.acknowledged()), len(before), "events were published meanwhile")
	busy.stop()
	watched.stop()
	require.NoError(t, c.Stop(t.Context()))

	restored := restore(t, path, info)
	next, err := restored.Client()
	require.NoError(t, err)
	defer next.Close()
	for len(before) > 0 {
		n := min(len(before), 1000)
		receipts, err := next.PublishBatch(t.Context(), before[:n])
		require.NoError(t, err)
		for _, r := range receipts {
			require.Equal(t, oncelog.Duplicate, r.Status, r.EventID)
			require.False(t, r.Conflict)
			require.Equal(t, busy.ids[r.EventID], r.ID, r.EventID)
		}
		before = before[n:]
	}
	receipt, err := next.Publish(t.Context(), numbered("new"))
	require.NoError(t, err)
	require.Equal(t, oncelog.Receipt{Key: receipt.Key, Status: oncelog.Stored, ID: info.Events + 1}, receipt)
	require.NoError(t, restored.Check(t.Context()))
	require.NoError(t, restored.Stop(t.Context()))
	for _, n := range restored.Nodes() {
		_, err := node.Verify(t.Context(), n.Dir(), nil)
		require.NoError(t, err)
	}
}

func numbered(id string) oncelog.Event {
	return oncelog.Event{Topic: "order", EventID: id, Source: "test", Timestamp: time.Unix(1, 0).UTC(), Payload: []byte(`{"id":"` + id + `"}`)}
}

// busyPublishers publish events until stop is called.
type busyPublishers struct {
	stop func()
	// mu guards the fields below.
	mu     sync.Mutex
	events []oncelog.Event
	// ids has the id in the receipt for each event id.
	ids map[string]uint64
}

func keepPublishing(t *testing.T, log *client.Client) *busyPublishers {
	t.Helper()
	const publishers, batch = 2, 200
	ctx, cancel := context.WithCancel(t.Context())
	b := &busyPublishers{ids: make(map[string]uint64)}
	var running sync.WaitGroup
	b.stop = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(b.stop)
	for p := range publishers {
		running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				events := make([]oncelog.Event, batch)
				for i := range events {
					events[i] = numbered(fmt.Sprintf("%d-%d-%d", p, n, i))
				}
				receipts, err := log.PublishBatch(ctx, events)
				if err == nil {
					b.add(events, receipts)
				} else if ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return b
}

func (b *busyPublishers) add(events []oncelog.Event, receipts []oncelog.Receipt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.events = append(b.events, events...)
	for _, r := range receipts {
		b.ids[r.EventID] = r.ID
	}
}

// acknowledged returns the events that were acknowledged so far.
func (b *busyPublishers) acknowledged() []oncelog.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.events[:len(b.events):len(b.events)]
}

// watchedDigests has the digests that the nodes report while events are published.
type watchedDigests struct {
	stop func()
	// byIndex has a digest for each applied index that a node reported.
	byIndex sync.Map
}

func watchDigests(t *testing.T, c *cluster.Cluster) *watchedDigests {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w := new(watchedDigests)
	var running sync.WaitGroup
	w.stop = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(w.stop)
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if s, err := c.Nodes()[i%3].Client().Stats(ctx, oncelog.Stale); err == nil {
				w.byIndex.Store(s.AppliedIndex, s.Digest)
			}
		}
	})
	return w
}

func (w *watchedDigests) at(index uint64) (digest string, ok bool) {
	value, ok := w.byIndex.Load(index)
	digest, _ = value.(string)
	return digest, ok
}

package scenarios

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

// The leader is killed three times while these clients use the cluster:
//
//   - 256 goroutines publish single events through one client, which joins them into batches. Each
//     must get the receipt for its own event.
//   - Another client publishes large batches, each with one event from the source "rare".
//   - Three senders deliver each of their webhooks to each node, and retry until it succeeds.
//   - Six Go clients follow the log at any node, and two read live streams at the leader, as a
//     browser does. Half of them only read the rare events.
//
// Each event must be stored once, and each reader must get its events once, in order.
func TestClientsOutliveTheirLeaders(t *testing.T) {
	t.Parallel()
	const kills = 3
	c := rig.Start(t, nodetest.Program(t), cluster.Options{Config: inboxes(t)})
	callers := newTrial(t, c, func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Batch, cfg.Concurrency, cfg.Rate = 1, 256, 2000
	})
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	readers := startReaders(t, c)
	batches, hooks := &batchPublisher{log: log}, &webhookPublisher{nodes: c.Nodes()}
	stopBatches, stopHooks := repeat(t, 200*time.Millisecond, batches.publish), repeat(t, poll.Interval, hooks.deliver)

	report := callers.run(t, func(ctx context.Context) {
		awaitProgress := func() {
			require.NoError(t, callers.meter.WaitAcked(ctx, callers.meter.Acked()+1000))
			require.NoError(t, readers.streams[1].await(ctx, c, readers.streams[1].count()+1))
		}
		for range kills {
			awaitProgress()
			leader, err := reachLeader(ctx, c, readers.streams...)
			require.NoError(t, err)
			require.NoError(t, leader.Kill())
			awaitProgress() // of the survivors
			require.NoError(t, c.Start(ctx))
		}
	})
	sentBatches, sentHooks := stopBatches(), stopHooks()

	stats := callers.verify(t, report)
	sent := report.Sent + int64(sentBatches*batchSize) + hooks.attempts.Load()
	require.LessOrEqual(t, stats.Received, uint64(sent+report.ResentEvents+log.ResentEvents()))
	require.EqualValues(t, len(callers.ledger.ids)+sentBatches*batchSize+sentHooks*len(webhookSenders), stats.Unique)
	hooks.requireStored(t, c, sentHooks)
	readers.requireRead(t, c, stats.Unique, batches.rare)
	for _, s := range readers.streams {
		require.Greater(t, s.moves, kills)
	}
}

// repeat calls do with 0, 1, 2 and so on, with a pause between the calls. stop waits for the call in
// progress, and returns the number of calls. The test fails if a call does.
func repeat(t *testing.T, pause time.Duration, do func(ctx context.Context, n int) error) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	calls, ended := 0, make(chan struct{})
	go func() {
		defer close(ended)
		for ; sleep.For(ctx, pause); calls++ {
			if err := do(t.Context(), calls); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	stop = func() int {
		cancel()
		<-ended
		return calls
	}
	t.Cleanup(func() { stop() })
	return stop
}

const batchSize = 500

// batchPublisher publishes large batches.
type batchPublisher struct {
	log *client.Client
	// rare has the positions of the events from the source "rare".
	rare []uint64
}

func (p *batchPublisher) publish(ctx context.Context, n int) error {
	events := make([]oncelog.Event, batchSize)
	for i := range events {
		events[i] = rig.Event("batch", fmt.Sprint(n, "-", i))
	}
	rare := n * 7 % batchSize
	events[rare].Source = "rare"
	receipts, err := p.log.PublishBatch(ctx, events)
	if err == nil {
		p.rare = append(p.rare, receipts[rare].ID)
	}
	return err
}

// webhookPublisher delivers webhooks to all nodes.
type webhookPublisher struct {
	nodes    []*cluster.Node
	attempts atomic.Int64
}

// deliver delivers each sender's n-th webhook to each node. It waits for a node that is down.
func (p *webhookPublisher) deliver(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*rig.Patience)
	defer cancel()
	var sending errgroup.Group
	for _, node := range p.nodes {
		for sender, webhook := range webhookSenders {
			sending.Go(func() error {
				return deliver(ctx, node.URL()+"/inbox/"+sender, func() (http.Header, string) {
					p.attempts.Add(1)
					return webhook(n)
				})
			})
		}
	}
	return sending.Wait()
}

// requireStored requires that each sender's webhooks have become the given number of events.
func (*webhookPublisher) requireStored(t *testing.T, c *cluster.Cluster, each int) {
	t.Helper()
	contents, err := c.Contents(t.Context())
	require.NoError(t, err)
	events := make(map[string]int)
	for _, e := range contents[0].Entries {
		if strings.HasPrefix(e.Topic, "hooks") {
			events[e.Topic]++
		}
	}
	want := map[string]int{"hooks.push": each, "hooks.invoice.paid": each, "hooks.contact.created": each}
	require.Equal(t, want, events)
}

// readers read the log while it grows.
type readers struct {
	// streams has the live stream of all events, and that of the rare events.
	streams []*eventSource
	// all and rare have what each reader of all events, or of the rare events, has received.
	all, rare []*arrivals
	// stop ends the readers, and waits for them.
	stop func()
}

func startReaders(t *testing.T, c *cluster.Cluster) *readers {
	t.Helper()
	log, err := c.Client()
	require.NoError(t, err)
	t.Cleanup(log.Close)
	ctx, cancel := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	follow := func(q oncelog.Query) *arrivals {
		got := new(arrivals)
		reading.Go(func() {
			for record, err := range log.Follow(ctx, q) {
				if err != nil {
					if ctx.Err() == nil {
						t.Errorf("a reader of %+v: %v", q, err)
					}
					break
				}
				got.add(record.ID)
			}
		})
		return got
	}
	r := &readers{streams: []*eventSource{{}, {query: "source=rare"}}}
	r.all, r.rare = []*arrivals{&r.streams[0].arrivals}, []*arrivals{&r.streams[1].arrivals}
	for _, s := range r.streams {
		reading.Go(func() { s.follow(ctx, c) })
	}
	for range 3 {
		r.all, r.rare = append(r.all, follow(oncelog.Query{})), append(r.rare, follow(oncelog.Query{Source: "rare"}))
	}
	r.stop = func() {
		cancel()
		reading.Wait()
	}
	t.Cleanup(r.stop)
	return r
}

// requireRead waits until the readers have caught up with the log, and requires that they have
// received the positions 1 to last, or those of the rare events.
func (r *readers) requireRead(t *testing.T, c *cluster.Cluster, last uint64, rare []uint64) {
	t.Helper()
	all := make([]uint64, last)
	for i := range all {
		all[i] = uint64(i) + 1
	}
	for i := range r.all {
		require.NoError(t, r.all[i].await(t.Context(), c, len(all)))
		require.NoError(t, r.rare[i].await(t.Context(), c, len(rare)))
	}
	r.stop()
	for i := range r.all {
		require.True(t, slices.Equal(all, r.all[i].ids), "reader %d has %d of %d events", i, len(r.all[i].ids), last)
		require.Equal(t, rare, r.rare[i].ids, "reader %d", i)
	}
}

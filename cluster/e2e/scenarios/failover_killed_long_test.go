//go:build long

package scenarios

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// Kills the leader under load, again and again. Clients of the other nodes, which never retry, must
// not see an error, and every event must be counted exactly once.
func TestLeaderKilledAgainAndAgain(t *testing.T) {
	t.Parallel()
	loseLeaders(t, profiled(t), loss{"leader killed", (*cluster.Node).Kill, (*cluster.Node).Start}, rig.NumberFromEnv(t, killsVariable, 3))
}

// Kills all nodes three times while events are published. Every acknowledged event must still be
// there afterwards, and every request must succeed eventually.
func TestAllKilledInMidLoad(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	tr := newTrial(t, c, func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Batch, cfg.Rate = 20, 5000
	})
	report := tr.run(t, func(ctx context.Context) {
		for range 3 {
			require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+4000))
			require.NoError(t, c.Kill())
			require.Empty(t, c.Alive())
			require.NoError(t, c.Start(ctx))
		}
	})
	require.Positive(t, report.Resent, "requests were in flight")
	tr.verify(t, report)
}

// Large batches are stored in parts. If the leader dies in between, only the first part of a batch
// may be stored, in order.
func TestLargeBatchesStayInOrder(t *testing.T) {
	const size, kills = 6000, 3
	c := rig.Processes(t)
	logs := make([]*client.Client, len(c.Nodes()))
	for i, n := range c.Nodes() {
		var err error
		logs[i], err = client.New([]string{n.URL()}, client.WithoutRetries()) // so that batches are stored in part
		require.NoError(t, err)
		t.Cleanup(logs[i].Close)
	}
	acked := make(map[string]bool)
	for round := range kills {
		var killed atomic.Bool
		var publishing errgroup.Group
		answers := make(chan string, 1000)
		for i, log := range logs {
			publishing.Go(func() error {
				for n, last := 0, false; !last; n++ {
					last = killed.Load()
					name := fmt.Sprintf("%d-%d-%d", round, i, n)
					receipts, err := log.PublishBatch(t.Context(), largeBatch(name, size))
					if err != nil {
						continue
					}
					if !slices.IsSortedFunc(receipts, func(a, b oncelog.Receipt) int { return cmp.Compare(a.ID, b.ID) }) {
						return fmt.Errorf("the answer to batch %s is not in order", name)
					}
					answers <- name
				}
				return nil
			})
		}
		acked[<-answers] = true
		leader, err := c.Leader(t.Context())
		require.NoError(t, err)
		require.NoError(t, leader.Kill())
		killed.Store(true)
		require.NoError(t, publishing.Wait())
		close(answers)
		for name := range answers {
			acked[name] = true
		}
		require.NoError(t, leader.Start())
		require.NoError(t, c.WaitReady(t.Context()))
	}
	stored := make(map[string]int)
	for r, err := range c.Nodes()[0].Client().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(stored[r.Topic]), r.EventID, "batch %s", r.Topic)
		stored[r.Topic]++
	}
	for name := range acked {
		require.Equal(t, size, stored[name], "batch %s was acknowledged", name)
	}
}

// largeBatch returns events with payloads of 400 bytes. Their event ids are 0, 1, 2 and so on.
func largeBatch(topic string, size int) []oncelog.Event {
	events := make([]oncelog.Event, size)
	for i := range events {
		events[i] = rig.Event(topic, strconv.Itoa(i))
		events[i].Payload = []byte(`{"filler":"` + strings.Repeat("x", 400) + `"}`)
	}
	return events
}

//go:build long

package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// TestLiveReadersOutliveTheirLeaders publishes 100,000 events, and kills the leader three times in
// the process. Two clients read from the leader: one reads all events, the other every thousandth.
// Each reconnects to the next leader with the last id that it received. Each must get every event
// once, in order.
func TestLiveReadersOutliveTheirLeaders(t *testing.T) {
	const kills, batches, size = 3, 25, 1000
	c := processes(t)
	publisher, err := c.Client()
	require.NoError(t, err)
	defer publisher.Close()
	ctx, cancel := context.WithCancel(t.Context())
	all, rare := &eventSource{}, &eventSource{query: "source=rare"}
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	for _, s := range []*eventSource{all, rare} {
		reading.Go(func() { s.follow(ctx, c) })
	}
	var rareIDs []uint64
	for round := range kills + 1 {
		leader, err := reachLeader(ctx, c, all, rare)
		require.NoError(t, err)
		published := make(chan error, 1)
		go func() {
			var err error
			for b := 0; b < batches && err == nil; b++ {
				events := make([]oncelog.Event, size)
				for i := range events {
					events[i] = anEvent("order", fmt.Sprint(round, " ", b, " ", i))
				}
				events[b*7].Source = "rare"
				var receipts []oncelog.Receipt
				if receipts, err = publisher.PublishBatch(ctx, events); err == nil {
					rareIDs = append(rareIDs, receipts[b*7].ID)
				}
			}
			published <- err
		}()
		if round < kills {
			require.NoError(t, all.await(ctx, c, (round*batches+5)*size))
			require.NoError(t, leader.Kill())
		}
		require.NoError(t, <-published)
		require.NoError(t, c.Start(ctx))
	}
	require.NoError(t, all.await(ctx, c, (kills+1)*batches*size))
	require.NoError(t, rare.await(ctx, c, (kills+1)*batches))
	cancel()
	reading.Wait()
	require.Len(t, all.ids, (kills+1)*batches*size)
	for i, id := range all.ids {
		require.Equal(t, uint64(i)+1, id)
	}
	require.Equal(t, rareIDs, rare.ids)
	require.Greater(t, min(all.moves, rare.moves), kills)
}

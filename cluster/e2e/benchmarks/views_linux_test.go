//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// BenchmarkViews loads a million orders into a view that counts them by their source. It then reads current views in turns:
// of that log, and of a log with a tenth of its events. Both logs are on three nodes, and the views ask a follower.
func BenchmarkViews(b *testing.B) {
	events := benchSize(b, eventsVariable, 1_000_000) / (10 * batchEvents) * (10 * batchEvents)
	small, large := followerWithOrders(b, events/10), followerWithOrders(b, events)
	all := oncelog.Query{Topics: []string{"order"}}
	// No event matches, so a view that didn't pass them would scan the whole log each time.
	rare := oncelog.Query{Topics: []string{"order"}, Where: []string{"total<0"}}
	figures := make(map[string][]float64)
	for b.Loop() {
		begun, loaded := time.Now(), 0
		require.NoError(b, viewOfOrders(large, all).Read(b.Context(), func(counts *map[string]int) { loaded = (*counts)["test"] }))
		figures["s/load"] = append(figures["s/load"], time.Since(begun).Seconds())
		require.Equal(b, events, loaded)

		for name, q := range map[string]oncelog.Query{"all": all, "rare": rare} {
			times := medianReads(b, viewOfOrders(small, q), viewOfOrders(large, q))
			figures["µs/read-"+name] = append(figures["µs/read-"+name], times[1])
			figures["large/small-"+name] = append(figures["large/small-"+name], times[1]/times[0])
		}
	}
	for unit, values := range figures {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}

func viewOfOrders(log *client.Client, q oncelog.Query) *client.View[map[string]int] {
	return client.NewView(log, q, func(counts *map[string]int, r oncelog.Record) {
		if *counts == nil {
			*counts = make(map[string]int)
		}
		(*counts)[r.Source]++
	})
}

// medianReads returns how many microseconds a read of each view takes. The views take turns.
func medianReads(b *testing.B, views ...*client.View[map[string]int]) (medians []float64) {
	b.Helper()
	const reads = 1000
	times := make([][]time.Duration, len(views))
	for range reads {
		for i, view := range views {
			begun := time.Now()
			require.NoError(b, view.Read(b.Context(), nil))
			times[i] = append(times[i], time.Since(begun))
		}
	}
	for _, own := range times {
		slices.Sort(own)
		medians = append(medians, own[reads/2].Seconds()*1e6)
	}
	return medians
}

// followerWithOrders starts a cluster with orders, and returns the client of a follower.
func followerWithOrders(b *testing.B, events int) *client.Client {
	b.Helper()
	c := rig.Start(b, nodetest.Program(b), cluster.Options{})
	log, err := c.Client()
	require.NoError(b, err)
	defer log.Close()
	filling, ctx := errgroup.WithContext(b.Context())
	filling.SetLimit(batchers)
	for first := 0; first < events; first += batchEvents {
		filling.Go(func() error { return publishOrders(ctx, log, first) })
	}
	require.NoError(b, filling.Wait())
	leader, err := c.Leader(b.Context())
	require.NoError(b, err)
	return rig.Others(c, leader)[0].Client()
}

func publishOrders(ctx context.Context, log *client.Client, first int) error {
	batch := make([]oncelog.Event, batchEvents)
	for i := range batch {
		number := first + i
		batch[i] = rig.Event("order", fmt.Sprint("order-", number))
		batch[i].Source = "test"
		batch[i].Payload = fmt.Appendf(nil, `{"customer":"c%d","product":"p%d","quantity":%d,"total":%d}`,
			number%manyCustomers, number%500, 1+number%5, number%9000)
	}
	_, err := log.PublishBatch(ctx, batch)
	return err
}

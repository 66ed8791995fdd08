//go:build long

package benchmarks

import (
	"context"
	"encoding/json"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/sleep"
	"github.com/oncelog/oncelog/node/testenv"
)

// Checks next to bulk loads, and what making them faster could cost. Both versions have three nodes with the whole
// setup, and take turns.
func BenchmarkChecksNextToBulk(b *testing.B) {
	events := benchSize(b, eventsVariable, 2_000_000)
	now, earlier := startBiller(b, nodetest.Program(b), events), startBiller(b, earlierProgram(b), events)
	for _, c := range []struct {
		name    string
		measure func(biller, *testing.B) turnResult
	}{
		{"idle", nextTo(bulkLoad{})},
		{"6x1000", nextTo(bulkLoad{publishers: 6, batch: 1000})},
		{"96x1000", nextTo(bulkLoad{publishers: 96, batch: 1000})},
		{"48x5000", nextTo(bulkLoad{publishers: 48, batch: 5000})},
		{"maximal", nextTo(bulkLoad{publishers: 1, batch: maximalBatch, most: maximalBatch})},
		{"bulk-alone", biller.bulkAlone},
		{"singles", biller.singlesAlone},
		{"shared-client", biller.sharedClientAlone},
		{"holds", biller.holdsAlone},
		{"backfill", biller.nextToBackfill},
		{"restarted", biller.onRestartedFollower},
		{"first-events", biller.firstEvents},
	} {
		b.Run(c.name, func(b *testing.B) { compareBillers(b, now, earlier, c.measure) })
	}
}

// The same on disks whose syncs take 8 ms.
func BenchmarkChecksNextToBulkOnSlowDisks(b *testing.B) {
	start := func(program string) biller {
		return startBiller(b, withSyncDelay(b, program, 8*time.Millisecond), billedCustomers)
	}
	now, earlier := start(nodetest.Program(b)), start(earlierProgram(b))
	b.Run("6x1000", func(b *testing.B) { compareBillers(b, now, earlier, nextTo(bulkLoad{publishers: 6, batch: 1000})) })
}

// Requests that fail are added up, because a median would hide them.
const failedChecks, failedBatches = "failed-checks", "failed-batches"

func compareBillers(b *testing.B, now, earlier biller, measure func(biller, *testing.B) turnResult) {
	totals := make(turnResult)
	side := func(name string, s biller) func() turnResult {
		return func() turnResult {
			result := measure(s, b)
			s.settle(b)
			for _, unit := range []string{failedChecks, failedBatches} {
				if count, ok := result[unit]; ok {
					totals[unit+"-"+name] += count
					delete(result, unit)
				}
			}
			sleep.For(b.Context(), turnLength(b)/8) // compactions continue for a while
			return result
		}
	}
	compareSides(b, "now", side("now", now), "earlier", side("earlier", earlier))
	for unit, count := range totals {
		b.ReportMetric(count, unit)
	}
}

// checkDuring sends checks to some nodes until work returns.
func (s biller) checkDuring(b *testing.B, nodes []*cluster.Node, work func()) turnResult {
	ctx, stop := context.WithCancel(b.Context())
	probed := make(chan *probe, 1)
	go func() { probed <- s.checkAtFixedTimes(ctx, nodes) }()
	func() {
		defer stop()
		work()
	}()
	p := <-probed
	return turnResult{"ms-p50": p.millis(50), "ms-p90": p.millis(90), failedChecks: p.total(b)}
}

// nextTo measures checks next to a load, which lasts for a turn and then completes the batches that it has begun.
func nextTo(load bulkLoad) func(biller, *testing.B) turnResult {
	return func(s biller, b *testing.B) turnResult {
		if load.publishers == 0 {
			return s.checkDuring(b, s.Alive(), func() { sleep.For(b.Context(), turnLength(b)) })
		}
		var bulk turnResult
		result := s.checkDuring(b, s.Alive(), func() { bulk = s.bulkTurn(b, load) })
		maps.Copy(result, bulk)
		return result
	}
}

func (s biller) bulkTurn(b *testing.B, load bulkLoad) turnResult {
	ctx, cancel := context.WithTimeout(b.Context(), turnLength(b))
	defer cancel()
	begun := time.Now()
	result := s.publishBulk(ctx, load, s.Alive())
	return turnResult{
		"events/s": float64(result.stored.Load()) / time.Since(begun).Seconds(), failedBatches: result.total(b),
	}
}

func (s biller) bulkAlone(b *testing.B) turnResult {
	return s.bulkTurn(b, bulkLoad{publishers: 6, batch: 1000})
}

func rateOf(b *testing.B, w *workload) turnResult {
	w.runFor(b, turnLength(b))
	return turnResult{"events/s": w.rate()}
}

func (s biller) singlesAlone(b *testing.B) turnResult {
	now := timestampNow()
	return rateOf(b, s.posting(callers, 1, "/publish", func(dst []byte) []byte { return s.appendBilled(dst, now, billedLimits) }))
}

func (s biller) sharedClientAlone(b *testing.B) turnResult {
	now := timestampNow()
	return rateOf(b, &workload{workers: callers, size: 1, work: func(ctx context.Context, _ int, more func() bool) (err error) {
		for err == nil && more() {
			var e oncelog.Event
			if err = json.Unmarshal(s.appendBilled(nil, now, billedLimits), &e); err == nil {
				_, err = s.log.Publish(ctx, e)
			}
		}
		return err
	}})
}

// holdsAlone places holds, and settles them.
func (s biller) holdsAlone(b *testing.B) turnResult {
	now := timestampNow()
	return rateOf(b, s.connected(callers, 1, func(c *bareConn) error {
		event := s.appendBilled(nil, now, "")
		hold := func(dst []byte) []byte {
			return append(append(dst, event[:len(event)-1]...), billedLimits+`,"holder":"h"}`...)
		}
		if err := c.post("/holds", hold); err != nil {
			return err
		}
		return c.post("/publish", func(dst []byte) []byte { return append(dst, event...) })
	}))
}

// nextToBackfill creates a balance, and removes it after a turn.
func (s biller) nextToBackfill(b *testing.B) turnResult {
	m := oncelog.Meter{Name: "second", Topics: []string{"usage"}, By: []string{"customer"}, Sum: "cost", Grants: "credit", After: new(uint64)}
	_, err := s.log.CreateMeter(b.Context(), m)
	require.NoError(b, err)
	result := nextTo(bulkLoad{})(s, b)
	require.NoError(b, s.log.RemoveMeter(b.Context(), m.Name))
	return result
}

// onRestartedFollower stops a follower for a turn of an import. The checks go to it as soon as it accepts requests.
func (s biller) onRestartedFollower(b *testing.B) turnResult {
	follower := s.stopFollower(b)
	others := s.Alive()
	ctx, stop := context.WithCancel(b.Context())
	var importing sync.WaitGroup
	defer importing.Wait()
	defer stop()
	importing.Go(func() { s.publishBulk(ctx, bulkLoad{publishers: 6, batch: 1000}, others) })
	sleep.For(ctx, turnLength(b))
	require.NoError(b, follower.Start())
	testenv.Eventually(b, func() bool {
		_, err := s.post(follower, "/publish", s.appendBilled(nil, timestampNow(), ""))
		return err == nil
	}, rig.Patience, 10*time.Millisecond)
	return s.checkDuring(b, []*cluster.Node{follower}, func() { sleep.For(ctx, turnLength(b)) })
}

// firstEvents restarts all nodes, and measures their CPU time from then on.
func (s biller) firstEvents(b *testing.B) turnResult {
	const events = 160_000
	for _, n := range s.Nodes() {
		require.NoError(b, n.Stop(b.Context()))
	}
	for _, n := range s.Nodes() {
		require.NoError(b, n.Start())
	}
	require.NoError(b, s.WaitReady(b.Context()))
	s.importEvents(b, events)
	return turnResult{"cpu-µs/event": cpuSeconds(b, s.Cluster) * 1e6 / events}
}

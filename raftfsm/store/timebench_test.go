package store

import (
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// BenchmarkByTime reads pages of 100 events at random places, sorted by id and by timestamp. There
// are 2 million events for each of timeShapes.
func BenchmarkByTime(b *testing.B) {
	const stored = 2_000_000
	shapes := timeShapes()
	for _, name := range slices.Sorted(maps.Keys(shapes)) {
		b.Run(name, func(b *testing.B) {
			s, g := benchStore(b), newGenerator()
			g.stamp = shapes[name]
			g.fill(b, s, 0, stored)
			_, err := s.Flush()
			require.NoError(b, err)
			random := rand.New(rand.NewPCG(1, 1))
			for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByTime, oncelog.ByTimeDescending} {
				b.Run(order.String(), func(b *testing.B) {
					runtime.LockOSThread()
					defer runtime.UnlockOSThread()
					start := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
					defer func() {
						b.ReportMetric(float64((cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)-start).Microseconds())/float64(b.N), "cpu-µs/op")
					}()
					for b.Loop() {
						id := random.Uint64N(stored - 1000)
						q := oncelog.Query{Order: order, Limit: 100}
						if order.IsByTime() {
							q.From = oncelog.Moment{Timestamp: time.Unix(0, g.stamp(id)), ID: id + 1}
						} else {
							q.After = id
						}
						for _, err := range s.Events(b.Context(), q) {
							require.NoError(b, err)
						}
					}
				})
			}
		})
	}
}

// BenchmarkSmall measures a load of single events: each transaction contains 24 events in 6
// batches.
func BenchmarkSmall(b *testing.B) {
	s, g := benchStore(b), newGenerator()
	base := time.Now().UnixNano()
	g.stamp = func(k uint64) int64 { return base + int64(k)*100_000 }
	stored := uint64(0)
	m := g.stopwatch()
	for b.Loop() {
		records := g.batch(func(i int) uint64 { return stored + uint64(i) })
		for len(records) > 0 {
			records = records[benchSmall(b, s, records):]
		}
		stored += benchBatch
		m.events += benchBatch
	}
	m.report(b)
}

// benchSmall stores the first 24 records, and returns their length.
func benchSmall(b *testing.B, s *Store, records []byte) (stored int) {
	var steps []Step
	for range 6 {
		from := stored
		for range 4 {
			if stored < len(records) {
				r, err := layout.FirstRecord(records[stored:])
				require.NoError(b, err)
				stored += len(r)
			}
		}
		steps = append(steps, Step{Records: records[from:stored], ProcessedAt: 1, IDs: new(Range), Outcomes: new([]Outcome)})
	}
	require.NoError(b, s.Write(RaftPosition{Index: s.Applied().Index + 1, Term: 1}, steps, noMeta))
	return stored
}

// BenchmarkTenTimesTheLog compares the CPU time for each event that a read returns from 500,000 lone events with
// that from 50,000. The two stores take turns, so a busy machine slows both alike.
func BenchmarkTenTimesTheLog(b *testing.B) {
	sizes := [2]int{50_000, 500_000}
	var stores [2]*Store
	for i, events := range sizes {
		stores[i] = benchStore(b)
		fillLone(b, stores[i], events)
		_, err := stores[i].Flush()
		require.NoError(b, err)
	}
	compare := func(name string, read func(s *Store, events int) []uint64) {
		b.Run(name, func(b *testing.B) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			var micros [2]float64
			for b.Loop() {
				for i, s := range stores {
					start := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)
					found := read(s, sizes[i])
					micros[i] += 1e6 * (cpuTime(unix.CLOCK_THREAD_CPUTIME_ID) - start).Seconds() / float64(len(found))
				}
			}
			b.ReportMetric(micros[0]/float64(b.N), "small-µs/event")
			b.ReportMetric(micros[1]/float64(b.N), "large-µs/event")
			b.ReportMetric(micros[1]/micros[0], "ratio")
		})
	}
	lastMinute := func(events int) oncelog.Query {
		return oncelog.Query{Topics: []string{"some"}, Since: loneTime(events).Add(-time.Minute)}
	}
	compare("a topic's last minute", func(s *Store, events int) []uint64 { return pagedIDs(b, s, lastMinute(events)) })
	compare("its total", func(s *Store, events int) []uint64 { return totalIDs(b, s, lastMinute(events)) })
	compare("a long range", func(s *Store, events int) (found []uint64) {
		for r, err := range s.Events(b.Context(), oncelog.Query{Since: loneTime(events / 2)}) {
			require.NoError(b, err)
			found = append(found, r.ID)
		}
		return found
	})
	for _, order := range allOrders {
		compare("its pages by "+order.String(), func(s *Store, events int) []uint64 {
			return pagedIDs(b, s, oncelog.Query{Since: loneTime(events / 2), Order: order, Limit: 1000})
		})
	}
}

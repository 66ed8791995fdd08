//go:build long

package node

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

// These benchmarks measure their own process, so run them one at a time, with -benchtime 1x. ONCELOG_EVENTS sets their
// size. In all of them, another topic keeps the first event, so no block can be deleted.

// roundsPerTenth lets the first tenth end after the first drop.
const roundsPerTenth = 4 * roundsPerEra

func BenchmarkGrowthOfANode(b *testing.B) {
	benchmarkGrowth(b, newGrowingNode(b), growthEvents(b, 16_000_000))
}

func BenchmarkGrowthWithSingleEvents(b *testing.B) {
	benchmarkGrowth(b, &growingStore{simulation: simulation{b: b}}, growthEvents(b, 1_600_000))
}

// benchmarkGrowth publishes events in 40 eras. It then compares a start and verify in the second and the last tenth,
// on copies, because a restart on the way could hide growth.
func benchmarkGrowth(b *testing.B, log growingLog, events int) {
	r := startGrowth(b, log, expiringKeys, events/10/roundsPerTenth)
	var copies []string
	for tenth := 1; tenth <= 10; tenth++ {
		r.run(roundsPerTenth - roundsPerEra/2)
		if tenth == 2 || tenth == 10 {
			copies = append(copies, r.copy()) // in the middle of an era
		}
		r.run(roundsPerEra / 2)
		r.report()
	}
	require.EqualValues(b, 1+10*roundsPerTenth*r.perRound, log.store().LastID())
	require.Greater(b, r.usage().ExpiredKeys, r.usage().Count*85/100)
	log.close()

	var starts, verifies [2][]time.Duration
	for range 5 {
		for i, original := range copies {
			dir := b.TempDir()
			require.NoError(b, os.CopyFS(dir, os.DirFS(original)))
			starts[i] = append(starts[i], cpuOf(func() {
				log.open(dir)
				log.publish("usage", 1000) // loads the key cache
			}))
			log.close()
			verifies[i] = append(verifies[i], cpuOf(func() { log.verify(dir) }))
			require.NoError(b, os.RemoveAll(dir))
		}
	}
	for i, name := range []string{"second", "last"} {
		fmt.Printf("CPU time in the %s tenth: %v for a start, %v to verify\n", name, medianOf(starts[i]), medianOf(verifies[i]))
	}
}

// A topic with permanent keys gets the rule. Until they are dropped, one publisher sends an event every 10 ms. The last
// line has the same load as the first.
func BenchmarkGrowthUndone(b *testing.B) {
	log := newGrowingNode(b)
	// With a fifth of the events, the rounds have the same size as in BenchmarkGrowthOfANode.
	const rounds = roundsPerTenth / 5
	r := startGrowth(b, log, permanentKeys, growthEvents(b, 3_200_000)/10/rounds)
	defer log.close()
	for range 10 {
		r.run(rounds)
		r.report()
	}
	keys := r.usage().Count
	r.watch("before the rule", func() {})
	r.watch("ending the first era", func() {
		log.setRule(expiringKeys)
		for range roundsPerEra {
			log.endRound()
		}
	})
	r.watch("dropping its keys", func() {
		for r.usage().ExpiredKeys < keys {
			log.endRound()
		}
	})
	r.run(rounds)
	r.report()
}

// watch prints a publisher's longest wait during a step and its compactions, and the footprint afterward.
func (r *growthRun) watch(name string, step func()) {
	ctx, stop := context.WithCancel(r.b.Context())
	defer stop()
	g, before := r.log.(*growingNode), cpuTime()
	var publisher errgroup.Group
	var longest time.Duration
	publisher.Go(func() (err error) {
		for err == nil && sleep.For(ctx, 10*time.Millisecond) {
			began := time.Now()
			_, err = g.node.Publish(r.b.Context(), g.nextEvent("usage"))
			longest = max(longest, time.Since(began))
		}
		return err
	})
	step()
	r.awaitTables()
	stop()
	require.NoError(r.b, publisher.Wait())
	f := r.footprint()
	fmt.Printf("%s: %.0f MB, %.0f files, %.0f MiB, %v of CPU time, longest wait %v\n", name, f.diskMB, f.files, f.memoryMiB, cpuTime()-before, longest)
}

// Two nodes remove their events at the same age, and one lets its keys expire. ONCELOG_EVENTS is the size of an era, and
// -benchtime sets the number of turns. A turn of batches is a whole era.
func BenchmarkPublishWithExpiringKeys(b *testing.B) {
	var runs []*growthRun
	for _, rule := range []oncelog.RetentionRule{permanentKeys, expiringKeys} {
		r := startGrowth(b, newGrowingNode(b), rule, growthEvents(b, 1_000_000)/roundsPerEra)
		defer r.log.close()
		r.run(3*roundsPerEra + roundsPerEra/2)
		r.awaitTables()
		runs = append(runs, r)
	}
	compare := func(b *testing.B, turn func(*growthRun)) {
		var ratios []float64
		for order := []int{0, 1}; b.Loop(); slices.Reverse(order) {
			var used [2]time.Duration
			for _, i := range order {
				used[i] = cpuOf(func() { turn(runs[i]) })
			}
			ratios = append(ratios, used[0].Seconds()/used[1].Seconds())
		}
		b.ReportMetric(medianOf(ratios), "speed-ratio")
		b.ReportMetric(slices.Min(ratios), "speed-ratio-min")
		b.ReportMetric(slices.Max(ratios), "speed-ratio-max")
	}
	b.Run("singles", func(b *testing.B) {
		compare(b, func(r *growthRun) { require.NoError(b, publishSingles(b.Context(), r.log.(*growingNode))) })
	})
	b.Run("batches", func(b *testing.B) {
		compare(b, func(r *growthRun) {
			r.run(roundsPerEra)
			r.awaitTables()
		})
	})
}

func publishSingles(ctx context.Context, g *growingNode) error {
	var publishers errgroup.Group
	for range 64 {
		publishers.Go(func() (err error) {
			for i := 0; i < 100 && err == nil; i++ {
				_, err = g.node.Publish(ctx, g.nextEvent("usage"))
			}
			return err
		})
	}
	return publishers.Wait()
}

func growthEvents(b *testing.B, otherwise int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv("ONCELOG_EVENTS"), strconv.Itoa(otherwise)))
	require.NoError(b, err)
	return n
}

// footprint is what a log takes at one moment, or the sum of several moments.
type footprint struct{ diskMB, files, memoryMiB float64 }

// growthRun drives a log, and measures it after each round.
type growthRun struct {
	b        *testing.B
	log      growingLog
	dir      string
	perRound int
	// These add up the rounds since the last report.
	rounds float64
	sum    footprint
	cpu    time.Duration
}

func startGrowth(b *testing.B, log growingLog, rule oncelog.RetentionRule, perRound int) *growthRun {
	debug.SetGCPercent(75) // as in oncelog serve
	r := &growthRun{b: b, log: log, dir: b.TempDir(), perRound: perRound}
	log.open(r.dir)
	log.setRule(rule)
	log.publish("plan", 1)
	return r
}

func (r *growthRun) run(rounds int) {
	before := cpuTime()
	for range rounds {
		r.log.publish("usage", r.perRound)
		r.log.endRound()
		f := r.footprint()
		r.sum = footprint{r.sum.diskMB + f.diskMB, r.sum.files + f.files, r.sum.memoryMiB + f.memoryMiB}
		r.rounds++
	}
	r.cpu += cpuTime() - before
}

// report prints the means since the last report.
func (r *growthRun) report() {
	fmt.Printf("%6.1f million events: %7.1f MB %6.1f files %5.0f MiB %6.2f µs\n", float64(r.usage().Count)/1e6,
		r.sum.diskMB/r.rounds, r.sum.files/r.rounds, r.sum.memoryMiB/r.rounds, r.cpu.Seconds()*1e6/r.rounds/float64(r.perRound))
	r.rounds, r.sum, r.cpu = 0, footprint{}, 0
}

func (r *growthRun) usage() oncelog.TopicStats { return r.log.store().State().Topics[1] }

func (r *growthRun) footprint() (f footprint) {
	for _, size := range fileSizes(r.dir) {
		f.diskMB += float64(size) / 1e6
		f.files++
	}
	self, err := procfs.Self()
	require.NoError(r.b, err)
	stat, err := self.Stat()
	require.NoError(r.b, err)
	f.memoryMiB = float64(stat.ResidentMemory()) / (1 << 20)
	return f
}

// awaitTables waits until the store's files have stayed the same for a while.
func (r *growthRun) awaitTables() {
	for dir := filepath.Join(r.dir, "store"); ; {
		before := fileSizes(dir)
		time.Sleep(2 * time.Second)
		if maps.Equal(before, fileSizes(dir)) {
			return
		}
	}
}

// copy returns a directory with what a crash right after a flush would leave.
func (r *growthRun) copy() string {
	before := cpuTime()
	_, err := r.log.store().Flush()
	require.NoError(r.b, err)
	r.awaitTables()
	r.cpu += cpuTime() - before
	for {
		dir, sizes := r.b.TempDir(), fileSizes(r.dir)
		err := os.CopyFS(dir, os.DirFS(r.dir))
		if maps.Equal(sizes, fileSizes(r.dir)) {
			require.NoError(r.b, err)
			return dir
		}
	}
}

// fileSizes returns the sizes of all files below dir, by their relative paths. It skips files that have just vanished.
func fileSizes(dir string) map[string]int64 {
	sizes := make(map[string]int64)
	_ = fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Stat(filepath.Join(dir, path)); err == nil && info.Mode().IsRegular() {
			sizes[path] = info.Size()
		}
		return nil
	})
	return sizes
}

func cpuOf(work func()) time.Duration {
	runtime.GC()
	before := cpuTime()
	work()
	return cpuTime() - before
}

func medianOf[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

package aggregate

import (
	"context"
	"io/fs"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// writes are entries at regular times.
type writes struct {
	interval, applying time.Duration
}

var (
	noWrites    = writes{interval: time.Hour}
	trickle     = writes{200 * time.Millisecond, 50 * time.Microsecond}
	lightWrites = writes{5 * time.Millisecond, 50 * time.Microsecond}
	bulkWrites  = writes{5 * time.Millisecond, 2 * time.Millisecond}
	hugeEntries = writes{100 * time.Millisecond, 40 * time.Millisecond}
)

// coresNextTo returns the cores of a node whose writes begin now. It needs a virtual clock.
func coresNextTo(n int, w writes) *cores {
	start := time.Now()
	entries := func() time.Duration { return time.Since(start) / w.interval }
	c := newCores(n, func() uint64 { return uint64(entries()) })
	c.demand.busy = func() time.Duration { return entries() * w.applying }
	return c
}

// readers each repeat a read of some steps.
type readers struct {
	count, steps int
	isList       bool
}

const testStep = 2 * time.Millisecond

var (
	largeTotal = readers{count: 8, steps: 1 << 30}
	longLists  = readers{count: 8, steps: 1 << 30, isList: true}
	smallCrowd = readers{count: 32, steps: 1}
	// These outlast their first turn.
	mediumCrowd = readers{count: 32, steps: smallSteps}
)

// coresUsed returns how many cores each kind of readers uses on average, and then the index's builder.
func coresUsed(t *testing.T, c *cores, builds bool, kinds ...readers) []float64 {
	const warmUp, measured = 2 * time.Second, 4 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), warmUp+measured)
	defer cancel()
	steps, from := make([]atomic.Int64, len(kinds)+1), time.Now().Add(warmUp)
	stepOf := func(kind int) func() error {
		return func() error {
			time.Sleep(testStep)
			if time.Now().After(from) {
				steps[kind].Add(1)
			}
			return nil
		}
	}
	var running sync.WaitGroup
	for kind, r := range kinds {
		for range r.count {
			running.Go(func() { r.read(ctx, c, stepOf(kind)) })
		}
	}
	for builds && c.builder.run(ctx, stepOf(len(kinds))) == nil {
	}
	running.Wait()
	synctest.Wait() // for turns that have just expired
	var used []float64
	for i := range steps {
		used = append(used, float64(steps[i].Load())*float64(testStep)/float64(measured))
	}
	for _, q := range c.queues() {
		require.Zero(t, q.turns, "a turn has leaked")
		require.Empty(t, q.waiting)
	}
	return used
}

func (r readers) read(ctx context.Context, c *cores, step func() error) {
	for ctx.Err() == nil {
		p := pacer{cores: c, isList: r.isList}
		for done := 0; done < r.steps && p.run(ctx, step) == nil; done++ {
		}
		p.pause()
	}
}

func TestReadsGetTheCoresThatWritesLeave(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cores  int
		writes writes
		want   float64
	}{
		"idle":                       {2, noWrites, 2},
		"five events a second":       {2, trickle, 1.87},
		"light writes":               {2, lightWrites, 1},
		"light writes, eight cores":  {8, lightWrites, 7},
		"light writes, one core":     {1, lightWrites, 0.5},
		"moderate writes":            {8, writes{time.Millisecond, 3 * time.Millisecond / coresPerLoad}, 5},
		"bulk":                       {2, bulkWrites, 0.4},
		"bulk, one core":             {1, bulkWrites, 0.2},
		"bulk in a few huge entries": {2, hugeEntries, 0.4},
	} {
		for kind, r := range map[string]readers{"large": largeTotal, "lists": longLists, "small": smallCrowd, "medium": mediumCrowd} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					require.InEpsilon(t, c.want, coresUsed(t, coresNextTo(c.cores, c.writes), false, r)[0], 0.05)
				})
			})
		}
	}
}

func TestReadsGetWhatWritesLeaveOfTheQuota(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cores  int
		limit  string
		writes writes
		want   float64
	}{
		"half a core":                {2, "50000", lightWrites, 0.25},
		"half a core, bulk":          {2, "50000", bulkWrites, 0.25},
		"half a core, idle":          {2, "50000", noWrites, 2},
		"one core":                   {2, "100000", lightWrites, 0.5},
		"one core, bulk":             {2, "100000", bulkWrites, 0.4},
		"two and a half cores":       {3, "250000", lightWrites, 1.5},
		"more than the machine has":  {2, "800000", lightWrites, 1},
		"a parent's limit, 64 cores": {64, "200000", lightWrites, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cores := coresNextTo(c.cores, c.writes)
				go cores.watchQuota(t.Context(), machineWith(c.limit))
				require.InEpsilon(t, c.want, coresUsed(t, cores, false, largeTotal)[0], 0.05)
			})
		})
	}
}

// machineWith returns the files of a process that may run for some microseconds in each tenth of a second.
func machineWith(limit string) fstest.MapFS {
	return fstest.MapFS{
		"proc/self/cgroup":      {Data: []byte("0::/\n")},
		"sys/fs/cgroup/cpu.max": {Data: []byte(limit + " 100000\n")},
	}
}

// changingFS is a file system that a test can replace.
type changingFS struct{ atomic.Value }

func (c *changingFS) Open(name string) (fs.File, error) { return c.Load().(fs.FS).Open(name) }

func TestAQuotaCanComeAndGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, machine := coresNextTo(2, lightWrites), new(changingFS)
		machine.Store(machineWith("max"))
		go c.watchQuota(t.Context(), machine)
		usedWith := func(limit string) float64 {
			machine.Store(machineWith(limit))
			return coresUsed(t, c, false, largeTotal)[0]
		}
		require.InEpsilon(t, 1, usedWith("max"), 0.05)
		require.InEpsilon(t, 0.5, usedWith("100000"), 0.05)
		require.InEpsilon(t, 1, usedWith("max"), 0.05)
	})
}

func TestNoKindOfReadStarvesAnother(t *testing.T) {
	t.Parallel()
	for budget, w := range map[float64]writes{1: lightWrites, 0.4: bulkWrites} {
		synctest.Test(t, func(t *testing.T) {
			used := coresUsed(t, coresNextTo(2, w), false, largeTotal, smallCrowd)
			require.InEpsilonSlice(t, []float64{budget / 2, budget / 2}, used[:2], 0.05)
			used = coresUsed(t, coresNextTo(2, w), false, largeTotal, longLists)
			require.InEpsilonSlice(t, []float64{budget / 2, budget / 2}, used[:2], 0.05)
			used = coresUsed(t, coresNextTo(2, w), false, largeTotal, longLists, smallCrowd)
			require.InEpsilonSlice(t, []float64{budget / 4, budget / 4, budget / 2}, used[:3], 0.05)
			used = coresUsed(t, coresNextTo(2, w), true, largeTotal, smallCrowd)
			require.InEpsilonSlice(t, []float64{budget / 8, budget / 8, budget * 3 / 4}, used, 0.1)
		})
	}
}

func TestReadsRecoverAfterBulk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coresNextTo(2, bulkWrites)
		coresUsed(t, c, false, largeTotal)
		c.update(func() {
			applied, busy := c.demand.applied(), c.demand.busy()
			c.demand.applied = func() uint64 { return applied }
			c.demand.busy = func() time.Duration { return busy }
		})
		require.InEpsilon(t, 2, coresUsed(t, c, false, largeTotal)[0], 0.01)
	})
}

func TestABulkLoadThatHasEndedDoesNotSlowTheFirstRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coresNextTo(2, noWrites)
		c.update(func() {})
		time.Sleep(2 * time.Minute)
		c.demand.busy = func() time.Duration { return time.Minute }
		c.update(func() {})
		require.Equal(t, 2, c.usable())
	})
}

func TestWorkWithoutStepsRestsAfterward(t *testing.T) {
	t.Parallel()
	for w, want := range map[writes]float64{noWrites: 1, bulkWrites: 0.4} {
		synctest.Test(t, func(t *testing.T) {
			c := coresNextTo(2, w)
			work := func(pieces int) (share float64) {
				start := time.Now()
				for range pieces {
					begun := time.Now()
					time.Sleep(testStep)
					require.NoError(t, c.large.restAfter(t.Context(), begun))
				}
				return float64(pieces) * float64(testStep) / float64(time.Since(start))
			}
			work(1000)
			require.InEpsilon(t, want, work(1000), 0.05)
		})
	}
}

func TestALoneSmallReadNeverRests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coresNextTo(2, bulkWrites)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		step := func() error {
			time.Sleep(testStep)
			return nil
		}
		var scanning sync.WaitGroup
		scanning.Go(func() { largeTotal.read(ctx, c, step) })
		time.Sleep(time.Second) // until the total counts as large
		for range 50 {
			time.Sleep(37 * time.Millisecond)
			start, p := time.Now(), pacer{cores: c}
			require.NoError(t, p.run(ctx, step))
			p.pause()
			require.Equal(t, testStep, time.Since(start))
		}
		stop()
		scanning.Wait()
	})
}

func TestAReadThatWaitsForTheDiskLetsTheNextOneBegin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coresNextTo(1, noWrites)
		stuck, next, start := pacer{cores: c}, pacer{cores: c}, time.Now()
		require.NoError(t, stuck.begin(t.Context()))
		require.NoError(t, next.begin(t.Context()))
		require.Equal(t, longestSmallTurn, time.Since(start))
		stuck.pause()
		next.pause()
		synctest.Wait()
		require.Zero(t, c.small.turns)
	})
}

func TestARestAfterASlowStepIsLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coresNextTo(2, bulkWrites)
		require.NoError(t, c.large.run(t.Context(), func() error {
			for range 600 {
				time.Sleep(100 * time.Millisecond)
				c.update(func() {}) // as other reads would
			}
			return nil
		}))
		start := time.Now()
		require.NoError(t, c.large.run(t.Context(), func() error { return nil }))
		require.InDelta(t, maxRest, time.Since(start), float64(maxRest/10))
	})
}

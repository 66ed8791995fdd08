package ingest

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// knownLoad is a mix of bulk and checks that the rules for pacing and admission must handle. No check may ever fail.
type knownLoad struct {
	name string
	hardware
	// Each publisher waits for its response, and for as long as a rejection says. They use all nodes, unless isAtOneNode.
	publishers  int
	large       shape
	isAtOneNode bool
	// isBurst means that each publisher only sends one request.
	isBurst bool
	// prepare, if set, runs before the load.
	prepare func(*simCluster)
	// checks is their number per second, or 0. They begin at checksFrom, whereas bulk begins after warmUp. With
	// checksTakeTurns, each waits for the one before it.
	checks          int
	checksFrom      time.Duration
	checksTakeTurns bool
	// fault, if set, happens after a third of the time.
	fault  func(*simCluster)
	length time.Duration

	// isExcessive means that some bulk must be rejected. Otherwise, none may be.
	isExcessive bool
	// timeouts is how many large requests may time out at the start. A node's first batch doesn't show yet how long the
	// next one will wait for those of the other nodes.
	timeouts int
	// rejectsChecks is like isExcessive, for checks, which can't overtake async bulk.
	rejectsChecks bool
	// leastPercent is how much of the state machine's time bulk must get, and slowestCheck bounds the 90th percentile.
	leastPercent int
	slowestCheck time.Duration
	// slowestBatch, if set, bounds all large requests.
	slowestBatch time.Duration
}

func (l knownLoad) run(t *testing.T) (large, checks *tally) {
	t.Helper()
	large, checks = new(tally), new(tally)
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, l.hardware)
		defer c.stop()
		var clients sync.WaitGroup
		defer clients.Wait()
		if l.prepare != nil {
			l.prepare(c)
		}
		end := time.Now().Add(l.length)
		for i := range l.publishers {
			p := c.nodes[i%3]
			if l.isAtOneNode {
				p = c.nodes[0]
			}
			clients.Go(func() {
				for time.Sleep(warmUp); time.Now().Before(end); {
					time.Sleep(c.publish(p, l.large, large, end))
					if l.isBurst {
						return
					}
				}
			})
		}
		if l.fault != nil {
			time.AfterFunc(l.length/3, func() { l.fault(c) })
		}
		time.Sleep(l.checksFrom)
		for i := 0; l.checks > 0 && time.Now().Before(end); i++ {
			if l.checksTakeTurns {
				c.publish(c.nodes[i%3], check, checks, end)
			} else {
				clients.Go(func() { c.publish(c.nodes[i%3], check, checks, end) })
			}
			time.Sleep(time.Second / time.Duration(l.checks))
		}
	})
	return large, checks
}

var (
	// thousand has the size of 1,000 small events, and hundred of 100.
	thousand = shape{events: 4, eventBytes: 29_000}
	hundred  = shape{events: 1, eventBytes: 11_600}
	// On these machines, each new event costs a disk read, which allows 900 or 500 of them a second.
	reads900 = hardware{sync: time.Millisecond, applyRate: 105_000}
	reads500 = hardware{sync: time.Millisecond, applyRate: 58_000}
	quick    = hardware{sync: time.Millisecond, applyRate: 8 << 20}
	// A publisher of these gets 202, and doesn't wait.
	asyncThousand = shape{events: 4, eventBytes: 29_000, isAsync: true}
)

func knownLoads() []knownLoad {
	const ms, s = time.Millisecond, time.Second
	stall := func(d time.Duration) func(*simCluster) {
		return func(c *simCluster) { c.stall.Store(int64(d)) }
	}
	oneStalledWrite := func(c *simCluster) {
		c.stall.Store(int64(500 * ms))
		c.publish(c.nodes[0], thousand, new(tally), time.Now())
	}
	bulkAtAnotherNode := func(c *simCluster) {
		for range recentSamples {
			c.publish(c.nodes[1], bulk, new(tally), time.Now())
		}
	}
	bulkAtFirstNode := func(c *simCluster) {
		for range recentSamples {
			c.publish(c.nodes[0], thousand, new(tally), time.Now())
		}
	}
	return []knownLoad{
		{
			name: "disk reads", hardware: reads900, publishers: 16, large: thousand, checks: 5, length: 60 * s,
			isExcessive: true, leastPercent: 66, slowestCheck: 2 * s,
		},
		{
			name: "disk reads, and checks that take turns", hardware: reads900, publishers: 16, large: thousand, checks: 5,
			checksTakeTurns: true, length: 60 * s, isExcessive: true, leastPercent: 66, slowestCheck: 2 * s,
		},
		{
			name: "disk reads, and checks that begin later", hardware: reads900, publishers: 16, large: thousand, checks: 5,
			checksFrom: 2 * s, length: 20 * s, isExcessive: true, leastPercent: 66, slowestCheck: 2 * s,
		},
		{
			name: "disk reads without checks", hardware: reads900, publishers: 16, large: thousand, length: 60 * s,
			isExcessive: true, leastPercent: 90,
		},
		{
			name: "disk reads, and bulk at one node", hardware: reads900, publishers: 16, large: thousand, isAtOneNode: true,
			checks: 5, length: 60 * s, isExcessive: true, leastPercent: 66, slowestCheck: 2 * s,
		},
		{
			name: "disk reads, and two publishers", hardware: reads900, publishers: 2, large: thousand, isAtOneNode: true,
			length: 30 * s, leastPercent: 90,
		},
		{
			name: "disk reads, and small batches", hardware: reads900, publishers: 150, large: hundred, checks: 5, length: 30 * s,
			isExcessive: true, leastPercent: 66, slowestCheck: 2 * s,
		},
		{
			name: "disk reads, and a new leader", hardware: reads900, publishers: 16, large: thousand, checks: 5,
			fault: (*simCluster).elect, length: 60 * s, isExcessive: true, leastPercent: 66, slowestCheck: 2 * s,
		},
		{
			name: "slower disk reads", hardware: reads500, publishers: 16, large: thousand, checks: 5, length: 60 * s,
			isExcessive: true, timeouts: 1, leastPercent: 66, slowestCheck: 3 * s,
		},
		{
			name: "faster disk reads", hardware: hardware{sync: ms, applyRate: 330_000}, publishers: 48, large: thousand,
			checks: 5, length: 30 * s, isExcessive: true, leastPercent: 66, slowestCheck: s,
		},
		{
			name: "many meters", hardware: slowApply, publishers: 96, large: bulk, checks: 10, length: 8 * s,
			isExcessive: true, leastPercent: 66, slowestCheck: 300 * ms,
		},
		{name: "bulk alone", hardware: quick, publishers: 6, large: bulk, length: 2 * s, leastPercent: 85},
		{
			name: "a quick machine", hardware: quick, publishers: 24, large: bulk, checks: 300, length: 2 * s,
			leastPercent: 66, slowestCheck: 100 * ms,
		},
		{
			name: "slow syncs", hardware: hardware{sync: 8 * ms, applyRate: 32 << 20}, publishers: 24, large: bulk, checks: 300,
			length: s, leastPercent: 50, slowestCheck: 100 * ms,
		},
		{
			name: "very slow syncs", hardware: hardware{sync: 500 * ms, applyRate: 8 << 20}, publishers: 24, large: thousand,
			checks: 5, length: 10 * s, leastPercent: 9, slowestCheck: 5 * s,
		},
		{
			name: "one stall", hardware: quick, publishers: 24, large: bulk, length: 5 * s, leastPercent: 30,
			fault: stall(3 * s),
		},
		{
			name: "a slow follower", hardware: hardware{sync: ms, applyRate: 8 << 20, firstNodeRate: 105_000}, publishers: 8,
			large: bulk, isAtOneNode: true, length: 2 * s, leastPercent: 85,
		},
		{
			name: "a slow follower that has applied others' bulk", prepare: bulkAtAnotherNode, publishers: 8, large: bulk,
			hardware: hardware{sync: ms, applyRate: 8 << 20, firstNodeRate: 105_000}, isAtOneNode: true, isBurst: true, length: s,
		},
		{
			name: "a burst whose first write stalls", hardware: quick, prepare: stall(500 * ms), publishers: 16, large: thousand,
			isAtOneNode: true, isBurst: true, length: s,
		},
		{
			name: "a large burst whose first write stalls briefly", hardware: quick, prepare: stall(70 * ms), publishers: 36,
			large: thousand, isAtOneNode: true, isBurst: true, length: s,
		},
		{
			name: "a burst after a stalled write", hardware: quick, prepare: oneStalledWrite, publishers: 36, large: thousand,
			isAtOneNode: true, isBurst: true, length: s,
		},
		{
			name: "an async burst after a stalled write", hardware: quick, prepare: oneStalledWrite, publishers: 36,
			large: asyncThousand, isAtOneNode: true, isBurst: true, length: s,
		},
		{
			name: "a burst on a busy machine", hardware: hardware{sync: ms, applyRate: 1 << 20}, publishers: 36, large: thousand,
			isAtOneNode: true, isBurst: true, length: 5 * s,
		},
		{
			name: "a burst and checks on a busy machine", hardware: hardware{sync: ms, applyRate: 1 << 20}, publishers: 36,
			large: thousand, isAtOneNode: true, isBurst: true, checks: 5, length: 6 * s, slowestCheck: s,
		},
		{
			name: "a burst on a very busy machine", hardware: hardware{sync: ms, applyRate: 500_000}, publishers: 16,
			large: thousand, isAtOneNode: true, isBurst: true, length: 5 * s,
		},
		{
			name: "too much for a very busy machine", hardware: hardware{sync: ms, applyRate: 500_000}, publishers: 27,
			large: thousand, checks: 5, length: 30 * s, isExcessive: true, leastPercent: 66, slowestCheck: s,
		},
		{
			name: "a small burst with distant followers", hardware: hardware{sync: ms, trip: 150 * ms, applyRate: 32 << 20},
			publishers: 3, large: thousand, isBurst: true, length: s, slowestBatch: 200 * ms,
		},
		{
			name: "a burst with distant followers", hardware: hardware{sync: ms, trip: 150 * ms, applyRate: 32 << 20},
			publishers: 12, large: thousand, isBurst: true, length: s, slowestBatch: 400 * ms,
		},
		{
			name: "disk reads, and distant followers", hardware: hardware{sync: ms, trip: 150 * ms, applyRate: 105_000},
			publishers: 16, large: thousand, checks: 5, length: 30 * s, isExcessive: true, leastPercent: 66, slowestCheck: 5 * s,
		},
		{
			name: "disk reads, and async bulk", hardware: reads900, publishers: 48, large: asyncThousand, isBurst: true, checks: 5,
			length: 70 * s, rejectsChecks: true, slowestCheck: 10 * s,
		},
		{
			name: "disk reads, and async bulk at one node", hardware: reads900, publishers: 16, large: asyncThousand,
			isAtOneNode: true, isBurst: true, checks: 5, length: 30 * s, rejectsChecks: true, slowestCheck: 10 * s,
		},
		{
			name: "disk reads, and async bulk that keeps coming", hardware: reads900, prepare: bulkAtFirstNode, publishers: 4,
			large: asyncThousand, isAtOneNode: true, checks: 5, length: 60 * s, isExcessive: true, leastPercent: 66, slowestCheck: 8 * s,
		},
		{
			name: "a quick machine, and async bulk", hardware: quick, prepare: stall(500 * ms), publishers: 48, large: asyncThousand,
			isBurst: true, checks: 20, length: 2 * s, slowestCheck: 2 * s,
		},
	}
}

// A change of the rules must pass all of these loads together. Add the load that it's made for.
func TestKnownLoadsOfBulkAndChecks(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for _, l := range knownLoads() {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			large, checks := l.run(t)
			percent := int(100 * l.timeToApply(len(large.waits)*l.large.events*l.large.eventBytes) / l.length)
			t.Logf("bulk gets %d%% of the time, with %d rejections", percent, large.rejected)
			assert.Zero(t, checks.failed, "checks that have failed, next to %d others", len(checks.waits))
			assert.Equal(t, l.rejectsChecks, checks.rejected > 0, "whether checks are rejected")
			assert.LessOrEqual(t, large.failed, l.timeouts, "large requests that have timed out")
			assert.Equal(t, l.isExcessive, large.rejected > 0, "whether bulk is rejected")
			assert.GreaterOrEqual(t, percent, l.leastPercent)
			if l.slowestBatch > 0 && assert.Len(t, large.waits, l.publishers) {
				assert.Less(t, slices.Max(large.waits), l.slowestBatch)
			}
			if l.checks > 0 && assert.NotEmpty(t, checks.waits) {
				t.Logf("90%% of the checks take at most %s, and of the batches %s", checks.percentile(90), large.percentile(90))
				assert.Less(t, checks.percentile(90), l.slowestCheck)
			}
		})
	}
}

func TestAStallIsLeftOutEvenIfAnotherWriteIsLonger(t *testing.T) {
	t.Parallel()
	stalled, large := sample{64 << 10, 200 * time.Millisecond}, sample{2 << 20, 250 * time.Millisecond}
	assert.Equal(t, int64(8<<20), int64(rateWithoutStall([]sample{stalled, large})))
}

package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

const (
	requestTimeout = 10 * time.Second
	// warmUp is how much earlier than the publishers the small requests begin.
	warmUp = 50 * time.Millisecond
)

// tally has the results of one kind of request.
type tally struct {
	mu sync.Mutex
	// waits has the time of each request that was stored before the load ended.
	waits            []time.Duration
	rejected, failed int
}

func (y *tally) percentile(p int) time.Duration {
	slices.Sort(y.waits)
	return y.waits[len(y.waits)*p/100]
}

// publish sends a request, and returns how long its client should wait before the next one.
func (c *simCluster) publish(p *Proposer, s shape, y *tally, end time.Time) (pause time.Duration) {
	begun := time.Now()
	pieces, _ := c.newRequest(s, requestTimeout)
	var err error
	if s.isAsync {
		err = p.Promise(pieces)
	} else {
		_, err = send(p, pieces)
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	full, isFull := errors.AsType[*oncelog.QueueFullError](err)
	switch {
	case isFull:
		y.rejected++
		return min(full.RetryAfter, time.Until(end))
	case err != nil:
		y.failed++
	case time.Now().Before(end):
		y.waits = append(y.waits, time.Since(begun))
	}
	return 0
}

// mix is a load. Each publisher waits for its response, whereas small requests are sent at fixed times.
type mix struct {
	publishers   int
	large, small shape
	perSecond    int
	length       time.Duration
}

func (m mix) run(t *testing.T, h hardware) (large, small *tally) {
	t.Helper()
	large, small = new(tally), new(tally)
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, h)
		defer c.stop()
		var clients sync.WaitGroup
		end := time.Now().Add(warmUp + m.length)
		for i := range m.publishers {
			clients.Go(func() {
				time.Sleep(warmUp)
				for time.Now().Before(end) {
					time.Sleep(c.publish(c.nodes[i%3], m.large, large, end))
				}
			})
		}
		for _, p := range c.nodes {
			if m.perSecond > 0 {
				c.publish(p, m.small, new(tally), end)
			}
		}
		for i := 0; m.perSecond > 0 && time.Now().Before(end); i++ {
			clients.Go(func() { c.publish(c.nodes[i%3], m.small, small, end) })
			time.Sleep(time.Second / time.Duration(m.perSecond))
		}
		clients.Wait()
	})
	return large, small
}

func TestChecksDoNotWaitBehindBulkAndCostItAtMostAThird(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for _, h := range []hardware{
		{sync: time.Millisecond, applyRate: 4 << 20},
		{sync: time.Millisecond, applyRate: 32 << 20},
		{sync: 8 * time.Millisecond, applyRate: 12 << 20},
		{sync: 8 * time.Millisecond, applyRate: 32 << 20},
		{sync: time.Millisecond, applyRate: 8 << 20, writeRate: 6 << 20},
	} {
		t.Run(fmt.Sprintf("syncs of %v, applying %d MiB a second", h.sync, h.applyRate>>20), func(t *testing.T) {
			t.Parallel()
			entryTime := h.timeToApply(bulk.events*bulk.eventBytes) + h.timeToWrite(bulk.events*bulk.eventBytes)
			m := mix{publishers: 24, large: bulk, small: check, length: 60 * entryTime}
			alone, _ := m.run(t, h)
			for _, m.perSecond = range []int{1, 300} {
				large, checks := m.run(t, h)
				require.Zero(t, checks.rejected+checks.failed+large.failed)
				require.GreaterOrEqual(t, len(large.waits), len(alone.waits)*2/3, "next to %d checks a second", m.perSecond)
				// 18 entries of bulk are always waiting on the leader.
				require.Less(t, checks.percentile(90), 3*entryTime+8*h.sync)
			}
		})
	}
}

// slowApply is a small machine with many meters.
var slowApply = hardware{sync: time.Millisecond / 2, applyRate: 3 << 20}

// Hundreds of batches overtake each large one, and must not run out of numbers.
func TestManyChecksAndOperationsDoNotWaitBehindBulk(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, slowApply)
		defer c.stop()
		var clients sync.WaitGroup
		var checks, operations tally
		end := time.Now().Add(5 * time.Second)
		for i := range 18 {
			clients.Go(func() {
				for time.Sleep(warmUp); time.Now().Before(end); {
					c.publish(c.nodes[i%3], bulk, new(tally), end)
				}
			})
		}
		clients.Go(func() {
			for begun := time.Now(); begun.Before(end); begun = time.Now() {
				ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
				require.NoError(t, operate(ctx, c.nodes[0], raftfsm.Operation{Code: raftfsm.RemoveToken, Subject: 1}))
				cancel()
				operations.waits = append(operations.waits, time.Since(begun))
			}
		})
		for ; time.Now().Before(end); time.Sleep(time.Millisecond) {
			clients.Go(func() { c.publish(c.nodes[0], check, &checks, end) })
		}
		clients.Wait()
		require.Zero(t, checks.rejected+checks.failed)
		most := 3 * slowApply.timeToApply(bulk.events*bulk.eventBytes)
		require.Less(t, checks.percentile(99), most)
		require.Less(t, slices.Max(operations.waits), most)
	})
}

func TestExcessBulkIsRejectedAndDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	large, checks := mix{publishers: 96, large: bulk, small: check, perSecond: 10, length: 12 * time.Second}.run(t, slowApply)
	require.Zero(t, checks.rejected+checks.failed+large.failed)
	require.Positive(t, large.rejected)
}

func TestALoneMaximalBatchSucceedsNextToChecks(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	large, checks := mix{publishers: 1, large: maximal, small: check, perSecond: 30, length: 7 * time.Second}.run(t, slowApply)
	require.Zero(t, checks.rejected+checks.failed+large.rejected+large.failed)
	require.NotEmpty(t, large.waits)
}

// Such requests join into batches that are as large as bulk, so only their mark gets them onto the small track.
func TestACrowdOfSettlementsDoesNotWaitBehindBulk(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	settlement := shape{events: 1, eventBytes: 7000}
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, slowApply)
		defer c.stop()
		var clients sync.WaitGroup
		var settlements tally
		end := time.Now().Add(time.Minute)
		c.publish(c.nodes[1], check, new(tally), end)
		for i := range 18 {
			clients.Go(func() { c.publish(c.nodes[i%3], bulk, new(tally), end) })
		}
		synctest.Wait()
		for range 40 {
			clients.Go(func() { c.publish(c.nodes[0], settlement, &settlements, end) })
		}
		clients.Wait()
		require.Len(t, settlements.waits, 40)
		require.Less(t, settlements.percentile(99), 5*slowApply.timeToApply(bulk.events*bulk.eventBytes))
	})
}

func TestNeitherKindTakesAllMemoryFromTheOther(t *testing.T) {
	t.Parallel()
	h := hardware{sync: time.Millisecond, applyRate: 4 << 20, queueBytes: 1 << 20}
	// fill promises requests until one is rejected.
	fill := func(c *simCluster, s shape) {
		for err := error(nil); err == nil; {
			pieces, _ := c.newRequest(s, requestTimeout)
			err = c.nodes[0].Promise(pieces)
		}
		require.LessOrEqual(c.t, c.nodes[0].PendingBytes(), h.queueBytes+h.queueBytes/reservedShare)
	}
	try := func(c *simCluster, s shape) error {
		pieces, _ := c.newRequest(s, requestTimeout)
		return c.nodes[0].Promise(pieces)
	}
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, h)
		defer c.stop()
		fill(c, bulk)
		fill(c, shape{events: 1, eventBytes: smallBytes})
		for range 20 {
			require.NoError(t, try(c, single), "small requests have a reserve")
		}
	})
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, h)
		defer c.stop()
		fill(c, single)
		require.Greater(t, c.nodes[0].PendingBytes(), h.queueBytes, "small requests alone can use everything")
		require.ErrorIs(t, try(c, bulk), oncelog.ErrQueueFull)
		for range 100 {
			time.Sleep(10 * time.Millisecond)
			fill(c, single)
		}
		require.Greater(t, c.nodes[0].PendingBytes(), h.queueBytes/2, "the flood only leaves what the large request needs")
		require.NoError(t, c.nodes[0].CheckCapacity(100<<10, time.Now().Add(requestTimeout)))
		require.NoError(t, try(c, bulk), "the flood has left room for the retry")
	})
}

func TestASmallRequestIsOnlyRejectedIfAPromiseWouldOutlastIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, slowApply)
		defer c.stop()
		try := func(timeout time.Duration) error {
			pieces, _ := c.newRequest(check, timeout)
			_, err := send(c.nodes[0], pieces)
			return err
		}
		promised, _ := c.newRequest(maximal, requestTimeout)
		require.NoError(t, c.nodes[0].Promise(promised))
		require.ErrorIs(t, try(time.Second), oncelog.ErrQueueFull)
		require.NoError(t, try(requestTimeout))
		require.Zero(t, c.nodes[0].PendingBytes())
	})
}

func TestASmallRequestBehindAPromiseLearnsOfAFullDisk(t *testing.T) {
	t.Parallel()
	for _, stall := range []time.Duration{0, time.Second} { // after a stall, the state machine seems slow
		synctest.Test(t, func(t *testing.T) {
			c := startSim(t, slowApply)
			defer c.stop()
			if stall > 0 {
				c.stallOneWrite(stall)
			}
			c.isFull.Store(true)
			defer c.isFull.Store(false)
			promised, _ := c.newRequest(bulk, requestTimeout)
			require.NoError(t, c.nodes[0].Promise(promised))
			small, _ := c.newRequest(check, requestTimeout)
			_, err := send(c.nodes[0], small)
			require.ErrorIs(t, err, oncelog.ErrDiskFull)
		})
	}
}

func TestASmallRequestBehindAPromiseOutlastsALongElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSim(t, slowApply)
		defer c.stop()
		c.stallOneWrite(time.Second)
		c.term.Load().sequencer.Close()
		time.AfterFunc(requestTimeout*7/10, c.elect)
		promised, _ := c.newRequest(bulk, requestTimeout)
		require.NoError(t, c.nodes[0].Promise(promised))
		small, _ := c.newRequest(check, requestTimeout)
		_, err := send(c.nodes[0], small)
		require.NoError(t, err)
	})
}

// stallOneWrite lets the first node's only measurement be a bad one.
func (c *simCluster) stallOneWrite(stall time.Duration) {
	c.stall.Store(int64(stall))
	c.publish(c.nodes[0], bulk, new(tally), time.Now())
}

package ingest

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// sent is a request, as its publisher has seen it.
type sent struct {
	keys                []string
	isSmall, isPromised bool
	outcomes            []store.Outcome
	err                 error
}

// publishAtRandom sends one request after the other to a node, until that node stops.
func (c *simCluster) publishAtRandom(p *Proposer, random testenv.Rand, stopped <-chan struct{}) (all []sent) {
	joinedChecks, middle := shape{events: 40, eventBytes: 300, hasLimit: true}, shape{events: 3, eventBytes: 9000}
	twoPieces := shape{events: 8, eventBytes: 330_000}
	shapes := slices.Concat(slices.Repeat([]shape{single, check, joinedChecks, middle}, 10), []shape{bulk, bulk, bulk, twoPieces})
	for {
		select {
		case <-stopped:
			return all
		case <-time.After(random.Duration(time.Second) * time.Duration(random.IntN(2))):
		}
		s := shapes[random.IntN(len(shapes))]
		pieces, keys := c.newRequest(s, []time.Duration{requestTimeout, 2 * time.Second, 50 * time.Millisecond}[random.IntN(3)])
		r := sent{keys: keys, isSmall: s == single || s.hasLimit, isPromised: !s.hasLimit && random.IntN(3) == 0}
		if r.isPromised {
			r.err = p.Promise(pieces)
		} else {
			r.outcomes, r.err = send(p, pieces)
		}
		all = append(all, r)
		assert.LessOrEqual(c.t, p.PendingBytes(), c.queueBytes+c.queueBytes/reservedShare)
	}
}

// checkPublisher compares the log with what one publisher was told, and returns how many of its requests are stored.
func (c *simCluster) checkPublisher(t *testing.T, all []sent) (small, large int) {
	t.Helper()
	// These are the last positions of the requests that got a receipt, and of the large ones that got a promise.
	var receipted, promised uint64
	for _, r := range all {
		var positions []uint64
		for i, key := range r.keys {
			if c.positions[key] == 0 {
				continue
			}
			require.Len(t, positions, i, "only the first part of a request can be stored")
			positions = append(positions, c.positions[key])
			// Only a promised batch may get a new number after an attempt with an unknown outcome.
			require.True(t, r.isPromised || c.repeats[key] == 0, "a batch is applied once")
		}
		require.True(t, slices.IsSorted(positions), "a request keeps its order")
		for i, o := range r.outcomes {
			require.Equal(t, store.Outcome{ID: positions[i]}, o)
		}
		if r.err != nil && !errors.Is(r.err, oncelog.ErrOutcomeUnknown) {
			require.Len(t, positions, len(r.outcomes), "the rest wasn't stored: %v", r.err)
		}
		if len(positions) > 0 {
			require.Greater(t, positions[0], receipted, "a request comes after each earlier receipt")
			require.True(t, !r.isSmall || positions[0] > promised, "a small request comes after each earlier large promise")
		}
		if r.err != nil {
			continue
		}
		require.Len(t, positions, len(r.keys))
		if r.isSmall {
			small++
		} else {
			large++
		}
		switch last := positions[len(positions)-1]; {
		case !r.isPromised:
			receipted = last
		case !r.isSmall:
			promised = max(promised, last)
		}
	}
	return small, large
}

// Leaders change, the disk fills up, and the nodes stop in the middle of the load.
func TestMixedRequestsKeepTheirPromises(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	random := testenv.NewRand(t)
	for range 4 {
		synctest.Test(t, func(t *testing.T) {
			c := startSim(t, hardware{sync: random.Duration(8 * time.Millisecond), applyRate: (2 + random.IntN(8)) << 20, queueBytes: 3 << 20})
			var clients sync.WaitGroup
			var publishers [12][]sent
			stopped := make(chan struct{})
			for i := range publishers {
				clients.Go(func() { publishers[i] = c.publishAtRandom(c.nodes[i%3], random, stopped) })
			}
			for range 4 {
				time.Sleep(random.Duration(3 * time.Second))
				c.elect()
				time.Sleep(time.Second)
				c.isFull.Store(true)
				time.Sleep(random.Duration(time.Second))
				c.isFull.Store(false)
			}
			close(stopped)
			c.stop()
			clients.Wait()
			var small, large int
			for _, requests := range publishers {
				s, l := c.checkPublisher(t, requests)
				small += s
				large += l
			}
			require.Greater(t, min(small, large), 5, "neither kind starves")
		})
	}
}

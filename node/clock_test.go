package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// wrongClock is off by a number of nanoseconds.
type wrongClock struct{ atomic.Int64 }

func (c *wrongClock) now() time.Time { return time.Now().Add(time.Duration(c.Load())) }

// The nodes' clocks differ by years, and jump while their nodes lead. This doesn't affect order,
// duplicates or positions, and processed_at never decreases.
func TestClocksThatAreOffMoveNothing(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		chance := testenv.NewRand(t).Rand
		clocks := map[string]*wrongClock{}
		nodes := startCluster(t, func(c *Config) {
			clock := new(wrongClock)
			clocks[c.Name], c.Clock = clock, clock.now
		})
		const rounds, batch, year = 12, 20, 365 * 24 * time.Hour
		for round := range rounds {
			leader := handOver(t, nodes[0].Node, nodes[round/2%3].c.Name)
			off := chance.Int64N(int64(40*year)) - int64(30*year)
			if round == rounds/2 {
				off = int64(10 * year) // after this, all others are behind it
			}
			clocks[leader].Store(off)
			publishRound(t, nodes, round, batch)
		}
		requireCounters(t, nodes, store.Counters{Received: 2*rounds*batch - batch, Unique: rounds * batch, Duplicates: rounds*batch - batch})
		for _, n := range nodes {
			at, id, held := time.Time{}, uint64(0), 0
			for r, err := range n.service().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
				require.NoError(t, err)
				id++
				require.Equal(t, id, r.ID)
				require.False(t, r.ProcessedAt.Before(at), "event %d of %s", r.ID, n.c.Name)
				if id > 1 && id%batch == 1 && r.ProcessedAt.Equal(at) {
					held++
				}
				at = r.ProcessedAt
			}
			require.Positive(t, held, "a clock was behind, and the time stood still")
		}
	})
}

// If the leader's clock is behind, retention by age must not mistake new events for old ones.
func TestNewEventsAreNotOld(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		clocks := map[string]*wrongClock{}
		nodes := startCluster(t, func(c *Config) {
			clock := new(wrongClock)
			clocks[c.Name], c.Clock = clock, clock.now
		})
		clocks[handOver(t, nodes[0].Node, "n2")].Store(-int64(2 * time.Hour))
		began, next := time.Now(), uint64(0)
		testenv.Eventually(t, func() bool {
			r, err := nodes[0].Publish(t.Context(), someEvent(fmt.Sprint(next)))
			require.NoError(t, err)
			next = r.ID
			for e, err := range nodes[0].service().Events(t.Context(), oncelog.Query{After: next - 1}, oncelog.Linearizable) {
				require.NoError(t, err)
				return e.ProcessedAt.After(began.Add(-time.Minute))
			}
			return false
		}, time.Minute, 100*time.Millisecond, "the leader asks for the others' clocks once a second")
	})
}

// publishRound publishes new events, and repeats those of the previous round.
func publishRound(t *testing.T, nodes []*restartable, round, size int) {
	t.Helper()
	for _, r := range []int{round - 1, round} {
		if r < 0 {
			continue
		}
		var es []oncelog.Event
		for i := range size {
			es = append(es, someEvent(fmt.Sprintf("round %d, event %d", r, i)))
		}
		receipts, err := nodes[(r+round)%3].publish(t.Context(), es)
		require.NoError(t, err)
		for i, receipt := range receipts {
			require.Equal(t, uint64(r*size+i+1), receipt.ID)
			require.Equal(t, r == round, receipt.Status == oncelog.Stored)
		}
	}
}

// NTP corrects a clock that was a day behind when the node stored its first events.
func TestACorrectedClockMakesNoEventOld(t *testing.T) {
	t.Parallel()
	clock, c := new(wrongClock), testNode(t, "alone")
	clock.Store(-int64(24 * time.Hour))
	c.Clock = clock.now
	n := start(t, c)
	awaitReady(t, n)
	require.NoError(t, n.retention.Set(t.Context(), oncelog.RetentionRule{MaxAge: time.Hour}))
	_, err := n.Publish(t.Context(), someEvent("new"))
	require.NoError(t, err)
	clock.Store(0)
	require.NoError(t, n.retention.Work(t.Context()))
	found := 0
	for r, err := range n.service().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		require.Greater(t, time.Since(r.ProcessedAt), 23*time.Hour)
		found++
	}
	require.Equal(t, 1, found)
}

package ingest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// distantTrip is the time of a round trip to another region.
const distantTrip = 30 * time.Millisecond

// requireShortWait sends 2,000 requests, one every 200 µs. They must take little longer than a round
// trip, although many of them have to share it.
func requireShortWait(t *testing.T, send func(number uint64) error) {
	t.Helper()
	const requests = 2000
	var took atomic.Int64
	var sending sync.WaitGroup
	for number := range uint64(requests) {
		sending.Go(func() {
			begin := time.Now()
			require.NoError(t, send(number+1))
			took.Add(int64(time.Since(begin)))
		})
		time.Sleep(200 * time.Microsecond)
	}
	sending.Wait()
	require.Less(t, time.Duration(took.Load()/requests), distantTrip*6/5)
}

func TestCommandsShareTheWayToDistantFollowers(t *testing.T) {
	t.Parallel()
	sequencing(t, new(scriptedLog), func(t *testing.T, s *Sequencer) {
		commit := s.commit
		s.commit = func(entry []byte) (any, error) {
			time.Sleep(distantTrip)
			return commit(entry)
		}
		s.Far = func() bool { return true }
		requireShortWait(t, func(number uint64) error {
			_, err := s.Submit(commandOf(number, events(1, "{}")))
			return err
		})
	})
}

func TestSmallEntriesForDistantFollowersDoNotWaitForTheApplyRate(t *testing.T) {
	t.Parallel()
	sequencing(t, &scriptedLog{takes: distantTrip}, func(t *testing.T, s *Sequencer) {
		s.Far, s.ApplyRate = func() bool { return true }, new(ApplyRate)
		requireShortWait(t, func(number uint64) error {
			_, err := s.Submit(commandOf(number, events(10, "{}")))
			return err
		})
	})
}

func TestRequestsShareTheWayToADistantLeader(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error {
		time.Sleep(distantTrip)
		return nil
	}}
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		requireShortWait(t, func(uint64) error { return ask(t.Context(), p, events(1, "{}")) })
	})
}

// Batches that have to be retried, perhaps for days, don't keep a small one waiting for its share.
func TestRetriedBatchesDoNotCount(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { return oncelog.ErrNotApplied }}
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var asking sync.WaitGroup
		for range 10 * maxBatches {
			asking.Go(func() { require.Error(t, ask(ctx, p, events(1, "{}"))) })
		}
		synctest.Wait()
		p.mu.Lock()
		inFlight, carried := p.small.batches, p.small.carried
		p.mu.Unlock()
		require.Positive(t, inFlight)
		require.Zero(t, carried)
		asking.Wait()
	})
}

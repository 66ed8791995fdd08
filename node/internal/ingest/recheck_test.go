package ingest

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// conflictingLeader reports a conflict for each event whose payload is {"conflict":true}.
type conflictingLeader struct{}

func (conflictingLeader) Submit(_ context.Context, command []byte) (outcomes []store.Outcome, err error) {
	c, err := raftfsm.Decode(command)
	if err != nil {
		return nil, err
	}
	for _, record := range store.SplitRecords(c.Batches[0].Records) {
		conflict := bytes.Contains(record.Payload, []byte("conflict"))
		outcomes = append(outcomes, store.Outcome{ID: 1, Duplicate: conflict, Conflict: conflict})
	}
	return outcomes, nil
}

// laggingRechecker is that of a node that can't catch up.
type laggingRechecker struct{ reports atomic.Int64 }

func (*laggingRechecker) Recheck(ctx context.Context, _ []byte, _ []store.Outcome) error {
	select {
	case <-ctx.Done():
	case <-time.After(10 * time.Second):
	}
	return oncelog.ErrUnavailable
}

func (r *laggingRechecker) Report([]byte, []store.Outcome) { r.reports.Add(1) }

func TestARecheckThatWaitsOnlyDelaysItsOwnRequest(t *testing.T) {
	t.Parallel()
	proposing(t, conflictingLeader{}, 1<<20, func(t *testing.T, p *Proposer) {
		rechecker := new(laggingRechecker)
		p.Rechecker = rechecker
		begun := time.Now()
		failures := make(chan error)
		for range 2 * maxBatches {
			go func() { failures <- ask(t.Context(), p, events(2, `{"conflict":true}`)) }()
			require.NoError(t, ask(t.Context(), p, events(1, `{}`)))
			synctest.Wait()
		}
		require.Zero(t, time.Since(begun))
		for range 2 * maxBatches {
			require.ErrorIs(t, <-failures, oncelog.ErrOutcomeUnknown, "the payloads may be the same")
		}
		require.Zero(t, rechecker.reports.Load())
	})
}

func TestPromisedEventsKeepTheirSpaceDuringARecheck(t *testing.T) {
	t.Parallel()
	proposing(t, conflictingLeader{}, 64<<10, func(t *testing.T, p *Proposer) {
		p.Rechecker = new(laggingRechecker)
		var err error
		for i := 0; i < 1000 && err == nil; i++ {
			err = p.Promise(Split(events(1, `{"conflict":true}`), time.Now().Add(time.Minute)))
			synctest.Wait()
		}
		require.ErrorIs(t, err, oncelog.ErrQueueFull)
		require.Zero(t, p.Drain(time.Minute), "none of them is lost")
	})
}

func TestAnExpectedConflictOutlivesAFailedRecheck(t *testing.T) {
	t.Parallel()
	proposing(t, conflictingLeader{}, 1<<20, func(t *testing.T, p *Proposer) {
		p.Rechecker = new(laggingRechecker)
		pieces := Split(events(1, `{"conflict":true}`), time.Now().Add(time.Minute))
		ExpectConflicts(pieces)
		begun := time.Now()
		require.NoError(t, p.Reserve(pieces))
		outcomes, err := p.Send(t.Context(), pieces)
		require.NoError(t, err)
		require.True(t, outcomes[0].Conflict)
		require.Equal(t, expectedRecheckTime, time.Since(begun))
	})
}

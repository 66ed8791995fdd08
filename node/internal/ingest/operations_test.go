package ingest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// operate has the state machine apply an operation without a result.
func operate(ctx context.Context, p *Proposer, o raftfsm.Operation) error {
	_, err := p.Propose(ctx, o)
	return err
}

// Each operation gets its own batch, numbered in the same session as the batches of events. It
// doesn't wait for the events before it.
func TestOperationsDoNotJoinEvents(t *testing.T) {
	t.Parallel()
	var held chan struct{}
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { <-held; return nil }}
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		held = make(chan struct{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var asking sync.WaitGroup
		for range maxBatches {
			asking.Go(func() { require.NoError(t, ask(ctx, p, events(1, "{}"))) })
			synctest.Wait()
		}
		o := raftfsm.Operation{Code: raftfsm.PutToken, Subject: 7, Argument: []byte("x")}
		for range 2 {
			asking.Go(func() { require.NoError(t, ask(ctx, p, events(1, "{}"))) })
			synctest.Wait()
			asking.Go(func() { require.NoError(t, operate(ctx, p, o)) })
			synctest.Wait()
		}
		close(held)
		asking.Wait()
		sent := leader.batches()
		slices.SortFunc(sent, func(a, b raftfsm.Batch) int { return cmp.Compare(a.Number, b.Number) })
		require.Len(t, sent, maxBatches+3)
		for i, b := range sent[maxBatches:] {
			require.EqualValues(t, maxBatches+i+1, b.Number)
			if i < 2 {
				require.Len(t, b.Operations, 1)
				require.Zero(t, b.Events)
			} else {
				require.Empty(t, b.Operations)
				require.Equal(t, 2, b.Events)
			}
		}
	})
}

func TestOperationsAreSentUntilTheyAreAnswered(t *testing.T) {
	t.Parallel()
	answers := []error{oncelog.ErrOutcomeUnknown, fmt.Errorf("%w: no leader", oncelog.ErrNotApplied), raftfsm.ErrTooManyTokens}
	leader := &scriptedLeader{next: func(attempt int, _ raftfsm.Batch) error { return answers[attempt-1] }}
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		o := raftfsm.Operation{Code: raftfsm.RemoveToken, Subject: 7, Argument: []byte{}}
		require.ErrorIs(t, operate(ctx, p, o), raftfsm.ErrTooManyTokens)
		sent := leader.batches()
		require.Len(t, sent, 3)
		require.Equal(t, sent[0], sent[2])
	})
}

// While 40 workers keep one queue busy, a request of the other kind takes only a single round trip.
func TestEventsAndOperationsDoNotHoldUpEachOther(t *testing.T) {
	t.Parallel()
	const roundTrip = 10 * time.Millisecond
	event := func(ctx context.Context, p *Proposer) error { return ask(ctx, p, []oncelog.Event{fullEvent()}) }
	operation := func(ctx context.Context, p *Proposer) error {
		return operate(ctx, p, raftfsm.Operation{Code: raftfsm.RemoveToken, Subject: 7})
	}
	for _, test := range []struct {
		name         string
		busy, prompt func(context.Context, *Proposer) error
	}{
		{"events among operations", operation, event},
		{"operations among events", event, operation},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { time.Sleep(roundTrip); return nil }}
			proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				var working sync.WaitGroup
				for range 40 {
					working.Go(func() {
						for ctx.Err() == nil {
							_ = test.busy(ctx, p)
						}
					})
				}
				time.Sleep(10*roundTrip + roundTrip/2)
				for range 20 {
					begun := time.Now()
					require.NoError(t, test.prompt(ctx, p))
					require.Equal(t, roundTrip, time.Since(begun))
				}
				stop()
				working.Wait()
			})
		})
	}
}

// A full queue of events doesn't block operations, for example one that frees disk space.
// Operations have their own limit.
func TestOperationsHaveALimitOfTheirOwn(t *testing.T) {
	t.Parallel()
	proposing(t, &scriptedLeader{}, 1, func(t *testing.T, p *Proposer) {
		require.ErrorIs(t, ask(t.Context(), p, events(1, "{}")), oncelog.ErrQueueFull)
		o := raftfsm.Operation{Code: raftfsm.PutToken, Subject: 7, Argument: make([]byte, raftfsm.MaxTokenBytes)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, operate(ctx, p, o))

		var waiting []*Piece
		var err error
		for err == nil {
			waiting = append(waiting, &Piece{operations: []raftfsm.Operation{o}, deadline: time.Now().Add(time.Minute)})
			err = p.Reserve(waiting[len(waiting)-1:])
		}
		var full *oncelog.QueueFullError
		require.ErrorAs(t, err, &full)
		require.Positive(t, full.RetryAfter)
		require.LessOrEqual(t, p.PendingBytes(), int64(operationBytes))
		p.drop(waiting[:len(waiting)-1], oncelog.ErrNotApplied)
		require.NoError(t, operate(ctx, p, o))
	})
}

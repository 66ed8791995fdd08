package consume

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/google/uuid"
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// All workers plan from the same state here, as they do when they ask at the same time.
func TestWorkersThatAskTogetherAreOfferedDifferentLetters(t *testing.T) {
	t.Parallel()
	l := newKeeper(t)
	l.put(oncelog.ConsumerSettings{Lanes: 256})
	l.publish(slices.Repeat([]string{"a"}, 2000)...)
	for claim, ids := l.claim(wire.ClaimRequest{Limit: 1000}); claim > 0; claim, ids = l.claim(wire.ClaimRequest{Limit: 1000}) {
		ack, lanes := wire.Ack{Claim: claim, Release: true}, make(map[int]bool)
		sorter := newSorter(&l.FSM.Consumers().Find("c").Settings)
		require.NoError(t, l.visitEvents(t.Context(), new(oncelog.ConsumerSettings), ids, func(_ int, r *oncelog.Record) bool {
			if lane := sorter.lane(r); !lanes[lane] {
				lanes[lane] = true
				ack.Failed = append(ack.Failed, wire.Failure{ID: r.ID, GiveUp: true})
			}
			return true
		}))
		_, err := l.Ack(t.Context(), "c", ack)
		require.NoError(t, err)
	}
	_, err := l.RetryDeadLetters(t.Context(), "c", nil)
	require.NoError(t, err)
	_, first := l.claim(wire.ClaimRequest{})
	require.EqualValues(t, 1, first[0], "a lone worker goes in order")

	offered := make(map[uint64]bool)
	for worker := range 48 {
		o, err := l.offerRedeliveries(t.Context(), l.FSM.Consumers().Find("c"), demand{name: "c", member: fmt.Sprint(worker), limit: 100})
		require.NoError(t, err)
		for _, e := range o.events {
			offered[e.ID] = true
		}
	}
	require.Greater(t, len(offered), 48*16/3, "about five in six differ")
}

func TestAWorkerThatWaitsForADateOrAResumeDoesNotReadTheLogAgain(t *testing.T) {
	t.Parallel()
	for _, isPaused := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := newKeeper(t)
			l.Earliest = func() time.Time { return time.Unix(0, 0) }
			l.LastAged = func(time.Duration) uint64 { return 0 }
			var attempts atomic.Int64
			l.fake.AnswersFunc = func() map[uuid.UUID]membership.Answer { // each read of the lanes asks once
				attempts.Add(1)
				return nil
			}
			l.Await = func(ctx context.Context, _ oncelog.Query, _ uint64) (uint64, error) { return 0, context.Cause(ctx) }
			l.put(oncelog.ConsumerSettings{Where: []string{"topic=a"}, Delay: time.Hour})
			_, err := l.PauseConsumer(t.Context(), "c", isPaused)
			require.NoError(t, err)
			l.publish("b", "a")

			attempts.Store(0)
			claim, _ := l.claim(wire.ClaimRequest{Wait: 20 * time.Second})
			require.Zero(t, claim)
			require.LessOrEqual(t, attempts.Load(), int64(3))
		})
	}
}

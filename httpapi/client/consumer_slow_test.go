package client_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// runFor runs a worker for a minute. Each event takes its length, or no time. runFor returns when each event has
// started, sorted by the events.
func runFor(t *testing.T, m *memoryConsumer, lengths map[uint64]time.Duration, options ...client.RunOption) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := m.consumer(t)
	c.Warn = func(err error) { require.ErrorIs(t, err, oncelog.ErrClaimLost) }
	var did journal
	start := time.Now()
	require.NoError(t, c.Run(ctx, func(_ context.Context, e client.Delivery) error {
		did.add("%d at %s", e.ID, time.Since(start))
		time.Sleep(lengths[e.ID])
		return nil
	}, options...))
	require.Empty(t, m.open())
	slices.Sort(did.lines)
	return did.lines
}

func TestRunClaimsAgainWhenAHandlerIsIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2, 1, 2)
		started := runFor(t, m, map[uint64]time.Duration{1: 5 * time.Second}, client.BatchSize(2))
		require.Equal(t, []string{"1 at 0s", "2 at 0s", "3 at 5s", "4 at 25ms"}, started)
	})
}

// A node that is behind grants such an event next to other claims, although it must run alone.
func TestRunGivesBackARetryThatArrivesNextToOtherEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2)
		m.isBehind, m.maxAttempts = true, 5
		time.AfterFunc(2*time.Second, func() { m.add(3) })
		time.AfterFunc(6*time.Second, func() { m.add(4, 5) })
		started := runFor(t, m, map[uint64]time.Duration{1: 5 * time.Second, 3: 2 * time.Second})
		require.Equal(t, []string{"1 at 0s", "2 at 0s", "3 at 5s", "4 at 7s", "5 at 7s"}, started)
	})
}

// The handler ignores that its claim is lost, and the same worker gets the event again.
func TestRunNeverHasTwoEventsOfALaneInProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1)
		time.AfterFunc(time.Second/2, m.takeOver)
		started := runFor(t, m, map[uint64]time.Duration{1: 20 * time.Second})
		require.Equal(t, []string{"1 at 0s", "1 at 20s"}, started)
	})
}

func TestRunGivesLanesBackWhileAFailureIsBeingReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(slices.Concat([]int{1}, slices.Repeat([]int{2}, 19), []int{3, 4})...)
		m.before = func(_ *http.Request, body string) error {
			if strings.Contains(body, `"failed"`) && !strings.Contains(body, `"keep"`) {
				time.Sleep(1500 * time.Millisecond) // The claim stalls in this time.
			}
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		// Event 1 fails, and the first renewal reports that at 10 s. Event 21 has been running for half a second by then.
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			switch {
			case e.ID == 1:
				return oncelog.GiveUp(errors.New("it fails"))
			case e.ID == 21:
				time.Sleep(5 * time.Second)
			case e.ID < 21:
				time.Sleep(time.Second / 2)
			}
			return nil
		}, client.Concurrency(1), client.BatchSize(100), client.OnFailure(func(client.Delivery, error) {})))
		require.Empty(t, m.open())
		require.True(t, slices.ContainsFunc(m.acks, func(a wire.Ack) bool { return len(a.Keep) > 0 && len(a.Failed) > 0 }))
	})
}

func TestRunNoticesThatAReportedFailureHasEndedItsClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2)
		m.losesFailedEvents = true
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := m.consumer(t)
		c.Warn = func(error) {}
		var isLost atomic.Bool
		require.NoError(t, c.Run(ctx, func(own context.Context, e client.Delivery) error {
			if e.ID == 1 {
				return oncelog.GiveUp(errors.New("it fails"))
			}
			time.Sleep(time.Second / 10)
			cancel()
			if errors.Is(context.Cause(own), oncelog.ErrClaimLost) {
				isLost.Store(true)
			}
			return nil
		}, client.OnFailure(func(client.Delivery, error) {})))
		require.True(t, isLost.Load())
	})
}

package client_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// failsOnce runs a worker that fails at event 1, and stops while it works on event 2, which it
// gives back.
func failsOnce(t *testing.T, c *client.Consumer, options ...client.RunOption) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	require.NoError(t, c.Run(ctx, func(_ context.Context, e client.Delivery) error {
		if e.ID == 1 {
			return errors.New("no such address")
		}
		cancel()
		return ctx.Err()
	}, append(options, client.Concurrency(1), client.BatchSize(2))...))
}

// Each failure is reported. An event that is only given back hasn't failed.
func TestFailuresAreReported(t *testing.T) { //nolint:paralleltest // It replaces the default logger.
	synctest.Test(t, func(t *testing.T) {
		var output bytes.Buffer
		before := slog.Default()
		defer slog.SetDefault(before)
		slog.SetDefault(slog.New(slog.NewTextHandler(&output, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}})))

		failsOnce(t, newMemoryConsumer(1, 2).consumer(t))
		require.Equal(t, `level=WARN msg="an event has failed" consumer=mailer id=1 topic=order event_id=1 attempt=1 error="no such address"`+"\n", output.String())
		output.Reset()

		c, warnings := newMemoryConsumer(1, 2).consumer(t), []string(nil)
		c.Warn = func(err error) { warnings = append(warnings, err.Error()) }
		failsOnce(t, c)
		require.Equal(t, []string{"the consumer mailer failed at event 1 (order 1), attempt 1: no such address"}, warnings)

		warnings = nil
		c = newMemoryConsumer(1, 2).consumer(t)
		c.Warn = func(err error) { t.Error(err) }
		failsOnce(t, c, client.OnFailure(func(e client.Delivery, err error) {
			require.Equal(t, uint64(1), e.ID)
			warnings = append(warnings, err.Error())
		}))
		require.Equal(t, []string{"no such address"}, warnings)
		require.Empty(t, output.String())

		// All other errors after which a worker continues are logged too.
		m := newMemoryConsumer(1)
		for claim, err := range m.consumer(t).Claims(t.Context(), 0) {
			require.NoError(t, err)
			if claim.Number == 1 {
				m.takeOver()
				<-claim.Context().Done()
				continue
			}
			claim.Done()
			break
		}
		require.Equal(t, `level=WARN msg="a worker continues after an error" consumer=mailer error="`+oncelog.ErrClaimLost.Error()+"\"\n", output.String())
	})
}

// A loop over claims can report single events as failed. Later events in their lanes are never
// acknowledged, even if the loop doesn't skip them.
func TestClaimFail(t *testing.T) {
	t.Parallel()
	pause := time.Minute
	for name, c := range map[string]struct {
		end  func(*client.Claim)
		want wire.Ack
		open []uint64
	}{
		"done": {(*client.Claim).Done, wire.Ack{
			Claim: 1, Events: []uint64{1, 2, 7}, Failed: []wire.Failure{{ID: 3, Reason: "busy", Retry: &pause}, {ID: 6, Reason: "bad", GiveUp: true}},
			Through: 2, Release: true,
		}, []uint64{3, 4, 5}},
		// Event 1 comes before event 3 in their lane and isn't done, so the failure of event 3
		// isn't reported.
		"released": {(*client.Claim).Release, wire.Ack{
			Claim: 1, Failed: []wire.Failure{{ID: 6, Reason: "bad", GiveUp: true}}, Release: true,
		}, []uint64{1, 2, 3, 4, 5, 7}},
		"neither": {func(*client.Claim) {}, wire.Ack{
			Claim: 1, Failed: []wire.Failure{{ID: 6, Reason: "bad", GiveUp: true}}, Release: true,
		}, []uint64{1, 2, 3, 4, 5, 7}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer(1, 2, 1, 1, 1, 3, 2)
				for claim, err := range m.consumer(t).Claims(t.Context(), 0) {
					require.NoError(t, err)
					claim.Fail(5, errors.New("it depends on event 3"))
					claim.Fail(3, oncelog.RetryAfter(errors.New("busy"), time.Minute))
					claim.Fail(6, oncelog.GiveUp(errors.New("bad")))
					claim.Fail(7, nil)
					c.end(claim)
					break
				}
				require.Equal(t, []wire.Ack{c.want}, m.acks)
				require.Equal(t, c.open, m.open())
			})
		})
	}
}

// A worker that can't work at the moment gives its events back without an attempt, and pauses. It
// reports this once.
func TestRunPausesWhenAnEventWasNotTried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2, 3, 4)
		ctx, cancel := context.WithCancel(t.Context())
		c := m.consumer(t)
		var warned, handled journal
		start := time.Now()
		c.Warn = func(err error) { warned.add("%s %v", time.Since(start), err) }
		require.NoError(t, c.Run(ctx, func(_ context.Context, e client.Delivery) error {
			time.Sleep(time.Second)
			since := time.Since(start)
			handled.add("%s event %d", since, e.ID)
			switch {
			case e.ID == 1:
				time.Sleep(5 * time.Second) // it started before the pause, and can finish
			case e.ID == 3 && since > time.Minute && since < 2*time.Minute:
				time.Sleep(time.Second)
				fallthrough
			case since < time.Minute:
				return oncelog.NotTried(errors.New("the disk is not mounted"), 30*time.Second)
			case e.ID == 4:
				cancel()
			}
			return nil
		}, client.Concurrency(2), client.BatchSize(4)))
		require.Equal(t, []string{
			"1s the consumer mailer takes no events for 30s, and event 2 was not tried: the disk is not mounted",
			// Event 2 has succeeded since, so this is reported again.
			"1m9s the consumer mailer takes no events for 30s, and event 3 was not tried: the disk is not mounted",
		}, warned.lines, "%q", handled.lines)
		end := slices.IndexFunc(m.acks, func(a wire.Ack) bool { return len(a.Keep) == 0 })
		require.Equal(t, []int{1}, m.acks[end-1].Keep, "the other lanes don't wait for event 1")
		require.Equal(t, wire.Ack{Claim: m.acks[end-1].Claim + 1, Events: []uint64{1}, Release: true}, m.acks[end])
		for _, ack := range m.acks {
			require.Empty(t, ack.Failed)
		}
	})
}

// A loop over claims can pause too.
func TestClaimsPauseWhenAnEventWasNotTried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, start := newMemoryConsumer(1, 1, 2), time.Now()
		for claim, err := range m.consumer(t).Claims(t.Context(), 0) {
			require.NoError(t, err)
			if claim.Number == 1 {
				claim.Fail(1, oncelog.NotTried(errors.New("the database is down"), time.Minute))
				claim.Done()
				continue
			}
			require.Equal(t, time.Minute, time.Since(start))
			break
		}
		require.Equal(t, wire.Ack{Claim: 1, Events: []uint64{3}, Release: true}, m.acks[0])
	})
}

// Each dead letter is tried once, even if earlier ones have to wait.
func TestRunDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(256, 257, 258, 259, 260, 261)
		var did journal
		busy := true
		require.NoError(t, m.consumer(t).RunDead(t.Context(), func(_ context.Context, e client.Delivery) error {
			did.add("try %d", e.ID)
			time.Sleep(time.Duration(e.ID) * time.Minute) // the lease is renewed
			switch {
			case e.ID == 2 && busy:
				busy = false
				return oncelog.NotTried(errors.New("busy"), time.Minute)
			case e.ID%2 == 1:
				return errors.New("still no such address")
			}
			return nil
		}, client.Concurrency(3), client.BatchSize(4), client.OnFailure(func(e client.Delivery, err error) { did.add("event %d: %v", e.ID, err) })))
		require.Equal(t, []uint64{1, 3, 5}, m.open(), "%q", did.lines)
		tries := make(map[string]int)
		for _, line := range did.lines {
			if event, ok := strings.CutPrefix(line, "try "); ok {
				tries[event]++
			}
		}
		require.Equal(t, map[string]int{"1": 1, "2": 2, "3": 1, "4": 1, "5": 1, "6": 1}, tries, "%q", did.lines)
		require.Equal(t, "claim", m.requests[len(m.requests)-1], "the last request finds nothing")
	})
}

// RunDead ends in the same way as Run.
func TestRunDeadStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(256, 257)
		ctx, cancel := context.WithCancel(t.Context())
		require.NoError(t, m.consumer(t).RunDead(ctx, func(context.Context, client.Delivery) error {
			cancel()
			return nil
		}, client.Concurrency(1)))
		require.Equal(t, []uint64{2}, m.open())
	})
}

// A worker that keeps running reports once that its consumer has other topics.
func TestNewTopicsAreReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1, 1)
		log := newClient(t, []string{"n1", "n2"}, client.WithHTTPClient(&http.Client{Transport: m}))
		c, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}})
		require.NoError(t, err)
		var did journal
		c.Warn = func(err error) { did.add("%v", err) }
		ctx, cancel := context.WithCancel(t.Context())
		require.NoError(t, c.Run(ctx, func(_ context.Context, e client.Delivery) error {
			did.add("event %d", e.ID)
			m.mu.Lock()
			m.topics = oncelog.TopicPatterns{"order", "pay*"}
			if e.ID == 3 { // while the worker waits
				m.topics = oncelog.TopicPatterns{"pay*"}
			}
			m.mu.Unlock()
			if e.ID == 3 {
				time.AfterFunc(time.Minute, cancel)
			}
			return nil
		}, client.BatchSize(1)))
		require.Equal(t, []string{
			"event 1", "the consumer mailer has new topics: order, pay* (before: order)",
			"event 2", "event 3", "the consumer mailer has new topics: pay* (before: order, pay*)",
		}, did.lines)
	})
}

package client_test

import (
	"context"
	"errors"
	"fmt"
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

var someDate = time.Date(2030, time.February, 1, 9, 0, 0, 0, time.UTC)

// requireDates checks that some events are postponed, and that no ack of the claim reports one without its date.
func requireDates(t *testing.T, acks []wire.Ack, ids ...uint64) {
	t.Helper()
	for _, id := range ids {
		date := wire.Postponement{ID: id, Until: someDate}
		first := slices.IndexFunc(acks, func(a wire.Ack) bool { return a.Through >= id || slices.Contains(a.Events, id) })
		require.GreaterOrEqual(t, first, 0, "event %d", id)
		for _, a := range acks[first:] {
			if a.Claim == acks[first].Claim && (a.Through >= id || slices.Contains(a.Events, id)) {
				require.Contains(t, a.Postponed, date, "%+v", a)
			}
		}
	}
}

// runUntil runs a worker for some time, and returns its warnings.
func runUntil(
	t *testing.T, m *memoryConsumer, end time.Duration, handle func(context.Context, client.Delivery) error, options ...client.RunOption,
) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), end)
	defer cancel()
	var warned journal
	c := m.consumer(t)
	c.Warn = func(err error) { warned.add("%v", err) }
	require.NoError(t, c.Run(ctx, handle, options...))
	return warned.lines
}

// Event 3 is slow, so the claim is renewed and gives lanes back. The worker stops while it runs.
func TestEachAckRepeatsAPostponement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1, 1, 2)
		warnings := runUntil(t, m, 15*time.Second, func(_ context.Context, e client.Delivery) error {
			if e.ID == 3 {
				time.Sleep(25 * time.Second)
			}
			if e.ID == 2 {
				return nil
			}
			return fmt.Errorf("not yet: %w", oncelog.Postpone(someDate.In(time.FixedZone("", 3600))))
		}, client.Concurrency(1), client.BatchSize(10))
		require.Empty(t, warnings)
		require.Equal(t, []uint64{4}, m.open())
		require.Greater(t, len(m.acks), 3)
		require.NotEmpty(t, m.acks[0].Keep)
		for _, a := range m.acks {
			require.Contains(t, a.Postponed, wire.Postponement{ID: 1, Until: someDate})
			require.Empty(t, a.Failed)
		}
		requireDates(t, m.acks, 1, 3)
	})
}

func TestAnyDateIsValid(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2, 3)
		results := []error{
			oncelog.Postpone(time.Time{}), oncelog.Postpone(someDate.AddDate(20_000, 0, 0)), oncelog.GiveUp(oncelog.Postpone(someDate)),
		}
		runUntil(t, m, time.Second, func(_ context.Context, e client.Delivery) error { return results[e.ID-1] })
		require.Empty(t, m.open())
		require.Len(t, m.acks[len(m.acks)-1].Postponed, 2)
	})
}

func TestBatchesPostponeEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(slices.Repeat([]int{1}, 6)...)
		for claim, err := range m.consumer(t).Claims(t.Context(), 2) {
			require.NoError(t, err)
			last := claim.Events[1].ID
			claim.Postpone(last, someDate)
			if last == 6 { // the second batch of the second claim
				time.Sleep(15 * time.Second)
				require.Equal(t, []uint64{5, 6}, m.open(), "a renewal must not settle the running batch")
			}
			claim.Done()
			if last == 6 {
				break
			}
		}
		require.Empty(t, m.open())
		require.Len(t, m.acks, 3)
		requireDates(t, m.acks, 2, 4, 6)
	})
}

// A loop that passes each error to Fail skips the rest of the lane, so those events aren't done.
func TestFailWithADateGivesTheRestOfTheLaneBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(slices.Repeat([]int{1}, 6)...)
		var worked []uint64
		for claim, err := range m.consumer(t).Claims(t.Context(), 2) {
			require.NoError(t, err)
			for _, e := range claim.Events {
				if e.ID == 3 {
					claim.Fail(e.ID, oncelog.Postpone(someDate))
					break
				}
				worked = append(worked, e.ID)
			}
			claim.Done()
			if slices.Contains(worked, 6) {
				break
			}
		}
		require.Equal(t, []uint64{1, 2, 4, 5, 6}, worked)
		require.Empty(t, m.open())
		requireDates(t, m.acks, 3)
	})
}

func TestAClusterThatCannotPostponeFailsTheEvent(t *testing.T) {
	t.Parallel()
	refusals := []error{
		fmt.Errorf("%w: node n3 runs an earlier version; upgrade it", oncelog.ErrNotReady),
		&oncelog.ValidationError{Fields: []oncelog.FieldError{{Pointer: "/ack/postponed", Detail: "is not a field of this request"}}},
	}
	for _, refusal := range refusals {
		for _, length := range []time.Duration{0, time.Minute} { // with a minute, a renewal is refused first
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer(1, 1, 1, 2)
				m.before = func(_ *http.Request, body string) error {
					if strings.Contains(body, "postponed\"") {
						return refusal
					}
					return nil
				}
				var did journal
				attempts := 0
				warnings := runUntil(t, m, time.Hour, func(_ context.Context, e client.Delivery) error {
					did.add("%d", e.ID)
					if e.ID == 2 && attempts < 3 {
						attempts++
						return oncelog.Postpone(someDate)
					}
					if e.ID == 3 {
						time.Sleep(length)
					}
					return nil
				})
				require.Empty(t, m.open())
				slices.Sort(did.lines)
				require.Equal(t, []string{"1", "2", "2", "2", "2", "3", "3", "4"}, did.lines)
				require.Len(t, warnings, 3)
				first := m.acks[slices.IndexFunc(m.acks, func(a wire.Ack) bool { return len(a.Failed) > 0 })]
				require.Equal(t, []uint64{1, 4}, first.Events)
				require.Contains(t, first.Failed[0].Reason, "upgrade all nodes")
			})
		}
	}
}

func TestAPostponementOutlastsANodeThatIsStarting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1)
		ready := time.Now().Add(5 * time.Second)
		m.before = func(_ *http.Request, body string) error {
			if strings.Contains(body, "postponed") && time.Now().Before(ready) {
				return fmt.Errorf("%w: the node is starting", oncelog.ErrNotReady)
			}
			return nil
		}
		require.Empty(t, runUntil(t, m, time.Minute, func(context.Context, client.Delivery) error { return oncelog.Postpone(someDate) }))
		requireDates(t, m.acks, 1)
	})
}

func TestAHandlerHasATimeLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1)
		var did journal
		start, calls := time.Now(), make(chan int, 3)
		for call := range cap(calls) {
			calls <- call
		}
		runUntil(t, m, time.Hour, func(ctx context.Context, _ client.Delivery) error {
			switch <-calls {
			case 0:
				<-ctx.Done() // and then it hides the error
			case 1:
				<-t.Context().Done()
			default:
				time.Sleep(59 * time.Second)
			}
			return nil
		}, client.HandlerTimeout(time.Minute), client.OnFailure(func(_ client.Delivery, err error) {
			did.add("%s %t: %v", time.Since(start), errors.Is(err, client.ErrHandlerTimeout), err)
		}))
		require.Equal(t, []string{
			"1m0s true: the handler exceeded its time limit of 1m0s",
			"2m2s true: the handler exceeded its time limit of 1m0s, and is still running",
		}, did.lines)
		require.Empty(t, m.open())
	})
}

func TestRetryAfterIsAtMostTheLongestPause(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]time.Duration{
		"120": 2 * time.Minute, "-9999999999": 0, "soon": 0, "9999999999": oncelog.MaxRetryPause,
		"99999999999999999999999": oncelog.MaxRetryPause, "Fri, 31 Dec 9999 23:59:59 GMT": oncelog.MaxRetryPause,
	} {
		require.Equal(t, want, client.RetryAfter(http.Header{"Retry-After": {value}}), value)
	}
}

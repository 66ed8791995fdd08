package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// gate holds requests back until it is opened, or until they are canceled.
type gate chan struct{}

func (g gate) pass(r *http.Request, _ []oncelog.Event) error {
	select {
	case <-g:
	case <-r.Context().Done():
	}
	return nil
}

// callers are goroutines that publish one event each.
type callers struct {
	wg       sync.WaitGroup
	receipts []oncelog.Receipt
	errs     []error
}

// publish starts n callers. Event i has the event_id i.
func publish(ctx context.Context, c *client.Client, n int, change func(i int, e *oncelog.Event)) *callers {
	s := &callers{receipts: make([]oncelog.Receipt, n), errs: make([]error, n)}
	for i := range n {
		s.wg.Go(func() {
			e := event(fmt.Sprint(i))
			if change != nil {
				change(i, &e)
			}
			s.receipts[i], s.errs[i] = c.Publish(ctx, e)
		})
	}
	return s
}

// wait returns how many events were stored. Each of their callers must have the receipt for its own
// event.
func (s *callers) wait(t *testing.T, l *memoryLog) (stored int) {
	t.Helper()
	s.wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, err := range s.errs {
		if err != nil {
			continue
		}
		stored++
		require.Equal(t, fmt.Sprint(i), s.receipts[i].EventID)
		require.Equal(t, l.ids[s.receipts[i].Key], s.receipts[i].ID)
	}
	return stored
}

func TestCallersAreJoined(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		open := make(gate)
		l := &memoryLog{before: open.pass}
		c := l.client(t, []string{"x"})
		first := publish(t.Context(), c, 1, nil)
		synctest.Wait()
		others := publish(t.Context(), c, 2500, nil)
		synctest.Wait()
		require.Equal(t, []int{1}, l.requests, "one request is under way")
		start := time.Now()
		close(open)
		require.Equal(t, 1, first.wait(t, l))
		require.Equal(t, 2500, others.wait(t, l))
		require.Equal(t, []int{1, 1000, 1000, 500}, l.requests)
		require.Zero(t, time.Since(start), "nothing waits for a timer")

		large := publish(t.Context(), c, 21, func(_ int, e *oncelog.Event) {
			e.Payload = []byte(`{"x":"` + strings.Repeat("x", 100_000) + `"}`)
		})
		require.Equal(t, 21, large.wait(t, l))
		for _, events := range l.requests[4:] {
			require.LessOrEqual(t, events, 10, "a request has up to 1 MiB")
		}
	})
}

func TestASingleCallerWaitsForNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := new(memoryLog)
		c := l.client(t, []string{"x"})
		start := time.Now()
		for i := range 100 {
			receipt, err := c.Publish(t.Context(), event(fmt.Sprint(i)))
			require.NoError(t, err)
			require.EqualValues(t, i+1, receipt.ID)
		}
		require.Zero(t, time.Since(start))
		require.Len(t, l.requests, 100)
	})
}

func TestWithoutJoining(t *testing.T) {
	t.Parallel()
	for _, option := range []client.Option{client.WithoutJoining(), client.WithoutRetries()} {
		synctest.Test(t, func(t *testing.T) {
			open := make(gate)
			l := &memoryLog{before: open.pass}
			calls := publish(t.Context(), l.client(t, []string{"x"}, option), 10, nil)
			synctest.Wait()
			require.Len(t, l.requests, 10)
			close(open)
			require.Equal(t, 10, calls.wait(t, l))
		})
	}
}

// A node rejects a batch as a whole. The client resends the events that the error doesn't name.
func TestARefusedEventFailsAlone(t *testing.T) {
	t.Parallel()
	bad := func(e *oncelog.Event) bool { return strings.HasSuffix(e.EventID, "7") }
	named := func(status int, code wire.Code) func(*http.Request, []oncelog.Event) error {
		return func(_ *http.Request, events []oncelog.Event) error {
			p := &wire.Problem{Status: status, Code: code, Detail: "one of them is refused"}
			for i := range events {
				if bad(&events[i]) {
					p.Errors = append(p.Errors, oncelog.FieldError{Pointer: fmt.Sprintf("/%d/topic", i), Detail: "is refused"})
				}
			}
			if p.Errors == nil {
				return nil
			}
			return p
		}
	}
	for name, refuse := range map[string]func(*http.Request, []oncelog.Event) error{
		"invalid":   named(http.StatusUnprocessableEntity, wire.CodeInvalidEvent),
		"forbidden": named(http.StatusForbidden, "forbidden"),
		// Something between the client and the node rejects the request and names no event.
		"unnamed": func(_ *http.Request, events []oncelog.Event) error {
			for i := range events {
				if bad(&events[i]) {
					return &wire.Problem{Status: http.StatusBadRequest, Detail: "is refused"}
				}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &memoryLog{before: func(r *http.Request, events []oncelog.Event) error {
					time.Sleep(time.Millisecond) // the other callers arrive during this time
					return refuse(r, events)
				}}
				calls := publish(t.Context(), l.client(t, []string{"x"}), 100, nil)
				require.Equal(t, 90, calls.wait(t, l))
				require.Len(t, l.ids, 90)
				if name != "unnamed" {
					require.LessOrEqual(t, len(l.requests), 4, "one before the others, one with all of them, and both without those refused")
				}
				for i, err := range calls.errs {
					if i%10 == 7 {
						require.ErrorContains(t, err, "is refused")
						require.Equal(t, name == "invalid", errors.Is(err, oncelog.ErrInvalid))
						require.NotContains(t, err.Error(), "/0/", "the pointer is that of a single event")
					}
				}
			})
		})
	}
}

// A token that can't publish, or a proxy that blocks everyone, causes all events to be rejected,
// however they are sent.
func TestASenderThatIsRefusedSendsFewRequests(t *testing.T) {
	t.Parallel()
	// The callers are in up to two batches. Without a code, each batch is halved down to one event,
	// and then an empty event is sent.
	for code, most := range map[wire.Code]int64{"forbidden": 2, "": 2 * 11} {
		synctest.Test(t, func(t *testing.T) {
			n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				time.Sleep(time.Millisecond) // the other callers arrive during this time
				w.WriteHeader(http.StatusForbidden)
				_, _ = w.Write(wire.AppendProblem(nil, &wire.Problem{Status: http.StatusForbidden, Code: code, Detail: "you may not publish"}))
			})
			calls := publish(t.Context(), newClient(t, []string{n.URL}), 1000, nil)
			calls.wg.Wait()
			require.LessOrEqual(t, n.requests.Load(), most)
			for _, err := range calls.errs {
				require.ErrorContains(t, err, "you may not publish")
			}
		})
	}
}

// A proxy may reject events for their size or content without naming them. However many it rejects,
// the others are stored.
func TestValidEventsDoNotFailWithTheirNeighbors(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusBadRequest, http.StatusForbidden, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity} {
		synctest.Test(t, func(t *testing.T) {
			open := make(gate)
			l := &memoryLog{before: func(r *http.Request, events []oncelog.Event) error {
				_ = open.pass(r, events)
				if slices.ContainsFunc(events, func(e oncelog.Event) bool { return e.Topic == "rejected" }) {
					return &wire.Problem{Status: status}
				}
				return nil
			}}
			c := l.client(t, []string{"x"})
			first := publish(t.Context(), c, 1, nil)
			synctest.Wait()
			rejected := publish(t.Context(), c, 12, func(_ int, e *oncelog.Event) { e.Topic = "rejected" })
			synctest.Wait()
			valid := publish(t.Context(), c, 51, nil)
			synctest.Wait()
			close(open)
			require.Equal(t, 1, first.wait(t, l))
			require.Zero(t, rejected.wait(t, l))
			require.Equal(t, 51, valid.wait(t, l), "status %d", status)
		})
	}
}

// How a call ends doesn't depend on other calls: alone or not, sent or not, its error matches the
// reason.
func TestACanceledCallSaysSo(t *testing.T) {
	t.Parallel()
	for others := range 3 {
		for _, isSent := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				open := make(gate)
				c := (&memoryLog{before: open.pass}).client(t, []string{"x"})
				first := publish(t.Context(), c, 1, nil)
				synctest.Wait()
				cause := errors.New("no longer needed")
				ctx, cancel := context.WithCancelCause(t.Context())
				leaving := publish(ctx, c, 1, nil)
				more := publish(t.Context(), c, others, nil)
				synctest.Wait()
				if isSent {
					open <- struct{}{}
					synctest.Wait()
				}
				cancel(cause)
				leaving.wg.Wait()
				require.ErrorIs(t, leaving.errs[0], context.Canceled)
				require.ErrorIs(t, leaving.errs[0], cause)
				require.NotErrorIs(t, leaving.errs[0], context.DeadlineExceeded)
				require.Equal(t, isSent, errors.Is(leaving.errs[0], oncelog.ErrOutcomeUnknown))
				close(open)
				first.wg.Wait()
				more.wg.Wait()
			})
		}
	}
}

// A proxy may have lower limits than a node. If it accepts an event alone, the event must not fail
// because of others.
func TestABatchThatIsTooLargeForAProxyIsDivided(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &memoryLog{before: func(_ *http.Request, events []oncelog.Event) error {
			time.Sleep(time.Millisecond) // the other callers arrive during this time
			if len(events) > 10 {
				return &wire.Problem{Status: http.StatusRequestEntityTooLarge}
			}
			return nil
		}}
		require.Equal(t, 300, publish(t.Context(), l.client(t, []string{"x"}), 300, nil).wait(t, l))
		require.Less(t, len(l.requests), 100)
	})
}

func TestAContextThatEndsLeavesTheOthersBe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		open := make(gate)
		l := &memoryLog{before: open.pass}
		c := l.client(t, []string{"x"})
		first := publish(t.Context(), c, 1, nil)
		synctest.Wait()

		cause := errors.New("no longer needed")
		ctx, cancel := context.WithCancelCause(t.Context())
		leaving := publish(ctx, c, 1, func(_ int, e *oncelog.Event) { e.EventID = "waiting" })
		others := publish(t.Context(), c, 10, nil)
		synctest.Wait()
		cancel(cause)
		leaving.wg.Wait()
		require.ErrorIs(t, leaving.errs[0], oncelog.ErrNotApplied)
		require.ErrorIs(t, leaving.errs[0], cause)

		open <- struct{}{} // the first request ends, and the next one starts
		require.Equal(t, 1, first.wait(t, l))
		synctest.Wait()
		ctx, cancel = context.WithCancelCause(t.Context())
		defer cancel(nil)
		leaving = publish(ctx, c, 1, func(_ int, e *oncelog.Event) { e.EventID = "under way" })
		more := publish(t.Context(), c, 1, nil)
		synctest.Wait()
		open <- struct{}{}
		require.Equal(t, 10, others.wait(t, l))
		synctest.Wait()
		cancel(cause)
		leaving.wg.Wait()
		require.ErrorIs(t, leaving.errs[0], oncelog.ErrOutcomeUnknown)
		require.ErrorIs(t, leaving.errs[0], cause)
		require.NotErrorIs(t, leaving.errs[0], oncelog.ErrNotApplied)
		close(open)
		require.Equal(t, 1, more.wait(t, l))
		require.Equal(t, []int{1, 10, 2}, l.requests)
		require.NotContains(t, l.ids, oncelog.Key{Topic: "order", EventID: "waiting"}, "an event that is not applied is never sent")
	})
}

// Without a node, a call without a deadline ends after a minute, and its error explains why.
func TestCallsEndAfterAMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &memoryLog{before: func(*http.Request, []oncelog.Event) error { return oncelog.ErrNotApplied }}
		c := l.client(t, []string{"x", "y"})
		start := time.Now()
		calls := publish(t.Context(), c, 10, nil)
		calls.wg.Wait()
		require.Equal(t, time.Minute, time.Since(start))
		for _, err := range calls.errs {
			require.ErrorIs(t, err, oncelog.ErrNotApplied)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		_, err := c.PublishBatch(t.Context(), []oncelog.Event{event("a")})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 2*time.Minute, time.Since(start))
	})
}

// The events that a silent node has received wait for its response. Later callers only wait for a
// second.
func TestASilentNodeDelaysTheNextCallersForASecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		never := make(gate)
		l := &memoryLog{before: func(r *http.Request, events []oncelog.Event) error {
			if r.URL.Host == "silent" {
				return never.pass(r, events)
			}
			return nil
		}}
		c := l.client(t, []string{"silent", "alive"})
		start := time.Now()
		first := publish(t.Context(), c, 1, nil)
		synctest.Wait()
		require.Equal(t, 100, publish(t.Context(), c, 100, nil).wait(t, l))
		require.Equal(t, time.Second, time.Since(start))
		require.Equal(t, 1, first.wait(t, l))
		require.Less(t, time.Since(start), 13*time.Second)
	})
}

// Nodes reject requests, lose them, and lose responses. Each caller still gets the receipt for its
// own event, which is stored once.
func TestCallersGetTheirOwnReceipts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		random := testenv.NewRand(t)
		fail := func(errs ...error) func(*http.Request, []oncelog.Event) error {
			return func(*http.Request, []oncelog.Event) error {
				time.Sleep(random.Duration(5 * time.Millisecond))
				if n := random.IntN(10); n < len(errs) {
					return errs[n]
				}
				return nil
			}
		}
		l := &memoryLog{
			before: fail(errCut, oncelog.ErrOutcomeUnknown, oncelog.ErrNotApplied, oncelog.ErrQueueFull),
			after:  fail(errCut, oncelog.ErrOutcomeUnknown),
		}
		c := l.client(t, []string{"x", "y", "z"})
		const workers, each = 64, 20
		var notApplied sync.Map
		var wg sync.WaitGroup
		for worker := range workers {
			wg.Go(func() {
				for i := range each {
					ctx, cancel := t.Context(), context.CancelFunc(func() {})
					if i%5 == 0 {
						ctx, cancel = context.WithTimeout(ctx, random.Duration(20*time.Millisecond))
					}
					e := event(fmt.Sprintf("%d/%d", worker, i))
					receipt, err := c.Publish(ctx, e)
					cancel()
					if err == nil {
						l.mu.Lock()
						require.Equal(t, oncelog.Receipt{Key: e.Key(), Status: receipt.Status, ID: l.ids[e.Key()]}, receipt)
						l.mu.Unlock()
						continue
					}
					require.Error(t, ctx.Err(), "only the end of its context ends a call: %v", err)
					if !errors.Is(err, oncelog.ErrOutcomeUnknown) {
						notApplied.Store(e.Key(), err)
					}
				}
			})
		}
		wg.Wait()
		notApplied.Range(func(key, err any) bool {
			_, stored := l.ids[key.(oncelog.Key)]
			require.False(t, stored, "%v: %v", key, err)
			return true
		})
		require.Less(t, len(l.requests), workers*each/4)
	})
}

func TestChecksStaySmallAndOvertakeTheClientsOwnBulk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		open := make(gate)
		l := &memoryLog{before: func(r *http.Request, events []oncelog.Event) error {
			isUrgent := r.Header.Get("Prefer") == "urgent"
			isMisplaced := func(e oncelog.Event) bool { return isUrgent == (e.Limits == nil) }
			if slices.ContainsFunc(events, isMisplaced) || isUrgent && r.ContentLength > 64<<10 {
				t.Errorf("%d events with %d bytes, urgent: %t", len(events), r.ContentLength, isUrgent)
			}
			return open.pass(r, events)
		}}
		c := l.client(t, []string{"x"})
		bulk := publish(t.Context(), c, 1500, nil)
		synctest.Wait()
		checks := publish(t.Context(), c, 1000, func(_ int, e *oncelog.Event) {
			e.Limits = oncelog.Limits{"calls": "1"}
			e.Payload = []byte(`{"x":"` + strings.Repeat("x", 1000) + `"}`)
		})
		synctest.Wait()
		inProgress := len(l.requests)
		close(open)
		require.Equal(t, 1500, bulk.wait(t, l))
		require.Equal(t, 1000, checks.wait(t, l))
		require.Equal(t, 1+8, inProgress, "full requests of checks don't wait for each other, up to a limit")
	})
}

package client_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// memoryConsumer is a durable consumer in memory, and the transport to its nodes. It serves one worker
// at a time, whose claim gets the unsettled events of all lanes that its other claims don't have.
type memoryConsumer struct {
	// before and after, if set, are called before a request has its effect and before its response.
	// Their errors become the response, except for errCut, which is an error of the transport.
	before func(r *http.Request, body string) error
	after  func(r *http.Request, body, answer string) error
	// isBehind makes each claim of one event run alone, but grants it next to other claims, as a node that is behind does.
	isBehind bool
	// maxAttempts is the limit that the consumer reports, or 0 for none. It has no other effect.
	maxAttempts int
	// losesFailedEvents makes an ack with a failure report the end of its claim, as if retention had removed that event.
	losesFailedEvents bool

	mu     sync.Mutex
	events []oncelog.Delivery
	// settled has the events that are done or that the worker gave up. Tests of dead letters use
	// one lane per event.
	settled map[uint64]bool
	// claim is the number of the last claim. claims has the claims that accept acks, and holders has
	// the claim of each lane that isn't free.
	claim   uint64
	claims  map[uint64]oncelog.ConsumerClaim
	holders map[int]uint64
	// topics are the topics of the consumer. If they are set, they are its selection too.
	topics oncelog.TopicPatterns
	// acks has all acks that were applied. joined is how many of them came with a claim.
	acks     []wire.Ack
	joined   int
	requests []string
	added    chan struct{}
}

// webPage is a response with this status from a proxy instead of a node.
type webPage int

func (p webPage) Error() string { return fmt.Sprint("a web page with the status ", int(p)) }

// newMemoryConsumer returns a consumer with an event in each of the given lanes.
func newMemoryConsumer(lanes ...int) *memoryConsumer {
	m := &memoryConsumer{
		settled: make(map[uint64]bool), added: make(chan struct{}, 1),
		claims: make(map[uint64]oncelog.ConsumerClaim), holders: make(map[int]uint64),
	}
	m.add(lanes...)
	return m
}

func (m *memoryConsumer) add(lanes ...int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, lane := range lanes {
		id := uint64(len(m.events) + 1)
		r := oncelog.Record{ID: id, Event: event(fmt.Sprint(id)), ProcessedAt: time.Unix(0, 0).UTC()}
		m.events = append(m.events, oncelog.Delivery{Record: r, Lane: lane, Attempt: 1})
	}
	m.wake()
}

// wake makes a waiting request look for events again.
func (m *memoryConsumer) wake() {
	select {
	case m.added <- struct{}{}:
	default:
	}
}

// takeOver ends all claims, as another worker does after the lease.
func (m *memoryConsumer) takeOver() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.claim++
	clear(m.claims)
	clear(m.holders)
	m.wake()
}

func (m *memoryConsumer) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	text, err := m.answer(r, body)
	if errors.Is(err, errCut) || r.Context().Err() != nil {
		return nil, errors.Join(err, r.Context().Err())
	}
	status := http.StatusOK
	if page, ok := errors.AsType[webPage](err); ok {
		status, text = int(page), []byte("<html>")
	} else if err != nil {
		p := wire.ProblemOf(err)
		status, text = p.Status, wire.AppendProblem(nil, &p)
	}
	return &http.Response{Status: fmt.Sprint(status), StatusCode: status, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(text)), Request: r}, nil
}

func (m *memoryConsumer) answer(r *http.Request, body []byte) (answer []byte, err error) {
	if m.before != nil {
		if err := m.before(r, string(body)); err != nil {
			return nil, err
		}
	}
	if answer, err = m.apply(r, body); err == nil && m.after != nil {
		err = m.after(r, string(body), string(answer))
	}
	return answer, err
}

func (m *memoryConsumer) apply(r *http.Request, body []byte) ([]byte, error) {
	var d wire.Decoder
	action := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	m.mu.Lock()
	m.requests = append(m.requests, action)
	m.mu.Unlock()
	switch action {
	case "claim":
		request, err := wire.DecodeRequest[wire.ClaimRequest](&d, body)
		if err != nil {
			return nil, err
		}
		claimed, err := m.take(r.Context(), &request)
		return wire.AppendClaimed(nil, &claimed), err
	case "ack":
		ack, err := wire.DecodeRequest[wire.Ack](&d, body)
		if err != nil {
			return nil, err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if number := m.replacementOf(&ack); number > 0 {
			return wire.Encode(&wire.Acked{Claim: number, Left: 1, Lease: oncelog.DefaultLease})
		}
		if err := m.settle(&ack); err != nil {
			return nil, err
		}
		acked := wire.Acked{Claim: m.keep(&ack), Lease: oncelog.DefaultLease}
		acked.Left = max(m.left(acked.Claim), 1)
		if m.losesFailedEvents && len(ack.Failed) > 0 {
			acked.Left = 0
		}
		return wire.Encode(&acked)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	settings := oncelog.ConsumerSettings{Topics: m.topics}
	if r.Method == http.MethodPut {
		var err error
		if settings, err = wire.DecodeRequest[oncelog.ConsumerSettings](&d, body); err != nil {
			return nil, err
		}
		m.topics = settings.Topics
	}
	settings.Lease = oncelog.DefaultLease
	settings.MaxAttempts = cmp.Or(m.maxAttempts, oncelog.NoLimit)
	return wire.Encode(&oncelog.Consumer{Name: action, ConsumerSettings: settings, Selection: m.selection()})
}

func (m *memoryConsumer) selection() string { return strings.Join(m.topics, ",") }

// take applies the ack of a request, and waits for events.
func (m *memoryConsumer) take(ctx context.Context, r *wire.ClaimRequest) (c wire.Claimed, err error) {
	for patience := time.After(r.Wait); ; {
		m.mu.Lock()
		c.Selection = m.selection()
		if r.Ack != nil {
			err = m.settle(r.Ack)
			m.joined++
			r.Ack = nil
		}
		ends := func(claim uint64) bool {
			member := m.claims[claim].Member
			return member == r.Member || wire.WorkerOf(member) != wire.WorkerOf(r.Member)
		}
		maps.DeleteFunc(m.holders, func(_ int, claim uint64) bool { return ends(claim) })
		for _, e := range m.events {
			if !m.settled[e.ID] && m.holders[e.Lane] == 0 && e.ID > r.After && len(c.Events) < cmp.Or(r.Limit, oncelog.DefaultClaimEvents) && err == nil {
				c.Events = append(c.Events, e)
				c.Through = e.ID
			}
		}
		if len(c.Events) > 0 {
			m.claim++
			maps.DeleteFunc(m.claims, func(claim uint64, _ oncelog.ConsumerClaim) bool { return ends(claim) })
			m.claims[m.claim] = oncelog.ConsumerClaim{Member: r.Member, Through: c.Through}
			for _, e := range c.Events {
				m.holders[e.Lane] = m.claim
			}
			c.Claim, c.Lease = m.claim, oncelog.DefaultLease
			if len(c.Events) == 1 {
				c.Alone = new(m.isBehind)
			}
		}
		m.mu.Unlock()
		if c.Claim > 0 || err != nil {
			return c, err
		}
		select {
		case <-patience:
			return c, nil
		case <-ctx.Done():
			return c, ctx.Err()
		case <-m.added:
		}
	}
}

// settle applies an ack. The caller must hold mu.
func (m *memoryConsumer) settle(a *wire.Ack) error {
	claim, exists := m.claims[a.Claim]
	if !exists {
		return oncelog.ErrClaimLost
	}
	m.acks = append(m.acks, *a)
	failed := make(map[int]bool)
	for _, e := range m.events {
		failure := slices.IndexFunc(a.Failed, func(f wire.Failure) bool { return f.ID == e.ID })
		failed[e.Lane] = failed[e.Lane] || failure >= 0
		isBefore := func(id uint64) bool { return e.ID <= id && m.events[id-1].Lane == e.Lane }
		if m.holders[e.Lane] != a.Claim {
			continue
		}
		if !failed[e.Lane] && (e.ID <= a.Through || slices.ContainsFunc(a.Events, isBefore)) || failure >= 0 && a.Failed[failure].GiveUp {
			m.settled[e.ID] = true
		}
		if failure >= 0 && slices.ContainsFunc(m.events[:e.ID-1], func(o oncelog.Delivery) bool { return o.Lane == e.Lane && !m.settled[o.ID] }) {
			return oncelog.ErrInvalid // as a node does
		}
	}
	maps.DeleteFunc(m.holders, func(lane int, holder uint64) bool {
		isOpen := func(e oncelog.Delivery) bool { return e.Lane == lane && !m.settled[e.ID] }
		return holder == a.Claim && (a.Release || failed[lane] || !slices.ContainsFunc(m.events[:claim.Through], isOpen))
	})
	m.wake()
	return nil
}

// replacementOf returns the new number of a claim whose request to give lanes back is repeated, or 0. The caller must
// hold mu.
func (m *memoryConsumer) replacementOf(a *wire.Ack) uint64 {
	for number, claim := range m.claims {
		if len(a.Keep) > 0 && claim.Member == a.Member && number > a.Claim {
			return number
		}
	}
	return 0
}

// keep gives back the lanes that an ack doesn't keep, and returns the claim's number. The caller must
// hold mu.
func (m *memoryConsumer) keep(a *wire.Ack) uint64 {
	if len(a.Keep) == 0 {
		return a.Claim
	}
	m.claim++
	m.claims[m.claim] = m.claims[a.Claim]
	delete(m.claims, a.Claim)
	maps.DeleteFunc(m.holders, func(_ int, holder uint64) bool { return holder == a.Claim })
	for _, lane := range a.Keep {
		m.holders[lane] = m.claim
	}
	return m.claim
}

// left returns how many unsettled events a claim has. The caller must hold mu.
func (m *memoryConsumer) left(claim uint64) (n int) {
	for _, e := range m.events[:m.claims[claim].Through] {
		if m.holders[e.Lane] == claim && !m.settled[e.ID] {
			n++
		}
	}
	return n
}

// open returns the events that are not settled.
func (m *memoryConsumer) open() (ids []uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.events {
		if !m.settled[e.ID] {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

func (m *memoryConsumer) consumer(t *testing.T) *client.Consumer {
	t.Helper()
	log := newClient(t, []string{"n1", "n2"}, client.WithHTTPClient(&http.Client{Transport: m}))
	c, err := log.Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	return c
}

// journal records what the handlers of a test do.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

// Events of one lane are handled one after the other, and lanes at the same time. While the events
// are quick, one request ends a batch and starts the next.
func TestRunHandlesLanesAtTheSameTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(7, 7, 3, 5, 3)
		ctx, cancel := context.WithCancel(t.Context())
		var did journal
		start := time.Now()
		err := m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			did.add("%s begins %d", time.Since(start), e.ID)
			time.Sleep(10*time.Millisecond + time.Duration(e.ID)*10*time.Microsecond)
			if e.ID == 5 {
				m.add(1)
			}
			if e.ID == 6 {
				cancel()
			}
			return nil
		}, client.Concurrency(2))
		require.NoError(t, err)
		slices.Sort(did.lines) // those that happen at the same time
		require.Equal(t, []string{"0s begins 1", "0s begins 3", "10.01ms begins 2", "10.03ms begins 4", "20.03ms begins 5", "30.08ms begins 6"}, did.lines)
		require.Empty(t, m.open())
		require.Equal(t, []wire.Ack{{Claim: 1, Through: 5}, {Claim: 2, Through: 6}}, m.acks)
		require.Equal(t, []string{"mailer", "claim", "claim", "ack"}, m.requests)
	})
}

// With a concurrency of 1, events come in the order of the log, whatever their lanes are.
func TestRunKeepsTheOrderOfTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(7, 3, 7, 3, 5, 7)
		ctx, cancel := context.WithCancel(t.Context())
		var ids []uint64
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			if ids = append(ids, e.ID); e.ID == 6 {
				cancel()
			}
			return nil
		}, client.Concurrency(1)))
		require.Equal(t, []uint64{1, 2, 3, 4, 5, 6}, ids)
	})
}

// Run claims as many events as it can handle in about a second, so that a new worker soon gets its
// lanes. If a single event takes longer, it claims one at a time.
func TestRunClaimsWhatItCanHandleSoon(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(make([]int, 30)...)
		ctx, cancel := context.WithCancel(t.Context())
		sizes := make(map[uint64]int)
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			sizes[e.Claim]++
			time.Sleep(100 * time.Millisecond)
			if e.ID > 20 {
				time.Sleep(5 * time.Second)
			}
			if e.ID == 24 {
				cancel()
			}
			return nil
		}, client.Concurrency(1)))
		require.Equal(t, map[uint64]int{1: 1, 2: 10, 3: 10, 4: 1, 5: 1, 6: 1}, sizes)
	})
}

// A slow event doesn't lose its claim. If the worker died in the meantime, the finished events
// wouldn't be redelivered.
func TestRunRenewsTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1, 2)
		ctx, cancel := context.WithCancel(t.Context())
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			if e.ID == 2 {
				time.Sleep(25 * time.Second)
				cancel()
			}
			return nil
		}, client.Concurrency(1), client.BatchSize(3)))
		require.Equal(t, []wire.Ack{
			{Claim: 1, Through: 1, Events: []uint64{1}, Keep: []int{1}, Member: m.claims[2].Member},
			{Claim: 2, Through: 1, Events: []uint64{1}},
			{Claim: 2, Through: 1, Events: []uint64{1}},
			{Claim: 2, Events: []uint64{1, 2}, Release: true},
		}, m.acks)
		require.Equal(t, []uint64{3}, m.open())
	})
}

// A worker that no longer trusts the nodes can't renew its lease. It ends without waiting for that,
// and starts no further events.
func TestRunEndsWithTheWrongAuthority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1)
		var changed atomic.Bool
		m.before = func(*http.Request, string) error {
			if !changed.Load() {
				return nil
			}
			return errors.Join(errCut, &tls.CertificateVerificationError{Err: errors.New("unknown authority")})
		}
		c := m.consumer(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := c.Run(ctx, func(context.Context, client.Delivery) error {
			changed.Store(true)
			time.Sleep(oncelog.DefaultLease)
			return nil
		}, client.Concurrency(1), client.BatchSize(2))
		require.ErrorContains(t, err, "unknown authority")
		require.NoError(t, ctx.Err())
	})
}

// When another worker has taken over, the handler is told, and no other event of the claim starts.
func TestRunStopsWorkOnALostClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1, 2)
		ctx, cancel := context.WithCancel(t.Context())
		c := m.consumer(t)
		var did journal
		c.Warn = func(err error) { did.add("%v", err) }
		require.NoError(t, c.Run(ctx, func(ctx context.Context, e client.Delivery) error {
			did.add("claim %d, event %d", e.Claim, e.ID)
			if e.Claim == 1 {
				m.takeOver()
				<-ctx.Done()
				require.Equal(t, oncelog.ErrClaimLost, context.Cause(ctx))
				return ctx.Err()
			}
			if e.ID == 3 {
				cancel()
			}
			return nil
		}, client.Concurrency(1), client.BatchSize(3)))
		require.Equal(t, []string{"claim 1, event 1", oncelog.ErrClaimLost.Error(), "claim 3, event 1", "claim 3, event 2", "claim 3, event 3"}, did.lines)
	})
}

// While no node responds, the lease may expire. Then no event starts before a node confirms who has
// the claim.
func TestRunBeginsNothingAfterTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1)
		cut := time.Now().Add(100 * time.Second)
		m.before = func(r *http.Request, _ string) error {
			if strings.HasSuffix(r.URL.Path, "/ack") && time.Now().Before(cut) {
				return errCut
			}
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			if e.ID == 1 {
				time.Sleep(40 * time.Second)
				return nil
			}
			require.False(t, time.Now().Before(cut))
			require.Less(t, time.Since(cut), 5*time.Second)
			cancel()
			return nil
		}))
		require.Empty(t, m.open())
	})
}

// Each kind of failure has its own consequence.
func TestRunReportsFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2, 3, 4, 5, 5)
		ctx, cancel := context.WithCancel(t.Context())
		var ended sync.WaitGroup
		ended.Add(5)
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			defer func() {
				ended.Done()
				ended.Wait()
				cancel()
			}()
			switch e.ID {
			case 1:
				return errors.New(strings.Repeat("€", 100) + "\xff")
			case 2:
				return fmt.Errorf("no such address: %w", oncelog.GiveUp(errors.New("it never will")))
			case 3:
				return oncelog.RetryAfter(errors.New("busy"), 1500*time.Millisecond)
			case 4:
				return errors.Join(oncelog.GiveUp(nil), oncelog.RetryAfter(nil, time.Second))
			}
			return errors.New("\xff")
		}))
		require.Len(t, m.acks, 1)
		require.Zero(t, m.acks[0].Through, "that would include what is behind a failed event")
		require.Equal(t, []uint64{4}, m.acks[0].Events)
		failed := m.acks[0].Failed
		slices.SortFunc(failed, func(a, b wire.Failure) int { return int(a.ID) - int(b.ID) })
		pause := 2 * time.Second
		require.Equal(t, []wire.Failure{
			{ID: 1, Reason: strings.Repeat("€", 85)},
			{ID: 2, Reason: "no such address: it never will", GiveUp: true},
			{ID: 3, Reason: "busy", Retry: &pause},
			{ID: 5, Reason: "\uFFFD"},
		}, failed)
		require.Equal(t, []uint64{1, 3, 5, 6}, m.open())
	})
}

// When a worker is stopped, it finishes the events in progress and gives back the rest. It also
// gives back an event whose handler stops early.
func TestRunGivesBackWhatHasNotBegun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2, 1, 3)
		ctx, cancel := context.WithCancelCause(t.Context())
		stopping := errors.New("the program stops")
		require.NoError(t, m.consumer(t).Run(ctx, func(own context.Context, e client.Delivery) error {
			if e.ID == 1 {
				time.Sleep(time.Second / 2)
				cancel(stopping)
				time.Sleep(time.Minute)
				require.NoError(t, own.Err(), "it can finish")
				return nil
			}
			<-ctx.Done()
			return context.Cause(ctx)
		}, client.Concurrency(2)))
		require.Equal(t, []int{1}, m.acks[0].Keep, "the other lanes don't wait for event 1")
		require.Equal(t, wire.Ack{Claim: 2, Through: 2, Events: []uint64{1}, Release: true}, m.acks[len(m.acks)-1])
		require.Equal(t, []uint64{2, 3, 4}, m.open())
	})
}

// A worker that is stopped while it waits keeps no events, even if it was just given some.
func TestRunLeavesNoClaimBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer()
		ctx, cancel := context.WithCancel(t.Context())
		m.after = func(_ *http.Request, _, answer string) error {
			if strings.Contains(answer, `"claim":1,`) {
				cancel() // this response is lost
			}
			return nil
		}
		time.AfterFunc(5*time.Second, func() { m.add(1) })
		start := time.Now()
		require.NoError(t, m.consumer(t).Run(ctx, func(context.Context, client.Delivery) error { panic("it was stopped") }))
		require.Equal(t, 5*time.Second, time.Since(start))
		require.Equal(t, []wire.Ack{{Claim: 2, Release: true}}, m.acks)
	})
}

// If a response is lost, the worker retries the same request at the next node.
func TestRunRepeatsALostRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 1)
		lost := make(map[string]string) // the host by the body
		m.after = func(r *http.Request, body, _ string) error {
			if host, repeated := lost[body]; repeated || !strings.HasSuffix(r.URL.Path, "/ack") {
				require.NotEqual(t, r.URL.Host, host)
				return nil
			}
			lost[body] = r.URL.Host
			return errCut
		}
		ctx, cancel := context.WithCancel(t.Context())
		require.NoError(t, m.consumer(t).Run(ctx, func(_ context.Context, e client.Delivery) error {
			if e.ID == 2 {
				cancel()
			}
			return nil
		}))
		require.Len(t, lost, 1)
		require.Equal(t, []wire.Ack{{Claim: 1, Through: 2}, {Claim: 1, Through: 2}}, m.acks)
	})
}

// An error that a retry can't fix ends Run.
func TestRunReturnsErrorsForGood(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer error
		want   string
	}{
		"the consumer is gone": {oncelog.ErrNotFound, oncelog.ErrNotFound.Error()},
		"trimmed":              {&oncelog.TrimmedError{From: 1, First: 7}, "7"},
		"a bad request":        {oncelog.ErrInvalid, oncelog.ErrInvalid.Error()},
		"no access":            {webPage(http.StatusForbidden), "403"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer()
				consumer := m.consumer(t)
				m.before = func(*http.Request, string) error { return c.answer }
				err := consumer.Run(t.Context(), func(context.Context, client.Delivery) error { return nil })
				require.ErrorContains(t, err, c.want)
				require.Len(t, m.requests, 1, "it is not retried")
			})
		})
	}
}

// A worker continues after errors that end other calls, and reports them.
func TestRunOutlivesServerErrors(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]error{
		"a server error":                  errors.New("a bug"),
		"a proxy that finds no node":      webPage(http.StatusNotFound),
		"a page in place of the response": webPage(http.StatusOK),
		"no quorum for long":              oncelog.ErrUnavailable,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer(1, 1)
				c := m.consumer(t)
				var did journal
				c.Warn = func(err error) { did.add("%v", err) }
				working := time.Now().Add(30 * time.Second)
				m.before = func(*http.Request, string) error {
					if time.Now().Before(working) {
						return answer
					}
					return nil
				}
				ctx, cancel := context.WithCancel(t.Context())
				require.NoError(t, c.Run(ctx, func(_ context.Context, e client.Delivery) error {
					if e.ID == 2 {
						working = time.Now().Add(5 * time.Second) // the last ack is retried too
						cancel()
					}
					return nil
				}))
				require.Empty(t, m.open())
				require.Len(t, did.lines, 1)
				require.Contains(t, did.lines[0], "a request of the consumer mailer failed, and is retried: ")
			})
		})
	}
}

// Only the cluster ends a claim. If a renewal fails in another way, the handler continues, and its
// event isn't redelivered.
func TestRunKeepsAClaimThatCannotBeRenewed(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]error{
		"a server error": errors.New("a bug"), "no access": webPage(http.StatusForbidden), "a bad request": oncelog.ErrInvalid,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer(1)
				c := m.consumer(t)
				var broken atomic.Bool
				m.before = func(*http.Request, string) error {
					if broken.Load() {
						return answer
					}
					return nil
				}
				ctx, cancel := context.WithCancel(t.Context())
				handled := 0
				require.NoError(t, c.Run(ctx, func(own context.Context, _ client.Delivery) error {
					handled++
					broken.Store(true)
					time.Sleep(time.Minute)
					require.NoError(t, own.Err())
					broken.Store(false)
					cancel()
					return nil
				}))
				require.Equal(t, 1, handled)
				require.Empty(t, m.open())
			})
		})
	}
}

// A handler stops when its consumer is removed.
func TestRunEndsWithItsConsumer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1)
		c := m.consumer(t)
		c.Warn = func(err error) { require.ErrorIs(t, err, oncelog.ErrClaimLost) }
		var removed atomic.Bool
		m.before = func(*http.Request, string) error {
			if removed.Load() {
				return oncelog.ErrNotFound
			}
			return nil
		}
		require.ErrorIs(t, c.Run(t.Context(), func(own context.Context, _ client.Delivery) error {
			removed.Store(true)
			<-own.Done()
			require.Equal(t, oncelog.ErrClaimLost, context.Cause(own))
			return own.Err()
		}), oncelog.ErrNotFound)
	})
}

// A node never hands out more than [oncelog.MaxClaimEvents] at a time, so no setting may request
// more.
func TestNoClaimIsTooLarge(t *testing.T) {
	t.Parallel()
	for name, work := range map[string]func(context.Context, *client.Consumer, context.CancelFunc) error{
		"concurrency": func(ctx context.Context, c *client.Consumer, stop context.CancelFunc) error {
			return c.Run(ctx, func(context.Context, client.Delivery) error { stop(); return nil }, client.Concurrency(1000))
		},
		"batch size": func(ctx context.Context, c *client.Consumer, stop context.CancelFunc) error {
			return c.Run(ctx, func(context.Context, client.Delivery) error { stop(); return nil }, client.BatchSize(2000))
		},
		"claims": func(ctx context.Context, c *client.Consumer, _ context.CancelFunc) error {
			for claim, err := range c.Claims(ctx, 2000) {
				if err == nil {
					claim.Done()
				}
				return err
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := newMemoryConsumer(1)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				require.NoError(t, work(ctx, m.consumer(t), cancel))
				require.Empty(t, m.open())
			})
		})
	}
}

// If no node learns that the last events are done, they are redelivered, and Run reports that. It
// doesn't retry forever.
func TestRunReportsALostEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1)
		m.before = func(r *http.Request, _ string) error {
			if strings.HasSuffix(r.URL.Path, "/ack") {
				return errCut
			}
			return nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		err := m.consumer(t).Run(ctx, func(context.Context, client.Delivery) error {
			cancel()
			return nil
		})
		require.ErrorContains(t, err, "its events may be redelivered")
		require.Equal(t, 10*time.Second, time.Since(start))
	})
}

func TestClaims(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1, 2, 3, 4, 5, 6)
		c := m.consumer(t)
		var did journal
		start := time.Now()
		for claim, err := range c.Claims(t.Context(), 2) {
			require.NoError(t, err)
			did.add("%s claim %d: %d", time.Since(start), claim.Number, claim.Events[0].ID)
			switch claim.Number {
			case 1:
				time.Sleep(time.Minute)
				require.NoError(t, claim.Context().Err())
				claim.Done()
			case 2:
				claim.Release()
			case 3: // neither
			case 4:
				claim.Done()
			}
			if claim.Number == 5 {
				break
			}
		}
		require.Equal(t, []string{"0s claim 1: 1", "1m0s claim 2: 3", "1m1s claim 3: 3", "1m2s claim 4: 3", "1m2s claim 5: 5"}, did.lines)
		require.Equal(t, []uint64{5, 6}, m.open())
		require.True(t, m.acks[len(m.acks)-1].Release, "the last claim is given back")
		require.Equal(t, 2, m.joined)
	})
}

// A loop that panics gives no events back: the attempt counts once the lease is over.
func TestClaimsAndAPanic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryConsumer(1)
		c := m.consumer(t)
		require.Panics(t, func() {
			for claim, err := range c.Claims(t.Context(), 0) {
				require.NoError(t, err)
				panic(claim)
			}
		})
		time.Sleep(time.Minute)
		require.Empty(t, m.acks)
	})
}

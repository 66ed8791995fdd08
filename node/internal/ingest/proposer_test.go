package ingest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestMain(m *testing.M) {
	testenv.CollectLessOften()
	goleak.VerifyTestMain(m)
}

// scriptedLeader records each attempt and stores its events, unless next returns an error.
type scriptedLeader struct {
	mu   sync.Mutex
	sent []raftfsm.Batch
	next func(attempt int, b raftfsm.Batch) error
}

func (l *scriptedLeader) Submit(_ context.Context, command []byte) ([]store.Outcome, error) {
	c, err := raftfsm.Decode(command)
	if err != nil {
		return nil, err
	}
	b := c.Batches[0]
	l.mu.Lock()
	l.sent = append(l.sent, b)
	attempt := len(l.sent)
	l.mu.Unlock()
	if l.next != nil {
		if err := l.next(attempt, b); err != nil {
			return nil, err
		}
	}
	outcomes := make([]store.Outcome, b.Events)
	for i := range outcomes {
		outcomes[i].ID = b.Number*1000 + uint64(i)
	}
	return outcomes, nil
}

func (l *scriptedLeader) batches() []raftfsm.Batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]raftfsm.Batch(nil), l.sent...)
}

// proposing runs a proposer with a leader until test returns, on a virtual clock.
func proposing(t *testing.T, leader interface {
	Submit(ctx context.Context, command []byte) ([]store.Outcome, error)
}, queue int64, test func(t *testing.T, p *Proposer),
) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		never := make(chan struct{})
		p := NewProposer(raftfsm.SessionID{Node: uuid.UUID{1}, Run: 7}, leader.Submit, func() <-chan struct{} { return never }, queue)
		done := make(chan struct{})
		go func() { defer close(done); p.Run() }()
		test(t, p)
		p.Close()
		<-done
		require.Zero(t, p.PendingBytes(), "no byte is pending once all are answered")
	})
}

// The state machine rejects a session because it knows a later one for this node. The batch is
// retried in a new session.
func TestProposerReplacesARefusedSession(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{next: func(_ int, b raftfsm.Batch) error {
		if b.Session.Run < 9 {
			return raftfsm.ErrSessionExpired
		}
		return nil
	}}
	proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
		p.Renew = func() raftfsm.SessionID { return raftfsm.SessionID{Node: uuid.UUID{1}, Run: 9} }
		require.NoError(t, ask(t.Context(), p, events(1, "{}")))
	})
}

// Promised events are waiting for space on the leader's disk, and have reached the limit for
// batches in flight. Operations still get through, because only an operation that removes old
// events can free space.
func TestOperationsPassEventsThatWaitForRoom(t *testing.T) {
	t.Parallel()
	var room atomic.Bool
	leader := &scriptedLeader{next: func(_ int, b raftfsm.Batch) error {
		if b.Operations == nil && !room.Load() {
			return oncelog.ErrDiskFull
		}
		return nil
	}}
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		for range 2 * maxBatches {
			require.NoError(t, p.Promise(Split(events(1, "{}"), time.Now().Add(time.Minute))))
			synctest.Wait()
		}
		for subject := range uint32(2 * maxNumberSpan) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			require.NoError(t, operate(ctx, p, raftfsm.Operation{Code: raftfsm.RemoveToken, Subject: subject + 1}))
			cancel()
		}
		require.Positive(t, p.PendingBytes())
		room.Store(true)
		time.Sleep(time.Second)
		require.Zero(t, p.PendingBytes())
	})
}

func TestAPauseWaitsForWhatWasPromised(t *testing.T) {
	t.Parallel()
	var leads atomic.Bool
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error {
		if !leads.Load() {
			return oncelog.ErrNotApplied
		}
		return nil
	}}
	proposing(t, leader, 1<<20, func(t *testing.T, p *Proposer) {
		promise := func() error { return p.Promise(Split(events(1, "{}"), time.Now().Add(time.Minute))) }
		require.NoError(t, promise())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Positive(t, p.Pause(ctx, time.Minute))
		require.ErrorIs(t, promise(), oncelog.ErrNotApplied)
		leads.Store(true)
		require.Zero(t, p.Pause(t.Context(), time.Minute))
		time.Sleep(time.Minute)
		require.NoError(t, promise(), "the node has not left")
	})
}

func events(n int, payload string) []oncelog.Event {
	es := make([]oncelog.Event, n)
	for i := range es {
		es[i] = oncelog.Event{Topic: "t", EventID: uuid.NewString(), Source: "s", Timestamp: time.Unix(1, 0), Payload: []byte(payload)}
	}
	return es
}

// ask publishes events and waits for all results. It returns the first error.
func ask(ctx context.Context, p *Proposer, es []oncelog.Event) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(time.Minute)
	}
	return askPieces(ctx, p, Split(es, deadline), len(es))
}

// askPieces is ask for the pieces of a number of events.
func askPieces(ctx context.Context, p *Proposer, pieces []*Piece, events int) error {
	if err := p.Reserve(pieces); err != nil {
		return err
	}
	outcomes, err := p.Send(ctx, pieces)
	if err == nil && len(outcomes) != events {
		return errors.New("not one answer per event")
	}
	return err
}

func TestProposerJoinsWhatWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held, never := make(chan struct{}), make(chan struct{})
		leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { <-held; return nil }}
		p := NewProposer(raftfsm.SessionID{Run: 1}, leader.Submit, func() <-chan struct{} { return never }, 1<<30)
		go p.Run()
		var asking sync.WaitGroup
		for range maxBatches + 100 {
			asking.Go(func() { require.NoError(t, ask(t.Context(), p, events(1, "{}"))) })
			synctest.Wait()
		}
		require.Len(t, leader.batches(), maxBatches, "the others wait")
		close(held)
		asking.Wait()
		p.Close()
		synctest.Wait()
		sent := leader.batches()
		require.Len(t, sent, maxBatches+1, "all that waited went as one batch")
		require.Equal(t, 100, sent[maxBatches].Events)
	})
}

// A first request shows how far the leader is. Then 12 requests arrive, one after the other, while the
// leader doesn't respond.
func TestProposerSendsFewerBatchesToALeaderThatIsNear(t *testing.T) {
	t.Parallel()
	large := fmt.Sprintf(`{"n":"%0*d"}`, smallBytes, 0)
	for name, c := range map[string]struct {
		roundTrip time.Duration
		payload   string
		batches   int
	}{
		"near":                  {time.Millisecond, "{}", 6}, // of 1, 1, 1, 2, 3 and 4 events
		"far":                   {3 * nearTime, "{}", 12},
		"near, with big events": {time.Millisecond, large, 12},
	} {
		var held chan struct{}
		leader := &scriptedLeader{next: func(attempt int, _ raftfsm.Batch) error {
			if attempt == 1 {
				time.Sleep(c.roundTrip)
			} else {
				<-held
			}
			return nil
		}}
		proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
			held = make(chan struct{})
			require.NoError(t, ask(t.Context(), p, events(1, "{}")))
			var asking sync.WaitGroup
			for range 12 {
				asking.Go(func() { require.NoError(t, ask(t.Context(), p, events(1, c.payload))) })
				synctest.Wait()
			}
			sent := len(leader.batches()) - 1
			close(held)
			asking.Wait()
			require.Equal(t, c.batches, sent, name)
		})
	}
}

func TestProposerHasFullBatchesUnderWayByTheirBytes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held, never := make(chan struct{}), make(chan struct{})
		leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { <-held; return nil }}
		p := NewProposer(raftfsm.SessionID{Run: 1}, leader.Submit, func() <-chan struct{} { return never }, 1<<30)
		go p.Run()
		var asking sync.WaitGroup
		full := maxInFlightBytes / raftfsm.MaxCommandBytes
		require.Less(t, full, maxBatches)
		for range full + 2 {
			asking.Go(func() { require.NoError(t, ask(t.Context(), p, []oncelog.Event{fullEvent()})) })
		}
		synctest.Wait()
		underWay := len(leader.batches()) // the batches themselves are too long to print
		require.Equal(t, full, underWay, "what fills a batch goes at once, and no more than that many")
		close(held)
		asking.Wait()
		p.Close()
		synctest.Wait()
		sent := len(leader.batches())
		require.Equal(t, full+2, sent)
	})
}

// fullEvent returns an event that fills a batch alone.
func fullEvent() oncelog.Event {
	e := events(1, "")[0]
	e.Payload = append(append([]byte(`{"big":"`), bytes.Repeat([]byte{'y'}, raftfsm.MaxCommandBytes)...), `"}`...)
	return e
}

func TestProposerSendsTheSameBatchAgain(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{next: func(attempt int, _ raftfsm.Batch) error {
		switch attempt {
		case 1:
			return oncelog.ErrNotApplied
		case 2:
			return raftfsm.ErrNotMember
		case 3:
			return oncelog.ErrOutcomeUnknown
		}
		return nil
	}}
	proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
		require.NoError(t, ask(t.Context(), p, events(3, "{}")))
		sent := leader.batches()
		require.Len(t, sent, 4)
		for _, b := range sent {
			require.Equal(t, sent[0], b, "session, number and events stay the same")
		}
		require.NoError(t, ask(t.Context(), p, events(1, "{}")))
		last := leader.batches()[4]
		require.Equal(t, uint64(2), last.Number)
		require.Equal(t, uint64(2), last.OldestOpen, "the answered batch is settled")
	})
}

func TestProposerTellsTheOutcomeTruly(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		errs   []error
		expect error
	}{
		{"never applied", []error{oncelog.ErrNotApplied}, oncelog.ErrNotApplied},
		{"perhaps applied once", []error{oncelog.ErrNotApplied, oncelog.ErrOutcomeUnknown, oncelog.ErrNotApplied}, oncelog.ErrOutcomeUnknown},
		{"an error of no kind", []error{errors.New("broken pipe"), oncelog.ErrNotApplied}, oncelog.ErrOutcomeUnknown},
		{"the session has moved on", []error{oncelog.ErrOutcomeUnknown, raftfsm.ErrSessionExpired}, oncelog.ErrOutcomeUnknown},
		{"the disk has filled up meanwhile", []error{oncelog.ErrOutcomeUnknown, oncelog.ErrDiskFull}, oncelog.ErrOutcomeUnknown},
		{"not a member", []error{raftfsm.ErrNotMember}, oncelog.ErrNotApplied},
		{"no member any more", []error{oncelog.ErrOutcomeUnknown, raftfsm.ErrNotMember}, oncelog.ErrOutcomeUnknown},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			leader := &scriptedLeader{next: func(attempt int, _ raftfsm.Batch) error {
				return test.errs[min(attempt, len(test.errs))-1]
			}}
			proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
				pieces := Split(events(1, "{}"), time.Now().Add(time.Second))
				require.NoError(t, p.Reserve(pieces))
				_, err := p.Send(t.Context(), pieces)
				require.ErrorIs(t, err, test.expect)
				require.Equal(t, 1, strings.Count(err.Error(), test.expect.Error()), "%v", err)
				for _, kind := range []error{oncelog.ErrNotApplied, oncelog.ErrOutcomeUnknown, oncelog.ErrDiskFull} {
					require.Equal(t, errors.Is(test.expect, kind), errors.Is(err, kind), "%v", kind)
				}
			})
		})
	}
}

func TestProposerWithdrawsWhatNoBatchHas(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { return oncelog.ErrNotApplied }}
	proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { require.ErrorIs(t, ask(t.Context(), p, events(1, "{}")), oncelog.ErrNotApplied) })
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, ask(ctx, p, events(1, "{}")), oncelog.ErrNotApplied)
		p.mu.Lock()
		waiting := len(p.small.pieces)
		p.mu.Unlock()
		require.Zero(t, waiting)
	})
}

func TestProposerBoundsItsQueue(t *testing.T) {
	t.Parallel()
	es := events(10, `{"k":"v"}`)
	size := sizeOf(Split(es, time.Time{}))
	hold := make(chan struct{})
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { <-hold; return nil }}
	synctest.Test(t, func(t *testing.T) {
		hold = make(chan struct{})
		p := NewProposer(raftfsm.SessionID{}, leader.Submit, func() <-chan struct{} { return nil }, size)
		go p.Run()
		var first sync.WaitGroup
		first.Go(func() { require.NoError(t, ask(t.Context(), p, es)) })
		synctest.Wait()
		require.ErrorIs(t, ask(t.Context(), p, es[:1]), oncelog.ErrQueueFull)
		close(hold)
		first.Wait()
		require.NoError(t, ask(t.Context(), p, es), "answered events make room")
		p.Close()
		synctest.Wait()
	})
}

func TestARequestOfManyPiecesEndsOnce(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error { return oncelog.ErrOutcomeUnknown }}
	proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
		notApplied := 0
		p.OnAnswer = func(events int, a raftfsm.BatchResult) {
			if errors.Is(a.Err, oncelog.ErrNotApplied) {
				notApplied += events
			}
		}
		pieces := Split(largeRequest("a"), time.Now().Add(time.Minute))
		require.NoError(t, p.Reserve(pieces))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		before := time.Now()
		outcomes, err := p.Send(ctx, pieces)
		require.Equal(t, time.Second+answerGrace, time.Since(before))
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.Empty(t, outcomes)
		require.Equal(t, 12-pieces[0].events, notApplied, "the pieces after the first one were not tried")
		for _, b := range leader.batches() {
			require.Equal(t, pieces[0].events, b.Events)
		}
	})
}

// largeRequest returns 12 events that need four pieces. Their ids consist of the name and a number.
func largeRequest(name string) []oncelog.Event {
	es := events(12, `{"text":"`+strings.Repeat("x", maxPieceBytes*3/10)+`"}`)
	for i := range es {
		es[i].EventID = fmt.Sprintf("event %s-%02d", name, i)
	}
	return es
}

// unsureLeader loses many commands and many replies, and executes some commands late. Like the
// state machine, it applies each batch once.
type unsureLeader struct {
	mu     sync.Mutex
	random *rand.Rand
	// applied contains the numbers of the applied batches, and ids contains their events in order.
	applied map[uint64]bool
	ids     []string
	late    sync.WaitGroup
}

var largeRequestID = regexp.MustCompile(`event [a-z]-\d\d`)

func (l *unsureLeader) apply(command []byte) error {
	c, err := raftfsm.Decode(command)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := c.Batches[0]; !l.applied[b.Number] {
		l.applied[b.Number] = true
		l.ids = append(l.ids, largeRequestID.FindAllString(string(b.Records), -1)...)
	}
	return nil
}

func (l *unsureLeader) Submit(_ context.Context, command []byte) ([]store.Outcome, error) {
	l.mu.Lock()
	chance, delay := l.random.IntN(5), time.Duration(l.random.IntN(100))*time.Millisecond
	l.mu.Unlock()
	time.Sleep(delay)
	switch chance {
	case 0:
		return nil, oncelog.ErrNotApplied
	case 1:
		l.late.Go(func() { time.Sleep(10 * delay); _ = l.apply(command) })
		return nil, oncelog.ErrOutcomeUnknown
	case 2:
		return nil, errors.Join(oncelog.ErrOutcomeUnknown, l.apply(command))
	}
	if err := l.apply(command); err != nil {
		return nil, err
	}
	return (&scriptedLeader{}).Submit(context.Background(), command)
}

// No matter what is lost or delayed, the stored events of a request are always its first part, in
// order. Some of these requests run out of time halfway.
func TestTheEventsOfARequestStayInOrder(t *testing.T) {
	t.Parallel()
	whole, parts := 0, 0
	for seed := range uint64(8) {
		leader := &unsureLeader{random: rand.New(rand.NewPCG(seed, 0)), applied: make(map[uint64]bool)}
		proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
			var asking sync.WaitGroup
			for i, name := range []string{"a", "b", "c"} {
				asking.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i+1)*300*time.Millisecond)
					defer cancel()
					_ = ask(ctx, p, largeRequest(name))
				})
			}
			asking.Wait()
			leader.late.Wait()
		})
		stored := make(map[string]int)
		for _, id := range leader.ids {
			name := id[:len("event a")]
			require.Equal(t, fmt.Sprintf("%s-%02d", name, stored[name]), id, "seed %d", seed)
			stored[name]++
		}
		for _, n := range stored {
			if n == 12 {
				whole++
			} else {
				parts++
			}
		}
	}
	require.Positive(t, whole)
	require.Positive(t, parts)
}

func TestARequestWithoutRoomIsRefusedWhole(t *testing.T) {
	t.Parallel()
	leader := &scriptedLeader{}
	size := sizeOf(Split(largeRequest("a"), time.Time{}))
	proposing(t, leader, size-1, func(t *testing.T, p *Proposer) {
		require.ErrorIs(t, ask(t.Context(), p, largeRequest("a")), oncelog.ErrQueueFull)
		require.Zero(t, p.PendingBytes())
		require.Empty(t, leader.batches())
	})
}

// Promised events have no deadline, because their publisher already has a response. Other events
// keep their deadlines.
func TestPromisedEventsWaitForALeader(t *testing.T) {
	t.Parallel()
	var leads atomic.Bool
	leader := &scriptedLeader{next: func(int, raftfsm.Batch) error {
		if leads.Load() {
			return nil
		}
		return oncelog.ErrNotApplied
	}}
	proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
		promised := Split(events(3, "{}"), time.Now().Add(time.Second))
		require.NoError(t, p.Promise(promised))
		awaited := Split(events(1, "{}"), time.Now().Add(10*time.Second))
		require.NoError(t, p.Reserve(awaited))
		_, err := p.Send(t.Context(), awaited)
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		time.Sleep(time.Minute)
		leads.Store(true)
		require.Zero(t, p.Drain(time.Second))
		for _, c := range promised {
			require.NoError(t, (<-c.answer).Err)
		}
	})
}

func TestDrainWaitsWhileEventsAreStored(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		// stored is the number of batches that are stored, one per minute.
		stored int
		lost   int64
		took   time.Duration
	}{
		{"all are stored", 1 << 10, 0, 4 * time.Minute},
		{"the majority is lost", 2, 6, 2*time.Minute + 90*time.Second},
		{"there never was one", 0, 12, 90 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			stored := 0
			leader := &scriptedLeader{next: func(int, raftfsm.Batch) error {
				if stored == test.stored {
					return oncelog.ErrNotApplied
				}
				time.Sleep(time.Minute)
				stored++
				return nil
			}}
			proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
				require.NoError(t, p.Promise(Split(largeRequest("a"), time.Now().Add(time.Second))))
				before := time.Now()
				require.Equal(t, test.lost, p.Drain(90*time.Second))
				require.InDelta(t, test.took.Seconds(), time.Since(before).Seconds(), 1)
			})
		})
	}
}

func TestAnAttemptEndsWhenAnotherLeaderShowsUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		moved := make(chan struct{})
		leader := &pausedLeader{}
		p := NewProposer(raftfsm.SessionID{Run: 1}, leader.Submit, func() <-chan struct{} { return moved }, 1<<30)
		go p.Run()
		var asking sync.WaitGroup
		asking.Go(func() { require.NoError(t, ask(t.Context(), p, events(1, "{}"))) })
		synctest.Wait()
		close(moved)
		asking.Wait()
		require.Equal(t, 2, leader.attempts)
		p.Close()
		synctest.Wait()
	})
}

// pausedLeader doesn't respond to the first attempt.
type pausedLeader struct{ attempts int }

func (l *pausedLeader) Submit(ctx context.Context, command []byte) ([]store.Outcome, error) {
	l.attempts++
	if l.attempts == 1 {
		<-ctx.Done()
		return nil, oncelog.ErrOutcomeUnknown
	}
	return (&scriptedLeader{}).Submit(ctx, command)
}

func TestProposerClosedTakesNothing(t *testing.T) {
	t.Parallel()
	proposing(t, &scriptedLeader{}, 1<<30, func(t *testing.T, p *Proposer) {
		p.Close()
		require.ErrorIs(t, ask(t.Context(), p, events(1, "{}")), oncelog.ErrNotApplied)
	})
}

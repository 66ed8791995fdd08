package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// throttledLeader stores throughput bytes per second, one batch after the other.
type throttledLeader struct {
	throughput atomic.Int64
	// turn has space for the one batch that is being stored.
	turn chan struct{}
	// While there is no leader, all attempts fail immediately, as they do on a node.
	isAway atomic.Bool
}

// throttling runs a proposer with a queue of the default size and a throttledLeader.
func throttling(t *testing.T, throughput int64, test func(t *testing.T, p *Proposer, leader *throttledLeader)) {
	t.Helper()
	leader := new(throttledLeader)
	leader.throughput.Store(throughput)
	proposing(t, leader, 64<<20, func(t *testing.T, p *Proposer) {
		leader.turn = make(chan struct{}, 1) // created here, so that synctest knows it
		test(t, p, leader)
	})
}

func (l *throttledLeader) Submit(ctx context.Context, command []byte) ([]store.Outcome, error) {
	if l.isAway.Load() {
		return nil, oncelog.ErrNotApplied
	}
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, oncelog.ErrNotApplied
	}
	time.Sleep(time.Duration(int64(len(command)) * int64(time.Second) / l.throughput.Load()))
	<-l.turn
	c, err := raftfsm.Decode(command)
	if err != nil {
		return nil, err
	}
	return make([]store.Outcome, c.Batches[0].Events), nil
}

// crowd counts the outcomes of the requests of many clients.
type crowd struct {
	stored, rejected, late, failed int
	// slowest is the longest time that a stored request took, if it was sent once the overload was known.
	slowest time.Duration
}

// send makes each client send one request after the other until duration has passed. After a
// rejection, a client waits for as long as the error requests.
func (c *crowd) send(t *testing.T, p *Proposer, clients int, duration time.Duration) {
	t.Helper()
	var mu sync.Mutex
	var sending sync.WaitGroup
	start := time.Now()
	end := start.Add(duration)
	for range clients {
		sending.Go(func() {
			for time.Now().Before(end) {
				begin := time.Now()
				err := request(p)
				mu.Lock()
				c.note(err, begin, start, end)
				mu.Unlock()
				if full := (*oncelog.QueueFullError)(nil); errors.As(err, &full) {
					time.Sleep(min(full.RetryAfter, time.Until(end)))
				}
			}
		})
	}
	sending.Wait()
}

// note counts a request that was sent at begin, in a load from start to end.
func (c *crowd) note(err error, begin, start, end time.Time) {
	switch {
	case err == nil:
		if time.Now().Before(end) {
			c.stored++
		}
		if begin.Sub(start) > requestTimeout {
			c.slowest = max(c.slowest, time.Since(begin))
		}
	case errors.Is(err, oncelog.ErrQueueFull):
		c.rejected++
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		c.late++
	default:
		c.failed++
	}
}

// request publishes one event that fills half a batch.
func request(p *Proposer) error {
	piece := *halfBatch()
	piece.deadline = time.Now().Add(requestTimeout)
	piece.answer = make(chan raftfsm.BatchResult, 1)
	_, err := send(p, []*Piece{&piece})
	return err
}

// halfBatch is encoded only once, because that would take most of the tests' time.
var halfBatch = sync.OnceValue(func() *Piece { return Split(events(1, halfPayload), time.Time{})[0] })

var halfPayload = `{"half":"` + strings.Repeat("h", raftfsm.MaxCommandBytes/2-200) + `"}`

// TestProposerRefusesWhatWouldComeTooLate sends 25 times the number of requests that keep a leader
// busy, to leaders with different speeds. No outcome is unknown, requests are quick again once the overload is known,
// and the leader stores the same amount as without the overload.
func TestProposerRefusesWhatWouldComeTooLate(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for _, throughput := range []int64{1 << 20, 2 << 20, 4 << 20} {
		t.Run(fmt.Sprint(throughput>>20, " MiB a second"), func(t *testing.T) {
			t.Parallel()
			var few, many crowd
			throttling(t, throughput, func(t *testing.T, p *Proposer, _ *throttledLeader) {
				few.send(t, p, 16, 20*time.Second)
				many.send(t, p, 400, 20*time.Second)
			})
			require.Zero(t, few.rejected+few.late+few.failed, "what keeps the leader busy is no overload")
			require.Zero(t, many.late+many.failed, "%+v", many)
			require.GreaterOrEqual(t, many.stored, few.stored*95/100, "%+v after %+v", many, few)
			require.Less(t, many.slowest, 5*time.Second)
			require.Positive(t, many.rejected)
			require.Less(t, many.rejected, 4*400, "each is told its own turn")
		})
	}
}

// TestALargeRequestEndsInTimeUnderOverload sends requests with many pieces among many small ones.
// Once a large request is accepted, it keeps its place in the queue, so no small request overtakes
// it.
func TestALargeRequestEndsInTimeUnderOverload(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var small crowd
	stored := 0
	throttling(t, 16<<20, func(t *testing.T, p *Proposer, _ *throttledLeader) {
		var sending sync.WaitGroup
		sending.Go(func() { small.send(t, p, 400, 20*time.Second) })
		sending.Go(func() {
			for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
				_, err := send(p, Split(slices.Concat(largeRequest("a"), largeRequest("b")), time.Now().Add(requestTimeout)))
				if full := (*oncelog.QueueFullError)(nil); errors.As(err, &full) {
					time.Sleep(100 * time.Millisecond) // retry sooner than requested, to get in between the small requests
					continue
				}
				require.NoError(t, err)
				stored++
			}
		})
		sending.Wait()
	})
	require.Positive(t, stored)
	require.Positive(t, small.rejected)
	require.Zero(t, small.late+small.failed, "%+v", small)
}

// TestProposerFollowsTheThroughput slows a leader down under overload, and then speeds it up again.
func TestProposerFollowsTheThroughput(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var quick, slower, slow, again crowd
	throttling(t, 8<<20, func(t *testing.T, p *Proposer, leader *throttledLeader) {
		quick.send(t, p, 400, 10*time.Second)
		leader.throughput.Store(1 << 20)
		slower.send(t, p, 400, 20*time.Second) // too much was accepted at the old throughput
		slow.send(t, p, 400, 20*time.Second)
		leader.throughput.Store(8 << 20)
		again.send(t, p, 400, 10*time.Second)
	})
	require.Zero(t, slow.late+slow.failed+again.late+again.failed)
	require.GreaterOrEqual(t, slow.stored, 2*quick.stored/8*9/10)
	require.GreaterOrEqual(t, again.stored, quick.stored*8/10, "it takes a second or two to see that it is quick again")
}

// TestALostLeaderIsNoOverload removes the leader for a while, under a load that a leader could
// handle. No request is rejected, neither during that time nor afterwards.
func TestALostLeaderIsNoOverload(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, gone := range []time.Duration{time.Second, 3 * time.Second, time.Minute} {
		t.Run(gone.String(), func(t *testing.T) {
			t.Parallel()
			var load crowd
			throttling(t, 8<<20, func(t *testing.T, p *Proposer, leader *throttledLeader) {
				var leaders sync.WaitGroup
				leaders.Go(func() {
					time.Sleep(5 * time.Second)
					leader.isAway.Store(true)
					time.Sleep(gone)
					leader.isAway.Store(false)
				})
				load.send(t, p, 32, gone+20*time.Second)
				leaders.Wait()
			})
			require.Zero(t, load.rejected, "%+v", load)
			require.Equal(t, gone > 10*time.Second, load.failed > 0, "a request outlives what is shorter than its time")
		})
	}
}

// TestIdleTimeSaysNothingOfTheThroughput sends a few small requests, far apart, followed by a load that
// keeps the leader busy.
func TestIdleTimeSaysNothingOfTheThroughput(t *testing.T) {
	t.Parallel()
	var load crowd
	throttling(t, 4<<20, func(t *testing.T, p *Proposer, _ *throttledLeader) {
		for range 100 {
			require.NoError(t, ask(t.Context(), p, events(1, "{}")))
			time.Sleep(time.Minute)
		}
		load.send(t, p, 32, 10*time.Second)
	})
	require.Zero(t, load.rejected+load.late+load.failed, "%+v", load)
}

// TestARejectionSaysWhenThereIsRoom retries a request at the time that the rejection specified. The
// request is then accepted.
func TestARejectionSaysWhenThereIsRoom(t *testing.T) {
	t.Parallel()
	throttling(t, 1<<20, func(t *testing.T, p *Proposer, _ *throttledLeader) {
		var clients sync.WaitGroup
		var rejected atomic.Int64
		for range 45 { // which take 11 s
			clients.Go(func() {
				full, isFull := errors.AsType[*oncelog.QueueFullError](request(p))
				if isFull && rejected.Add(1) == 1 {
					time.Sleep(full.RetryAfter)
					assert.NoError(t, request(p))
				}
			})
		}
		clients.Wait()
		require.Positive(t, rejected.Load())
	})
}

// simulate runs a test with the first node of a simulated cluster.
func simulate(t *testing.T, h hardware, test func(*testing.T, *scene)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := startScene(t, h, 1)
		defer s.stop()
		test(t, s)
	})
}

// burst starts clients that each send one request now.
func (s *scene) burst(count int, request shape) (clients []*client) {
	for i := range count {
		clients = append(clients, &client{shape: request, timeout: requestTimeout})
		s.start(clients[i], time.Duration(i)*time.Microsecond)
	}
	return clients
}

// startImporters starts clients that send batches of 1,000 events for a minute.
func (s *scene) startImporters(count int) (importers []*client) {
	for i := range count {
		importers = append(importers, &client{shape: thousand, timeout: requestTimeout, until: time.Now().Add(time.Minute)})
		s.start(importers[i], 0)
	}
	return importers
}

func TestImportersOnASlowStoreKeepNoWebhookOut(t *testing.T) {
	t.Parallel()
	for _, importers := range []int{3, 5, 16} {
		simulate(t, reads900, func(t *testing.T, s *scene) {
			s.startImporters(importers)
			time.Sleep(requestTimeout)
			var webhooks []*client
			for range 30 {
				time.Sleep(1500 * time.Millisecond)
				webhooks = append(webhooks, s.burst(1, webhook)...)
			}
			s.sending.Wait()
			require.Equal(t, results{stored: 30}, resultsOf(webhooks...), "next to %d importers", importers)
		})
	}
}

func TestASlowBatchDoesNotRejectTheSmallerOnesBehindIt(t *testing.T) {
	t.Parallel()
	simulate(t, reads900, func(t *testing.T, s *scene) {
		slow := s.burst(2, shape{events: 4, eventBytes: 145_000}) // 5.5 s each
		time.Sleep(time.Millisecond)
		webhooks := s.burst(12, webhook)
		s.sending.Wait()
		require.Equal(t, results{stored: 1, rejected: 1}, resultsOf(slow...))
		require.Equal(t, results{stored: 12}, resultsOf(webhooks...))
	})
}

func TestAStoppingNodeRejectsOnlyWhatStillWaits(t *testing.T) {
	t.Parallel()
	simulate(t, reads900, func(t *testing.T, s *scene) {
		batches := s.burst(4, shape{events: 4, eventBytes: 29_000}) // 1.1 s each
		time.Sleep(500 * time.Millisecond)
		for _, p := range s.nodes {
			p.RejectWaiting()
		}
		begun := time.Now()
		s.sending.Wait()
		require.Equal(t, results{stored: 1, rejected: 3}, resultsOf(batches...))
		require.Less(t, time.Since(begun), time.Second)
	})
}

func TestMaximalRequestsDoNotTakeTurns(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for _, applyRate := range []int{2_000_000, 3_100_000} { // 8.3 or 5.4 s for each request
		simulate(t, hardware{sync: time.Millisecond, applyRate: applyRate}, func(t *testing.T, s *scene) {
			for range 2 { // the second time, the node knows its speed
				clients := s.burst(2, shape{events: 64, eventBytes: 260_000}) // in eight full pieces
				time.Sleep(time.Millisecond)
				s.stall.Store(0) // decoding would make the first piece look slower than the others
				s.sending.Wait()
				require.Equal(t, results{stored: 1, rejected: 1}, resultsOf(clients...))
				time.Sleep(time.Second)
			}
		})
	}
}

// The second request begins before the first one is in the queue, and its later pieces then wait behind that one.
func TestARequestThatWasOvertakenBlocksNobody(t *testing.T) {
	t.Parallel()
	simulate(t, slowApply, func(t *testing.T, s *scene) {
		p := s.nodes[0]
		overtaken, _ := s.newRequest(bulk, time.Hour)
		require.NoError(t, p.Reserve(overtaken))
		second := s.burst(1, maximal)
		synctest.Wait()
		_, err := p.Send(t.Context(), overtaken)
		require.NoError(t, err)
		s.sending.Wait()
		require.Equal(t, results{stored: 1}, resultsOf(second...))
	})
}

func TestAnOverloadSparesWhatWasReservedAndEndsWithItsLoad(t *testing.T) {
	t.Parallel()
	simulate(t, reads900, func(t *testing.T, s *scene) {
		p := s.nodes[0]
		s.startImporters(16)
		time.Sleep(9 * time.Second)
		require.ErrorIs(t, p.CheckCapacity(0, time.Now().Add(requestTimeout)), oncelog.ErrQueueFull)
		for range 10 {
			pieces, _ := s.newRequest(thousand, requestTimeout)
			require.NoError(t, p.Reserve(pieces))
			_, err := p.Send(t.Context(), pieces)
			require.NoError(t, err)
		}
		s.awaitIdle()
		time.Sleep(4 * time.Second)
		next := s.burst(5, thousand)
		s.sending.Wait()
		require.Equal(t, results{stored: 5}, resultsOf(next...))
	})
}

// Each node only has room for one of these batches at a time, because the three take turns.
func TestAnImporterDoesNotKeepItsPlaceForever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startScene(t, reads900, 3)
		importers := s.startImporters(18)
		s.stop()
		for _, c := range importers {
			require.Less(t, resultsOf(c).stored, 12, "of about 18 batches that its node stores")
		}
	})
}

func TestAnImpatientClientProvesNoOverload(t *testing.T) {
	t.Parallel()
	simulate(t, reads900, func(t *testing.T, s *scene) {
		importers := s.startImporters(4)
		impatient := &client{shape: webhook, timeout: time.Second, until: time.Now().Add(time.Minute)}
		s.start(impatient, time.Second)
		s.sending.Wait()
		require.Positive(t, resultsOf(impatient).rejected)
		require.Zero(t, resultsOf(importers...).rejected)
	})
}

func TestWithoutALeaderPromisesAreImmediateAndOtherRequestsLearnTheReason(t *testing.T) {
	t.Parallel()
	simulate(t, reads900, func(t *testing.T, s *scene) {
		s.term.Load().sequencer.Close()
		defer s.elect()
		waiting := s.burst(20, thousand)
		s.sending.Wait()
		for _, c := range waiting[1:] { // the first one is in flight
			require.ErrorIs(t, c.sent[0].err, oncelog.ErrNotApplied)
			require.ErrorContains(t, c.sent[0].err, "shutting down")
		}
		begun := time.Now()
		promised := s.burst(50, asyncThousand)
		s.sending.Wait()
		require.Equal(t, results{stored: 50}, resultsOf(promised...))
		require.Less(t, time.Since(begun), time.Millisecond)
	})
}

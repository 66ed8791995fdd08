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

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/testenv"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// throttledLeader stores throughput bytes per second, one batch after the other.
type throttledLeader struct {
	throughput atomic.Int64
	// turn has space for the one batch that is being stored.
	turn chan struct{}
	// While there is no leader, away contains a channel, and all attempts wait until it is closed.
	// Otherwise, it is nil.
	away atomic.Pointer[chan struct{}]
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
	if away := l.away.Load(); away != nil {
		select {
		case <-*away:
		case <-ctx.Done():
			return nil, oncelog.ErrNotApplied
		}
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
	// slowest is the longest time that a stored request took.
	slowest time.Duration
}

// send makes each client send one request after the other until duration has passed. After a
// rejection, a client waits for as long as the error requests.
func (c *crowd) send(t *testing.T, p *Proposer, clients int, duration time.Duration) {
	t.Helper()
	var mu sync.Mutex
	var sending sync.WaitGroup
	end := time.Now().Add(duration)
	for range clients {
		sending.Go(func() {
			for time.Now().Before(end) {
				begin := time.Now()
				err := request(t.Context(), p, 10*time.Second)
				mu.Lock()
				c.note(err, time.Since(begin))
				mu.Unlock()
				if full := (*oncelog.QueueFullError)(nil); errors.As(err, &full) {
					time.Sleep(min(full.RetryAfter, time.Until(end)))
				}
			}
		})
	}
	sending.Wait()
}

func (c *crowd) note(err error, took time.Duration) {
	switch {
	case err == nil:
		c.stored++
		c.slowest = max(c.slowest, took)
	case errors.Is(err, oncelog.ErrQueueFull):
		c.rejected++
	case errors.Is(err, oncelog.ErrOutcomeUnknown):
		c.late++
	default:
		c.failed++
	}
}

// request publishes one event that fills half a batch.
func request(ctx context.Context, p *Proposer, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	piece := *halfBatch()
	piece.deadline, _ = ctx.Deadline()
	piece.answer = make(chan raftfsm.BatchResult, 1)
	return askPieces(ctx, p, []*Piece{&piece}, 1)
}

// halfBatch is encoded only once, because that would take most of the tests' time.
var halfBatch = sync.OnceValue(func() *Piece { return Split(events(1, halfPayload), time.Time{})[0] })

var halfPayload = `{"half":"` + strings.Repeat("h", raftfsm.MaxCommandBytes/2-200) + `"}`

// TestProposerRefusesWhatWouldComeTooLate sends 25 times the number of requests that keep a leader
// busy, to leaders with different speeds. Accepted requests finish in time, no outcome is unknown,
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
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				err := ask(ctx, p, slices.Concat(largeRequest("a"), largeRequest("b")))
				cancel()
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
					back := make(chan struct{})
					leader.away.Store(&back)
					time.Sleep(gone)
					leader.away.Store(nil)
					close(back)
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
	throttling(t, 4<<20, func(t *testing.T, p *Proposer, _ *throttledLeader) {
		new(crowd).send(t, p, 32, 10*time.Second) // measures the throughput
		var waiting sync.WaitGroup
		var full *oncelog.QueueFullError
		for full == nil {
			pieces := Split([]oncelog.Event{fullEvent()}, time.Now().Add(10*time.Second))
			if err := p.Reserve(pieces); err != nil {
				require.ErrorAs(t, err, &full)
				require.ErrorIs(t, err, oncelog.ErrQueueFull)
				break
			}
			waiting.Go(func() { _, _ = p.Send(t.Context(), pieces) })
		}
		require.ErrorIs(t, p.CheckCapacity(0, time.Now().Add(10*time.Second)), oncelog.ErrQueueFull, "as Reserve does")
		require.NoError(t, p.CheckCapacity(0, time.Now().Add(100*time.Second)), "a request with more time may wait longer")
		time.Sleep(full.RetryAfter)
		synctest.Wait()
		require.NoError(t, request(t.Context(), p, 10*time.Second))
		waiting.Wait()
	})
}

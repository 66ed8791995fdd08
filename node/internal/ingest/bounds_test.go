package ingest

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// These tests check the bounds that admission.go states, with random machines and loads on virtual time. Each load also
// checks the guarantees of the package (see scene.stop).

// forSeeds runs a test with some number of seeds. RAPID_CHECKS=1000 multiplies that number by ten.
func forSeeds(t *testing.T, seeds int, test func(*testing.T, dice)) {
	t.Helper()
	t.Parallel()
	testenv.Slow(t)
	for seed := range testenv.Cases(seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, dice{rand.New(rand.NewPCG(uint64(seed), 0))}) })
		})
	}
}

func TestWhatFitsIsStored(t *testing.T) {
	forSeeds(t, 40, func(t *testing.T, d dice) {
		s := startScene(t, d.hardware(), 1+d.IntN(3))
		timeout := oneOf(d, 5*time.Second, requestTimeout)
		// Each client has one request pending at most, and all of these take under half of the timeout together.
		clients := d.clientsWith(s.hardware, timeout/2, timeout)
		for _, c := range clients {
			c.until = time.Now().Add(oneOf(d, 0, timeout))
			s.start(c, d.duration(oneOf(d, time.Millisecond, time.Second)))
		}
		s.stop()
		all := resultsOf(clients...)
		assert.Equal(t, results{stored: all.attempts()}, all)
	})
}

func TestThePastDoesNotMatter(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, d dice) {
		h := d.hardware()
		request := oneOf(d, webhook, document, d.batch(h))
		count := min(1+int(d.between(0.3, 20)*float64(time.Second)/float64(h.timeFor(request))), 200)
		burst := func(s *scene) results {
			first := len(s.clients)
			for i := range count {
				s.start(&client{shape: request, timeout: requestTimeout}, time.Duration(i)*time.Microsecond)
			}
			s.stop()
			return resultsOf(s.clients[first:]...)
		}
		onNewNode := burst(startScene(t, h, 1))

		s := startScene(t, h, 1)
		s.slowdown.Store(int64(oneOf(d, 0, 3, 30)))
		stall := oneOf(d, 0, time.Second, 12*time.Second)
		time.AfterFunc(d.duration(time.Second), func() { s.stall.Add(int64(stall)) })
		for _, c := range d.clientsWith(h, oneOf(d, time.Second, 15*time.Second), requestTimeout) {
			c.until = time.Now().Add(3 * time.Second)
			s.start(c, 0)
		}
		s.awaitIdle()
		s.slowdown.Store(0)
		s.stall.Store(0)
		time.Sleep(11 * time.Second)
		assert.Equal(t, onNewNode, burst(s))
	})
}

func TestOneStallIsNoOverload(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, d dice) {
		const length = 15 * time.Second
		s := startScene(t, hardware{sync: oneOf(d, time.Millisecond, 15*time.Millisecond), applyRate: 8 << 20}, 1+d.IntN(3))
		var clients []*client
		for _, request := range []shape{single, check, webhook, {events: 4, eventBytes: 9000}} {
			clients = append(clients, s.probe(d, request, 200, length)...)
		}
		stall := requestTimeout/2 + d.duration(requestTimeout/4)
		time.AfterFunc(3*time.Second, func() { s.stall.Add(int64(stall)) })
		s.stop()
		assert.Equal(t, results{stored: len(clients)}, resultsOf(clients...))
	})
}

func TestAStallOfAQuietNodeIsNoOverload(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, d dice) {
		s := startScene(t, hardware{sync: time.Millisecond, applyRate: 8 << 20}, 1+d.IntN(3))
		s.stall.Add(int64(requestTimeout/2 + d.duration(requestTimeout/4)))
		webhooks := s.probe(d, webhook, 60, 2*time.Second)
		s.stop()
		assert.Equal(t, results{stored: len(webhooks)}, resultsOf(webhooks...))
	})
}

// The state machine's rate is only measured for large entries, and small promises soon end whatever it is.
func TestSmallPromisesAreAcceptedNextToSlowBulk(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, d dice) {
		s := startScene(t, hardware{sync: time.Millisecond, applyRate: 105_000}, 1)
		s.start(&client{shape: shape{events: 4, eventBytes: 29_000}, timeout: requestTimeout, until: time.Now().Add(8 * time.Second)}, 0)
		time.Sleep(4*time.Second + d.duration(time.Second))
		promises := s.probe(d, shape{events: 1, eventBytes: 2000, isAsync: true}, 200, 400*time.Millisecond)
		s.stop()
		assert.Equal(t, results{stored: len(promises)}, resultsOf(promises...))
	})
}

func TestOneQuickBatchDoesNotLetPromisesKeepSmallRequestsOut(t *testing.T) {
	forSeeds(t, 10, func(t *testing.T, d dice) {
		const length = 20 * time.Second
		// All writes except one take as long as with reads900.
		speedup := oneOf(d, 5, 10, 30)
		s := startScene(t, hardware{sync: time.Millisecond, applyRate: speedup * reads900.applyRate}, 1)
		s.slowdown.Store(int64(speedup - 1))
		for range recentSamples {
			s.publish(s.nodes[0], thousand, new(tally), time.Now())
		}
		for range 3 {
			s.start(&client{shape: asyncThousand, timeout: requestTimeout, until: time.Now().Add(length)}, d.duration(time.Second))
		}
		time.AfterFunc(d.duration(length/2), func() { s.isLucky.Store(true) })
		small := s.probe(d, single, 40, length)
		s.stop()
		// The quick write still raises the state machine's rate by up to a half, so the backlog can get close to the timeout.
		assert.Greater(t, resultsOf(small...).share(), 0.75, "%+v", resultsOf(small...))
	})
}

// Neither a tiny batch nor the state machine of a slow follower shows how fast the leader is.
func TestAQuickLeaderGetsPromisesAfterOneSignOfSlowness(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for firstNodeRate, before := range map[int]shape{0: webhook, reads900.applyRate: bulk} {
		h := hardware{sync: 8 * time.Millisecond, applyRate: 4 << 20, firstNodeRate: firstNodeRate}
		simulate(t, h, func(t *testing.T, s *scene) {
			for _, request := range []shape{bulk, bulk, before, bulk} {
				s.publish(s.nodes[0], request, new(tally), time.Now())
			}
			promises := s.burst(40, shape{events: bulk.events, eventBytes: bulk.eventBytes, isAsync: true}) // 3.2 s of work
			s.sending.Wait()
			assert.Equal(t, results{stored: len(promises)}, resultsOf(promises...), "%+v", h)
		})
	}
}

func TestAnOverloadDoesNotCollapse(t *testing.T) {
	forSeeds(t, 12, func(t *testing.T, d dice) {
		const length = time.Minute
		s := startScene(t, d.hardware(), 1+d.IntN(3))
		publishers := s.overload(d, d.batch(s.hardware), length)
		var checks []*client
		leastShare := 0.8
		// Nothing overtakes the batches on a slow link, so checks can time out there.
		if oneOf(d, false, true) && s.writeRate == 0 {
			checks = s.probe(d, check, 100, length)
			leastShare *= 2.0 / 3 // pacing takes the rest
		}
		if oneOf(d, false, true) {
			time.AfterFunc(d.duration(length/2), s.elect)
		}
		time.Sleep(length)
		stored := resultsOf(publishers...).stored
		s.stop()
		all := resultsOf(publishers...)
		t.Logf("%+v, and checks %+v", all, resultsOf(checks...))
		assert.Greater(t, float64(stored)*float64(s.timeFor(publishers[0].shape))/float64(length), leastShare, "the share of bulk")
		assert.Less(t, all.timedOut*20, all.attempts(), "under 5% time out")
		assert.Equal(t, results{stored: len(checks)}, resultsOf(checks...), "no check fails")
	})
}

func TestNobodyIsLockedOut(t *testing.T) {
	forSeeds(t, 5, func(t *testing.T, d dice) {
		s := startScene(t, d.hardware(), 1+d.IntN(3))
		batch := d.batch(s.hardware)
		// This is long enough for the shares to be more than luck.
		const probes = 300
		length := max(probes*s.timeFor(batch), 3*requestTimeout)
		publishers := s.overload(d, batch, length)
		batches, webhooks := s.probe(d, batch, probes, length), s.probe(d, webhook, probes/10, length)
		s.stop()
		steady := resultsOf(publishers...)
		t.Logf("%+v, batches %+v, webhooks %+v", steady, resultsOf(batches...), resultsOf(webhooks...))
		assert.Greater(t, resultsOf(batches...).share(), steady.share()/2, "batches")
		assert.Greater(t, resultsOf(webhooks...).share(), steady.share()/2, "webhooks")
	})
}

// dice draws the parts of a load.
type dice struct{ *rand.Rand }

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// between returns a number for which each order of magnitude is equally likely.
func (d dice) between(least, most float64) float64 { return least * math.Pow(most/least, d.Float64()) }

func (d dice) duration(most time.Duration) time.Duration { return time.Duration(d.Int64N(int64(most))) }

// hardware returns machines whose limit is the state machine or a link. Faster ones would take long to simulate.
func (d dice) hardware() hardware {
	h := hardware{sync: oneOf(d, time.Millisecond, 8*time.Millisecond), applyRate: int(d.between(60_000, 3<<20))}
	if d.IntN(4) == 0 {
		h.applyRate, h.writeRate = 32<<20, int(d.between(1<<20, 3<<20))
	}
	return h
}

var (
	webhook  = shape{events: 1, eventBytes: 12_000}
	document = shape{events: 1, eventBytes: 330_000}
)

// batch returns a request with up to 1.2 s of work, like 1,000 events that each cost a disk read.
func (d dice) batch(h hardware) shape {
	most := min(1.2*float64(time.Second)/float64(h.timeFor(shape{events: 1, eventBytes: 1000}))*1000, 1<<20)
	return shape{events: 4, eventBytes: int(d.between(most/8, most)) / 4}
}

// clientsWith returns clients of many kinds, whose requests take at most some time together.
func (d dice) clientsWith(h hardware, work, timeout time.Duration) (clients []*client) {
	twoPieces := shape{events: 8, eventBytes: 330_000}
	kinds := []shape{single, webhook, d.batch(h), d.batch(h), document, twoPieces, maximal}
	for range 100 {
		c := &client{shape: oneOf(d, kinds...), timeout: timeout}
		if h.timeFor(c.shape) < work {
			work -= h.timeFor(c.shape)
			clients = append(clients, c)
		}
	}
	return clients
}

// decodeRate is how many bytes a node decodes per second. The state machine has to wait for that time.
const decodeRate = 64 << 20

func (s shape) bytes() int { return s.events * (s.eventBytes + recordOverhead) }

func (s shape) timeToDecode() time.Duration {
	return time.Duration(s.bytes()) * time.Second / decodeRate
}

// timeFor returns how much of a cluster's time a request takes.
func (h hardware) timeFor(s shape) time.Duration {
	return s.timeToDecode() + h.timeToApply(s.bytes()) + h.timeToWrite(s.bytes())
}

// client sends one request after the other to a node, and waits for as long as a rejection says.
type client struct {
	shape   shape
	timeout time.Duration
	// until is when the client stops. It sends at least one request.
	until time.Time

	// mu guards sent.
	mu   sync.Mutex
	sent []sent
}

// results counts the outcomes of requests.
type results struct{ stored, rejected, timedOut int }

func resultsOf(clients ...*client) (r results) {
	for _, c := range clients {
		c.mu.Lock()
		for _, request := range c.sent {
			switch {
			case request.err == nil:
				r.stored++
			case errors.Is(request.err, oncelog.ErrQueueFull):
				r.rejected++
			default:
				r.timedOut++
			}
		}
		c.mu.Unlock()
	}
	return r
}

func (r results) attempts() int { return r.stored + r.rejected + r.timedOut }

func (r results) share() float64 { return float64(r.stored) / float64(r.attempts()) }

// scene is a simulated cluster and its clients, which take its first nodes in turn.
type scene struct {
	*simCluster
	usedNodes int
	clients   []*client
	sending   sync.WaitGroup
}

func startScene(t *testing.T, h hardware, usedNodes int) *scene {
	t.Logf("%d nodes with %+v", usedNodes, h)
	return &scene{simCluster: startSim(t, h), usedNodes: usedNodes}
}

// start starts a client after a delay.
func (s *scene) start(c *client, delay time.Duration) {
	p := s.nodes[len(s.clients)%s.usedNodes]
	s.clients = append(s.clients, c)
	s.sending.Go(func() {
		for pause := delay; ; {
			time.Sleep(pause)
			r := s.post(p, c)
			c.mu.Lock()
			c.sent = append(c.sent, r)
			c.mu.Unlock()
			pause = time.Millisecond
			if full, isFull := errors.AsType[*oncelog.QueueFullError](r.err); isFull {
				pause = (full.RetryAfter + time.Second - 1).Truncate(time.Second) // as in Retry-After
			}
			if time.Now().Add(pause).After(c.until) {
				return
			}
		}
	})
}

// post handles a request as the API does. Unless it's rejected by its length, it costs CPU time.
func (s *scene) post(p *Proposer, c *client) sent {
	r := sent{isSmall: c.shape.bytes() < smallBytes, isPromised: c.shape.isAsync}
	jsonBytes := int64(c.shape.bytes()) * 3 / 2
	if r.err = p.CheckCapacity(jsonBytes, time.Now().Add(c.timeout)); r.err != nil {
		return r
	}
	s.stall.Add(int64(c.shape.timeToDecode()))
	var pieces []*Piece
	pieces, r.keys = s.newRequest(c.shape, c.timeout)
	if r.isPromised {
		r.err = p.Promise(pieces)
	} else {
		r.outcomes, r.err = send(p, pieces)
	}
	assert.LessOrEqual(s.t, p.PendingBytes(), p.small.limit, "memory is bounded")
	return r
}

// overload starts up to 500 publishers. One request of each is 2 to 50 times the work that fits into half of the timeout.
func (s *scene) overload(d dice, batch shape, length time.Duration) (publishers []*client) {
	count := min(int(d.between(2, 50)*float64(requestTimeout/2)/float64(s.timeFor(batch))), 500)
	s.t.Logf("%d publishers of %+v, which takes %v", count, batch, s.timeFor(batch))
	for range count {
		c := &client{shape: batch, timeout: requestTimeout, until: time.Now().Add(length)}
		s.start(c, d.duration(time.Second))
		publishers = append(publishers, c)
	}
	return publishers
}

// probe starts clients that send a single request each, at random times.
func (s *scene) probe(d dice, request shape, count int, length time.Duration) (probes []*client) {
	for range count {
		c := &client{shape: request, timeout: requestTimeout}
		s.start(c, d.duration(length))
		probes = append(probes, c)
	}
	return probes
}

// awaitIdle waits for the clients, and for the work that they have left behind.
func (s *scene) awaitIdle() {
	s.sending.Wait()
	for s.submitted.Load() > 0 {
		time.Sleep(100 * time.Millisecond)
	}
}

// stop waits for the clients. It then checks that no rejected request is stored, that each promised one is, and their order.
func (s *scene) stop() {
	s.sending.Wait()
	s.simCluster.stop()
	for _, c := range s.clients {
		s.checkPublisher(s.t, c.sent)
	}
}

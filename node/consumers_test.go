package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// keyed returns events with ten different customers in turn.
func keyed(from, to int) (events []oncelog.Event) {
	for i := from; i < to; i++ {
		e := someEvent(fmt.Sprintf("e%05d", i))
		e.Payload = fmt.Appendf(nil, `{"customer":"c%d"}`, i%10)
		events = append(events, e)
	}
	return events
}

func TestMembersShareTheEventsOfAConsumer(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		const events = 3000
		_, err := nodes[0].service().PublishBatch(t.Context(), keyed(0, events))
		require.NoError(t, err)
		c, created, err := nodes[1].consumers.PutConsumer(t.Context(), "mailer", oncelog.ConsumerSettings{Key: "/payload/customer", Lanes: 8})
		require.NoError(t, err)
		require.True(t, created)
		require.Equal(t, uint64(events), c.Lag)
		require.Equal(t, 30*time.Second, c.Lease)

		var mu sync.Mutex
		seen, byLane := map[uint64]int{}, map[int][]uint64{}
		var members sync.WaitGroup
		for i, n := range nodes {
			members.Go(func() {
				r := wire.ClaimRequest{Member: fmt.Sprint("m", i), Limit: 50, Wait: time.Second}
				for {
					got, err := n.consumers.Claim(t.Context(), "mailer", r)
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					for _, e := range got.Events {
						seen[e.ID]++
						byLane[e.Lane] = append(byLane[e.Lane], e.ID)
					}
					mu.Unlock()
					if r.Ack = nil; got.Claim > 0 {
						r.Ack = &wire.Ack{Claim: got.Claim, Through: got.Through}
					} else {
						return
					}
				}
			})
		}
		members.Wait()
		require.Len(t, seen, events)
		for id, times := range seen {
			require.Equal(t, 1, times, "event %d", id)
		}
		for lane, ids := range byLane {
			require.True(t, slices.IsSorted(ids), "lane %d", lane)
		}
		for _, n := range nodes {
			c, err := n.consumers.Consumer(t.Context(), "mailer")
			require.NoError(t, err)
			require.Zero(t, c.Lag)
			require.Equal(t, uint64(events), c.Done)
			require.Empty(t, c.Claims)
		}

		// A caller that doesn't wait for the count gets it the next time.
		_, err = nodes[0].service().PublishBatch(t.Context(), keyed(events, events+5))
		require.NoError(t, err)
		hurry, cancel := context.WithCancel(t.Context())
		cancel()
		for _, n := range nodes {
			require.Eventually(t, func() bool { return n.consumers.Known(hurry)[0].Lag == 5 }, time.Minute, time.Millisecond)
		}
		_, frames := nodes[2].service().Watch(t.Context())
		for f := range frames {
			require.Len(t, f.Consumers, 1)
			require.Equal(t, 1, f.ConsumerCount)
			break
		}
	})
}

func TestAcksOfAClaim(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	k := n.consumers
	_, err := n.service().PublishBatch(t.Context(), keyed(0, 10))
	require.NoError(t, err)
	_, _, err = k.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Lanes: 1, MaxAttempts: 2})
	require.NoError(t, err)
	claim := func(member string) wire.Claimed {
		got, err := k.Claim(t.Context(), "c", wire.ClaimRequest{Member: member, Wait: oncelog.MaxClaimWait})
		require.NoError(t, err)
		return got
	}
	ack := func(a wire.Ack) int {
		done, err := k.Ack(t.Context(), "c", a)
		require.NoError(t, err)
		return done.Left
	}
	first := claim("a")
	require.Len(t, first.Events, 10)
	require.Equal(t, 7, ack(wire.Ack{Claim: first.Claim, Through: 3}))
	require.Equal(t, 7, ack(wire.Ack{Claim: first.Claim}), "it is still at it")
	require.Equal(t, 5, ack(wire.Ack{Claim: first.Claim, Events: []uint64{5}}), "5 settles 4, which is before it")
	_, err = k.Ack(t.Context(), "c", wire.Ack{Claim: first.Claim, Failed: []wire.Failure{{ID: 8}}})
	require.ErrorContains(t, err, "/failed/0/id must be the first event of its lane that is not done: event 6 is before it")
	_, err = k.Ack(t.Context(), "c", wire.Ack{Claim: first.Claim, Events: []uint64{11}})
	require.ErrorContains(t, err, "/events/0 must be an event of the claim, whose last one is 10")

	failed := wire.Ack{Claim: first.Claim, Through: 10, Failed: []wire.Failure{{ID: 7, Reason: "no such customer", Retry: new(time.Duration)}}}
	require.Zero(t, ack(failed), "the lane is given back")
	require.Zero(t, ack(failed), "said again, it is answered as before")
	_, err = k.Ack(t.Context(), "c", wire.Ack{Claim: first.Claim, Through: 10})
	require.ErrorIs(t, err, oncelog.ErrClaimLost)

	second := claim("b")
	require.Len(t, second.Events, 1, "what has failed is alone")
	require.Equal(t, uint64(7), second.Events[0].ID)
	require.Equal(t, 2, second.Events[0].Attempt)
	require.Zero(t, ack(wire.Ack{Claim: second.Claim, Failed: []wire.Failure{{ID: 7, Reason: "still none"}}}))
	letters, err := k.DeadLetters(t.Context(), "c", 0, 10)
	require.NoError(t, err)
	require.Len(t, letters, 1)
	require.Equal(t, "still none", letters[0].Reason)
	require.Equal(t, 2, letters[0].Attempts)
	require.Equal(t, "e00006", letters[0].EventID)
	require.NoError(t, k.RemoveDeadLetter(t.Context(), "c", 7))
	require.ErrorIs(t, k.RemoveDeadLetter(t.Context(), "c", 7), oncelog.ErrNotFound)

	third := claim("a")
	require.Len(t, third.Events, 3)
	again := claim("a")
	require.Equal(t, third.Events[0].ID, again.Events[0].ID, "its answer was lost: it gets the same events")
	_, err = k.Ack(t.Context(), "c", wire.Ack{Claim: third.Claim, Through: 10})
	require.ErrorIs(t, err, oncelog.ErrClaimLost)
	require.Zero(t, ack(wire.Ack{Claim: again.Claim, Release: true}))
	require.Len(t, claim("b").Events, 3)
	c, err := k.SeekConsumer(t.Context(), "c", oncelog.Newest)
	require.NoError(t, err)
	require.Zero(t, c.Lag)
	require.NoError(t, k.RemoveConsumer(t.Context(), "c"))
	_, err = k.Consumer(t.Context(), "c")
	require.ErrorIs(t, err, oncelog.ErrNotFound)
}

// shortLease passes several times before a disk counts as hung.
const shortLease = 2 * time.Second

// A worker renews its lease while the disks hang, and gets no response. The log's own time stands
// still, so no lease can end, and the worker keeps its claim although another worker is waiting for it.
// The node that it asks may not even know the claim yet.
func TestADiskThatHangsEndsNoLease(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]bool{"the node knows the claim": false, "its disk has hung before": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) { renewWhileDisksHang(t, before) })
		})
	}
}

func renewWhileDisksHang(t *testing.T, before bool) {
	t.Helper()
	nodes := startCluster(t)
	leader, others := leaderOf(t, nodes)
	asked := others[0]
	_, err := leader.service().PublishBatch(t.Context(), keyed(0, 10))
	require.NoError(t, err)
	_, _, err = leader.consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Lanes: 1, Lease: shortLease})
	require.NoError(t, err)
	awaitSameState(t, nodes)
	if before {
		asked.faults.shut()
	}
	first, err := leader.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "a"})
	require.NoError(t, err)
	require.Len(t, first.Events, 10)
	for _, n := range nodes {
		if n != asked || !before {
			require.Eventually(t, func() bool { return n.group.FSM.Consumers().LastClaim == first.Claim }, time.Minute, time.Millisecond)
		}
	}
	second := make(chan wire.Claimed, 1)
	go func() {
		got, _ := others[1].consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "b", Wait: oncelog.MaxClaimWait})
		second <- got
	}()
	for _, n := range nodes {
		n.faults.shut()
	}
	renewed := make(chan error, 1)
	go func() {
		done, err := asked.consumers.Ack(t.Context(), "c", wire.Ack{Claim: first.Claim, Through: 5})
		if err == nil && done.Left != 5 {
			err = fmt.Errorf("%d events are left", done.Left)
		}
		renewed <- err
	}()
	time.Sleep(3 * shortLease)
	for _, n := range nodes {
		n.faults.open()
	}
	require.NoError(t, <-renewed)
	require.Empty(t, second)

	// The first worker never reports back.
	silent := time.Now()
	got := <-second
	require.Less(t, time.Since(silent), shortLease+time.Second)
	require.Len(t, got.Events, 1, "what was in the hands of a dead member is alone")
	require.Equal(t, uint64(6), got.Events[0].ID)
	_, err = leader.consumers.Ack(t.Context(), "c", wire.Ack{Claim: first.Claim, Through: 10})
	require.ErrorIs(t, err, oncelog.ErrClaimLost)
}

// While one node's disk hangs, the log continues. That node keeps renewing the claim of a worker that
// waits for it.
func TestANodeWhoseDiskHangsKeepsAClaim(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		_, err := leader.service().PublishBatch(t.Context(), keyed(0, 10))
		require.NoError(t, err)
		_, _, err = leader.consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Lanes: 1, Lease: shortLease})
		require.NoError(t, err)
		awaitSameState(t, nodes)
		hangs := others[0].faults
		hangs.shut()
		first, err := leader.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "a"})
		require.NoError(t, err)
		go func() {
			_, _ = leader.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "b", Wait: oncelog.MaxClaimWait})
		}()
		var done wire.Acked
		var acking sync.WaitGroup
		acking.Go(func() {
			done, err = others[0].consumers.Ack(t.Context(), "c", wire.Ack{Claim: first.Claim, Through: 5})
		})
		time.Sleep(3 * shortLease)
		hangs.open()
		acking.Wait()
		require.NoError(t, err)
		require.Equal(t, 5, done.Left)
	})
}

// The log's own time continues with the next leader, even if no entry has contained it for a long
// time. Otherwise, a lease or a pause would start over with each leader.
func TestTheLogsOwnTimeOutlivesItsLeader(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, _, err := nodes[0].consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		leader, others := leaderOf(t, nodes)
		unsure := 2 * uint64(leader.config.Timing.Lease/time.Millisecond) // the next leader subtracts this part
		require.Eventually(t, func() bool { return leader.group.Tick() > leader.group.FSM.Consumers().Tick+unsure+1000 }, time.Minute, 10*time.Millisecond)
		asked := leader.group.Tick()
		require.Eventually(t, func() bool { // the nodes regularly ask each other
			return others[0].cluster.Ask(t.Context())[leader.dir.Identity().NodeID].Tick >= asked
		}, time.Minute, 10*time.Millisecond)
		handOver(t, leader.Node, others[0].c.Name)
		require.Eventually(t, func() bool { _, err := others[0].group.Leads(); return err == nil }, time.Minute, time.Millisecond)
		require.GreaterOrEqual(t, others[0].group.Tick()+unsure, asked)
	})
}

// Waiting workers write nothing to the log, and an event wakes only one worker per node.
func TestWaitingMembersWriteNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		const consumers, members = 200, 99
		var waiting sync.WaitGroup
		defer waiting.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for i := range consumers {
			_, _, err := nodes[i%3].consumers.PutConsumer(t.Context(), fmt.Sprint("idle", i), oncelog.ConsumerSettings{Topics: []string{fmt.Sprint("topic", i)}})
			require.NoError(t, err)
		}
		_, _, err := nodes[0].consumers.PutConsumer(t.Context(), "team", oncelog.ConsumerSettings{Topics: []string{"order"}})
		require.NoError(t, err)
		for i := range consumers { // start them only now, because the first wait must not end before the last one has begun
			waiting.Go(func() {
				_, _ = nodes[i%3].consumers.Claim(ctx, fmt.Sprint("idle", i), wire.ClaimRequest{Member: "m", Wait: oncelog.MaxClaimWait})
			})
		}
		got := make(chan wire.Claimed, members)
		for i := range members {
			waiting.Go(func() {
				c, _ := nodes[i%3].consumers.Claim(ctx, "team", wire.ClaimRequest{Member: fmt.Sprint(i), Wait: oncelog.MaxClaimWait})
				got <- c
			})
		}
		applied := func() uint64 { return nodes[0].group.Store.Applied().Index }
		for _, n := range nodes {
			require.Eventually(t, func() bool {
				all := n.consumers.Waiting()
				return all["team"] == members/3 && len(all) >= consumers/3
			}, time.Minute, 10*time.Millisecond)
		}
		before := applied()
		time.Sleep(2 * time.Second) // nothing may happen during this time
		require.Equal(t, before, applied())
		_, err = nodes[0].Publish(t.Context(), someEvent("one"))
		require.NoError(t, err)
		require.Len(t, (<-got).Events, 1)
		time.Sleep(time.Second)
		require.LessOrEqual(t, applied(), before+1+3, "the event, and an attempt of each node")
		require.Empty(t, got, "one member has the event")
	})
}

// A worker that is busy with its own lanes also gets to all other lanes, while another worker holds
// a single lane.
func TestNoLaneIsLeftBehind(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	_, err := n.service().PublishBatch(t.Context(), keyed(0, 20_000))
	require.NoError(t, err)
	_, _, err = n.consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Lanes: 8})
	require.NoError(t, err)
	slow, err := n.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "slow", Limit: 1})
	require.NoError(t, err)
	r := wire.ClaimRequest{Member: "quick"}
	begun := map[int]bool{slow.Events[0].Lane: true}
	for range 50 {
		got, err := n.consumers.Claim(t.Context(), "c", r)
		require.NoError(t, err)
		for _, e := range got.Events {
			begun[e.Lane] = true
		}
		r.Ack = &wire.Ack{Claim: got.Claim, Through: got.Through}
	}
	require.Len(t, begun, 8)
}

// BenchmarkConsume has 12 workers process a log in batches of 100 events.
func BenchmarkConsume(b *testing.B) {
	nodes := benchCluster(b)
	var next atomic.Int64
	for range max(1, b.N/1000) {
		_, err := nodes[0].service().PublishBatch(b.Context(), benchEvents(1000, &next))
		require.NoError(b, err)
	}
	_, _, err := nodes[0].consumers.PutConsumer(b.Context(), "team", oncelog.ConsumerSettings{})
	require.NoError(b, err)
	b.ResetTimer()
	before := cpuTime()
	var members sync.WaitGroup
	var claims, done atomic.Int64
	for i := range 12 {
		members.Go(func() {
			r := wire.ClaimRequest{Member: fmt.Sprint(i), Wait: time.Second}
			for done.Load() < next.Load() {
				got, err := nodes[i%3].consumers.Claim(b.Context(), "team", r)
				if err != nil {
					b.Error(err)
					return
				}
				if r.Ack = nil; got.Claim > 0 {
					claims.Add(1)
					done.Add(int64(len(got.Events)))
					r.Ack = &wire.Ack{Claim: got.Claim, Through: got.Through}
				}
			}
		})
	}
	members.Wait()
	b.ReportMetric(float64((cpuTime()-before).Microseconds())/float64(b.N), "cpu-µs/event")
	b.ReportMetric(float64(b.N)/float64(claims.Load()), "events/claim")
	b.ReportMetric(float64(nodes[0].group.Store.Applied().Index), "entries")
}

// A new consumer starts with the events that retention has kept, and is notified of later removals.
func TestAConsumerBeginsWithWhatIsKept(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	for i, topic := range []string{"a", "a", "a", "b", "b", "b", "b", "b", "a", "a"} {
		e := someEvent(fmt.Sprint(i))
		e.Topic = topic
		_, err := n.Publish(t.Context(), e)
		require.NoError(t, err)
	}
	removeEvents(t, n, oncelog.RetentionRule{Topic: "b", MaxEvents: 2})
	_, _, err := n.consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	claim := func() (ids []uint64, err error) {
		got, err := n.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
		for _, e := range got.Events {
			ids = append(ids, e.ID)
		}
		return ids, err
	}
	ids, err := claim()
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 2, 3, 7, 8, 9, 10}, ids)

	removeEvents(t, n, oncelog.RetentionRule{Topic: "a", MaxEvents: 1})
	_, err = claim()
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
	_, err = n.consumers.SeekConsumer(t.Context(), "c", 0)
	require.NoError(t, err)
	ids, err = claim()
	require.NoError(t, err)
	require.Equal(t, []uint64{7, 8, 10}, ids)
}

// A consumer's lanes advance even if there are no events for them. Otherwise, each claim would
// reread all events that other sources have published since then, and would fail once retention had
// removed them.
func TestLanesWithoutEventsGoOn(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	_, _, err := n.consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Source: "rare"})
	require.NoError(t, err)
	for i := range 2 { // retention removes whole batches
		_, err = n.service().PublishBatch(t.Context(), keyed(i*200, i*200+200))
		require.NoError(t, err)
	}
	claim := func() wire.Claimed {
		got, err := n.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
		require.NoError(t, err)
		return got
	}
	require.Empty(t, claim().Events)
	removeEvents(t, n, oncelog.RetentionRule{Topic: "order", MaxEvents: 1})
	require.Empty(t, claim().Events)
	e := someEvent("e")
	e.Source = "rare"
	_, err = n.Publish(t.Context(), e)
	require.NoError(t, err)
	require.Len(t, claim().Events, 1)
}

// A new version of a service adds a topic to the consumer while workers are active. These workers
// can't know about the new events between their own.
func TestAFailureAfterTheConsumerHasMoreTopics(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	for i, topic := range []string{"a", "b", "a"} {
		e := someEvent(fmt.Sprint(i))
		e.Topic = topic
		_, err := n.Publish(t.Context(), e)
		require.NoError(t, err)
	}
	settings := oncelog.ConsumerSettings{Topics: []string{"a"}, Lanes: 1}
	_, _, err := n.consumers.PutConsumer(t.Context(), "c", settings)
	require.NoError(t, err)
	claim := func() (number uint64, ids []uint64) {
		got, err := n.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
		require.NoError(t, err)
		for _, e := range got.Events {
			ids = append(ids, e.ID)
		}
		return got.Claim, ids
	}
	number, ids := claim()
	require.Equal(t, []uint64{1, 3}, ids)
	settings.Topics = []string{"a", "b"}
	_, _, err = n.consumers.PutConsumer(t.Context(), "c", settings)
	require.NoError(t, err)
	_, err = n.consumers.Ack(t.Context(), "c", wire.Ack{Claim: number, Events: []uint64{1}, Failed: []wire.Failure{{ID: 3}}})
	require.NoError(t, err)
	_, ids = claim()
	require.Equal(t, []uint64{2, 3}, ids)
}

func TestTheErrorAboutLanesNamesThePositionToContinueAt(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := embed(t, testNode(t, "alone"))
		publishNew(t, n, "a", "b", "c", "d")
		_, err := log.Consumer(t.Context(), "mail", oncelog.ConsumerSettings{After: 3})
		require.NoError(t, err)
		_, err = log.Consumer(t.Context(), "mail", oncelog.ConsumerSettings{Lanes: 3})
		require.ErrorIs(t, err, oncelog.ErrFixed)
		require.Regexp(t, `another name.*"after".*position, which is 3$`, err.Error())
	})
}

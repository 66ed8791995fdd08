package raftfsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// team is a consumer whose workers process a growing log. They die, hang beyond their lease and
// resume, fail, stop in an orderly way, and lose responses. Someone erases events. The workers'
// effects are recorded as in a database with one row per event.
type team struct {
	t     *rapid.T
	r     *rand.Rand
	apply func(Operation) (uint64, error)
	state func() consumer.State

	// endless means that the team retries events without a limit, and ordered that it processes
	// events with the same key in order.
	endless, ordered bool

	log  []teamEvent
	size int
	tick uint64
	// deaths counts how often an event has failed or killed its worker, and effect how often it
	// took effect. last contains the last event of each key.
	deaths map[uint64]int
	effect map[uint64]int
	last   map[int]uint64
	// erased contains the erased events, and erasures counts the requests.
	erased   map[uint64]bool
	erasures int
}

type teamEvent struct {
	id        uint64
	lane, key int
	// A deadly event kills its worker each time, and a bad one fails.
	deadly, bad bool
}

// recovers reports whether an event succeeds now, after it has failed or killed its worker often
// enough. If the team retries without a limit, every event succeeds eventually.
func (w *team) recovers(e *teamEvent) bool {
	return w.endless && w.deaths[e.id] >= 3+int(e.id)%5
}

// worker is a member of a team.
type worker struct {
	name   string
	claim  uint64
	alone  bool
	events []teamEvent
	at     int
	hung   uint64
	// plan is waiting to be applied while other workers continue.
	plan    *consumer.Take
	planned []teamEvent
}

const (
	teamLanes = 4
	teamName  = "team"
	teamLease = 1000 // ticks, the shortest possible lease
)

func (w *team) consumer() *consumer.Consumer {
	state := w.state()
	return state.Find(teamName)
}

func (w *team) publish(n int) {
	for range n {
		key := w.r.IntN(12)
		e := teamEvent{id: uint64(len(w.log) + 1), key: key, lane: key % teamLanes}
		switch w.r.IntN(60) {
		case 0:
			e.deadly = true
		case 1:
			e.bad = true
		}
		w.log = append(w.log, e)
	}
}

// erase erases an event. It prefers events that cause trouble or that a worker has.
func (w *team) erase(m *worker) {
	before := w.consumer()
	ids := append([]uint64{1 + w.r.Uint64N(uint64(len(w.log)))}, before.Dead...)
	for _, f := range before.Failing {
		ids = append(ids, f.ID)
	}
	for _, e := range slices.Concat(m.events[:min(1, len(m.events))], m.planned[:min(1, len(m.planned))]) {
		ids = append(ids, e.id)
	}
	id := ids[w.r.IntN(len(ids))]
	w.erased[id] = true
	w.erasures++
	_, err := w.apply(NewErasure(ErasurePlan{Events: []store.ErasedEvent{{ID: id}}}))
	require.NoError(w.t, err)
	if f := before.FindFailing(id); f != nil && !f.Aside {
		lane := w.consumer().Lanes[f.Lane]
		require.Zero(w.t, lane.Fails+lane.Wait, "the lane of an erased event doesn't continue")
	}
}

// step lets a worker take one step.
func (w *team) step(m *worker) {
	switch {
	case w.tick < m.hung:
	case m.claim != 0 && m.at == len(m.events):
		w.ack(m, nil)
		m.claim = 0
	case m.claim != 0:
		w.work(m)
	case m.plan == nil:
		w.makePlan(m)
	default:
		w.take(m)
	}
}

func (w *team) makePlan(m *worker) {
	if w.r.IntN(4) == 0 && w.redeliver(m) {
		return
	}
	kept := w.r.IntN(teamLanes + 1)
	p := consumer.NewPlan(w.consumer(), m.name, w.tick, 1+w.r.IntN(teamLanes), func(lane int) bool { return lane < kept })
	after, free := p.From()
	if !free {
		return
	}
	m.planned = nil
	limit := 1 + w.r.IntN(20)
	for _, e := range w.log[after:] {
		if !w.erased[e.id] && p.Add(e.id, e.lane) {
			m.planned = append(m.planned, e)
		}
		if p.Ended() || len(m.planned) == limit {
			break
		}
	}
	if len(m.planned) < limit {
		p.End(uint64(len(w.log)))
	}
	if take, worth := p.Take(); worth {
		m.plan = &take
	}
}

// redeliver plans a claim of events that were set aside, and reports whether there are any.
func (w *team) redeliver(m *worker) bool {
	c := w.consumer()
	t := consumer.Take{Name: teamName, Member: m.name, Selection: consumer.SelectionOf(&c.Settings)}
	m.planned = nil
	limit := 1 + w.r.IntN(3)
	for _, f := range c.Failing {
		if !f.Aside || w.tick < f.Wait || c.IsRedelivering(f.ID, false, w.tick) || len(t.Redeliveries) == limit || f.Suspect && len(t.Redeliveries) > 0 {
			continue
		}
		e := w.log[f.ID-1]
		e.lane = oncelog.MaxLanes + int(e.id) // each of these events has its own lane
		m.planned, t.Redeliveries, t.Through = append(m.planned, e), append(t.Redeliveries, consumer.Redelivery{ID: f.ID}), f.ID
		if f.Suspect {
			break
		}
	}
	if len(t.Redeliveries) == 0 {
		return false
	}
	m.plan = &t
	return true
}

func (w *team) take(m *worker) {
	before := w.consumer()
	number, err := w.apply(NewTakeLanes(*m.plan))
	require.NoError(w.t, err)
	m.plan = nil
	c := w.consumer()
	claim := c.Claim(number)
	require.False(w.t, slices.ContainsFunc(c.Claims, func(k consumer.Claim) bool { return k.Member == m.name && k.Number != number }), "a member has two claims")
	if number == 0 || w.r.IntN(30) == 0 && !claim.Alone {
		return // nothing was granted, or the response was lost
	}
	if slices.ContainsFunc(m.planned, func(e teamEvent) bool { return w.erased[e.id] }) {
		m.plan = &consumer.Take{Name: teamName, Member: m.name, Selection: claim.Selection} // the node ends the claim
		m.planned = nil
		w.take(m)
		return
	}
	m.claim, m.alone, m.at, m.events = number, claim.Alone, 0, nil
	for i, lane := range c.Lanes {
		if lane.Claim != number {
			continue
		}
		holder := before.Claim(before.Lanes[i].Claim)
		require.False(w.t, holder != nil && holder.Member != m.name && w.tick < holder.Until, "a lane was taken from a living claim")
		require.GreaterOrEqual(w.t, w.tick, before.Lanes[i].Wait, "a lane was handed out in its pause")
	}
	for _, e := range m.planned {
		if e.lane >= oncelog.MaxLanes {
			if slices.ContainsFunc(claim.Redeliveries, func(p consumer.Redelivery) bool { return p.ID == e.id }) {
				require.False(w.t, before.IsRedelivering(e.id, false, w.tick) && before.Claim(m.claim) == nil, "an event was taken from a living claim")
				m.events = append(m.events, e)
			}
			continue
		}
		if lane := c.Lanes[e.lane]; lane.Claim == number {
			require.Greater(w.t, e.id, lane.Done, "a settled event was handed out")
			require.True(w.t, claim.Alone || e.id > lane.Suspect, "a suspect event was handed out with others")
			m.events = append(m.events, e)
		}
	}
	m.alone = len(m.events) == 1
	require.True(w.t, !claim.Alone || m.alone)
}

// ack acknowledges the events before m.at, and reports that failed has failed, unless it's nil. It
// returns whether the worker still has its claim.
func (w *team) ack(m *worker, failed *teamEvent, release ...bool) bool {
	c := w.consumer()
	a := consumer.Ack{Name: teamName, Claim: m.claim, Sum: w.r.Uint64(), Release: len(release) > 0, All: failed == nil && m.at == len(m.events)}
	steps := make(map[int]consumer.Step)
	for _, e := range m.events[:m.at] {
		steps[e.lane] = consumer.Step{Done: e.id}
	}
	if failed != nil {
		steps[failed.lane] = consumer.Step{Done: steps[failed.lane].Done, Failed: failed.id, Reason: "bad"}
	}
	for _, lane := range slices.Sorted(maps.Keys(steps)) {
		if s := steps[lane]; lane >= oncelog.MaxLanes {
			if !a.All {
				a.Steps = append(a.Steps, s)
			}
		} else if c.Lanes[lane].Claim == m.claim && !a.All {
			s.Lane, s.Seen = uint8(lane), c.Lanes[lane].Done
			a.Steps = append(a.Steps, s)
		}
	}
	ended, err := w.apply(NewAckClaim(a))
	require.Equal(w.t, c.Claim(m.claim) == nil, err != nil, "an ack counts while the claim is there")
	if w.r.IntN(10) == 0 && (err != nil || ended == 1) { // the response was lost, so the worker repeats the ack
		w.tick += uint64(w.r.IntN(30))
		again, same := w.apply(NewAckClaim(a))
		require.Equal(w.t, err, same)
		require.Equal(w.t, ended, again)
	}
	if err != nil {
		require.ErrorIs(w.t, err, consumer.ErrLost)
	}
	return err == nil && ended == 0
}

// work processes one event, or has an accident.
func (w *team) work(m *worker) {
	e := m.events[m.at]
	accident := w.r.IntN(60)
	if w.recovers(&e) {
		e.deadly, e.bad = false, false
	}
	switch {
	case e.deadly || accident == 0 && !m.alone:
		if e.deadly {
			w.deaths[e.id]++
			if c := w.consumer(); !w.endless {
				rounds := 1
				if !c.Tracks { // each erasure may start the attempts again
					rounds += w.erasures
				}
				require.LessOrEqual(w.t, w.deaths[e.id], 1+rounds*c.Settings.MaxAttempts, "once with others, and then alone")
			}
		}
		m.claim, m.name = 0, m.name+"'" // another process replaces it
		return
	case accident == 1 && !m.alone:
		m.hung = w.tick + uint64(w.r.IntN(3*teamLease))
		return
	case accident == 2:
		if !w.ack(m, nil) {
			m.claim = 0
		}
		return
	case accident == 3:
		w.ack(m, nil, true)
		m.claim = 0
		return
	case e.bad:
		w.deaths[e.id]++
		if !w.ack(m, &e) {
			m.claim = 0
			return
		}
		done := m.at
		isGone := func(o teamEvent) bool { return o.lane == e.lane }
		m.at -= len(slices.DeleteFunc(slices.Clone(m.events[:done]), func(o teamEvent) bool { return !isGone(o) }))
		m.events = slices.DeleteFunc(slices.Clone(m.events), isGone)
		return
	}
	m.at++
	if w.erased[e.id] {
		return // a worker that had the event may take any time
	}
	if w.effect[e.id] > 0 {
		return // the row exists: INSERT … ON CONFLICT DO NOTHING adds none
	}
	w.effect[e.id]++
	if !w.endless || w.ordered {
		require.Greater(w.t, e.id, w.last[e.key], "the events of a key took effect out of order")
		w.last[e.key] = e.id
	}
}

// settled checks all settled events, and reports whether every event is settled.
func (w *team) settled() bool {
	c, all := w.consumer(), true
	require.True(w.t, !w.endless || len(c.Dead) == 0, "an event was given up without a limit: %v", c.Dead)
	require.True(w.t, w.endless && !w.ordered || c.Aside() == 0, "an event has left its lane")
	for _, e := range w.log {
		_, dead := slices.BinarySearch(c.Dead, e.id)
		require.True(w.t, !dead || e.deadly || e.bad, "event %d was given up for the fault of another", e.id)
		if f := c.FindFailing(e.id); w.erased[e.id] {
			require.False(w.t, dead || f != nil, "the erased event %d is remembered as a failure", e.id)
		} else if e.id > c.Lanes[e.lane].Done || f != nil {
			all = false
		} else if !dead {
			require.Equal(w.t, 1, w.effect[e.id], "effects of event %d", e.id)
		}
	}
	return all && len(w.log) == w.size
}

// run processes a log of size events.
func (w *team) run(size int) {
	w.size = size
	w.deaths, w.effect, w.last = map[uint64]int{}, map[uint64]int{}, map[int]uint64{}
	w.erased = map[uint64]bool{}
	put := consumer.Put{Name: teamName, Settings: oncelog.ConsumerSettings{Lanes: teamLanes, Lease: 1e9}}
	if w.endless, w.ordered = w.r.IntN(2) == 0, w.r.IntN(2) == 0; w.endless {
		put.Tracks = true
	} else {
		put.Tracks, put.Settings.MaxAttempts = w.r.IntN(2) == 0, 1+w.r.IntN(3)
	}
	if w.ordered {
		put.Settings.Key = "/payload/key"
	}
	_, err := w.apply(NewPutConsumer(put))
	require.NoError(w.t, err)
	members := []*worker{{name: "a"}, {name: "b"}, {name: "c"}}
	for n := 0; ; n++ {
		if w.r.IntN(3) == 0 {
			w.publish(min(w.size-len(w.log), w.r.IntN(10)))
		}
		w.tick += uint64(w.r.IntN(20))
		if w.endless && w.r.IntN(50) == 0 {
			w.tick += 5000 // otherwise the pauses would take too many steps
		}
		if len(w.log) > 0 && w.erasures < size/10 && w.r.IntN(40) == 0 {
			w.erase(members[w.r.IntN(len(members))])
		}
		w.step(members[w.r.IntN(len(members))])
		if n%200 == 0 && w.settled() {
			return
		}
		require.Less(w.t, n, 1_000_000, "it does not end: %+v", w.consumer())
	}
}

// TestModelOfATeam runs teams with only the consumers' state, which is fast.
func TestModelOfATeam(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var state consumer.State
		w := &team{t: t, r: rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1)), state: func() consumer.State { return state }}
		w.apply = func(o Operation) (uint64, error) {
			change := state.Advance(max(w.tick, state.Tick)).Change(0)
			change.IsErased = func(id uint64) bool { return w.erased[id] }
			if o.Code == EraseEvents {
				erasure, err := decodeErasure(o.Argument)
				change.Erase([]uint64{erasure.Events[0].ID})
				state = change.State
				return 0, err
			}
			apply, err := o.decode()
			require.NoError(t, err)
			result, err := apply(change)
			if err == nil {
				state = change.State
			}
			return result, err
		}
		w.run(300)
	})
}

// TestReplicasAgreeWithTheModelOfATeam runs teams with two state machines. One of them restarts,
// crashes, replays entries and moves to another node as a snapshot. Both must have the same digest.
func TestReplicasAgreeWithTheModelOfATeam(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		r := rand.New(rand.NewPCG(seed, 2))
		one, two, h := newReplica(t), newReplica(t), &history{}
		defer func() { one.close(); two.close() }()
		logs := []*raft.Log{h.members(nodeA)}
		one.apply(logs...)
		two.apply(logs...)
		number, hashes := uint64(0), knownHashes{}
		w := &team{t: t, r: rand.New(rand.NewPCG(seed, 1)), state: func() consumer.State { return one.fsm.Consumers() }}
		w.apply = func(o Operation) (uint64, error) {
			number++
			data := EncodeOperations(operationsOf(nodeA, 1, number, number, o))
			StampTick(data, w.tick)
			Stamp(data, int64(h.index))
			var result BatchResult
			for range 1 + r.IntN(2) { // a node may send the entry twice
				logs = append(logs, h.command(data))
				last := one.apply(logs[len(logs)-1])
				hashes.compare(one)
				require.True(t, len(logs) < 2 || result.Err == nil && result.Outcomes == nil || fmt.Sprint(result) == fmt.Sprint(last))
				result = last
			}
			if len(result.Outcomes) == 0 {
				return 0, result.Err
			}
			return result.Outcomes[0].ID, nil
		}
		w.run(40)
		for at := int(two.store.Applied().Index); at < len(logs); at = int(two.store.Applied().Index) {
			two.apply(logs[at:min(len(logs), at+1+r.IntN(50))]...)
			switch r.IntN(8) {
			case 0:
				two.close()
				two.open()
			case 1:
				two.crash(r.Uint64())
			case 2:
				two = two.move()
			}
			hashes.compare(two)
		}
		_, digest := one.fsm.State()
		_, same := two.fsm.State()
		require.Equal(t, digest, same)
		require.Equal(t, one.fsm.Consumers().AppendTo(nil), two.fsm.Consumers().AppendTo(nil))
		for _, id := range one.fsm.Consumers().Find(teamName).Dead {
			letter, found, err := two.fsm.DeadLetter(teamName, id)
			require.NoError(t, err)
			require.True(t, found)
			require.NotEmpty(t, letter.Reason)
		}
	})
}

package raftfsm

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// shelver changes the shelf of the consumer c at random, and keeps a model of it: each event's date.
type shelver struct {
	*wallet
	random *rand.Rand
	dates  map[uint64]uint64
	failed map[uint64]bool
}

func (s *shelver) must(o Operation) { require.NoError(s.t, s.try(o)) }

func (s *shelver) consumer() *consumer.Consumer { return s.fsm.Consumers().Find("c") }

func (s *shelver) create() {
	s.must(NewPutConsumer(consumer.Put{Name: "c", Settings: oncelog.ConsumerSettings{Lanes: 2}, Tracks: true}))
	s.dates, s.failed = make(map[uint64]uint64), make(map[uint64]bool)
}

// postpone moves the consumer back, so the event may already be on the shelf.
func (s *shelver) postpone() {
	s.seek()
	s.shelve()
}

func (s *shelver) seek() {
	s.must(NewSeekConsumer(consumer.Seek{Name: "c"}))
	maps.DeleteFunc(s.dates, func(id, _ uint64) bool { return s.failed[id] })
}

// shelve follows a seek. The event fails in half of the cases.
func (s *shelver) shelve() {
	p := consumer.Postponed{Place: consumer.Place{Until: 1 + s.random.Uint64N(50), ID: 1 + s.random.Uint64N(20)}}
	selection := consumer.SelectionOf(&s.consumer().Settings)
	s.must(NewTakeLanes(consumer.Take{Name: "c", Member: "m", Selection: selection, Through: p.ID, Lanes: []consumer.SeenLane{{}}}))
	ack := consumer.Ack{Name: "c", Claim: s.fsm.Consumers().LastClaim, Steps: []consumer.Step{{Failed: p.ID, Reason: "down", Until: p.Until}}}
	if s.random.IntN(2) == 0 {
		ack.Steps, ack.Postponed = []consumer.Step{{Done: p.ID}}, []consumer.Postponement{{Postponed: p}}
	}
	s.must(NewAckClaim(ack))
	s.dates[p.ID], s.failed[p.ID] = p.Until, ack.Postponed == nil
}

// wake plans like a node, and lets another event arrive before the plan does.
func (s *shelver) wake() {
	s.seek()
	c := s.consumer()
	w := consumer.Wake{Name: "c", Version: c.Shelf.Version, AreFirst: true, Events: s.read(c.Shelf.Floor)}
	w.Events = w.Events[:min(len(w.Events), 3)]
	if len(w.Events) == 0 {
		return
	}
	s.shelve()
	s.must(NewWakeEvents(w))
	require.ErrorIs(s.t, s.try(NewWakeEvents(w)), consumer.ErrChanged, "no event is woken twice")
	for _, p := range w.Events {
		delete(s.dates, p.ID)
	}
}

func (s *shelver) drop() {
	id := 1 + s.random.Uint64N(20)
	s.must(NewDeleteConsumer(consumer.Delete{Name: "c", Letter: id}))
	delete(s.dates, id)
}

func (s *shelver) clear() {
	s.must(NewClearReasons(consumer.Clear{Name: "c", Failures: []consumer.Failure{{ID: 1 + s.random.Uint64N(20)}}}))
}

func (s *shelver) replace() {
	s.must(NewDeleteConsumer(consumer.Delete{Name: "c"}))
	s.create()
}

func (s *shelver) read(from consumer.Place) (all []consumer.Postponed) {
	require.NoError(s.t, s.store.VisitShelf("c", from, func(p consumer.Postponed) bool {
		all = append(all, p)
		return true
	}))
	return all
}

func TestShelvesAgreeWithTheModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Cases(20)) {
		s := &shelver{wallet: &wallet{replica: newReplica(t)}, random: rand.New(rand.NewPCG(seed, 0))}
		s.add(s.h.members(nodeA))
		s.create()
		steps := []func(){s.postpone, s.postpone, s.postpone, s.postpone, s.postpone, s.wake, s.drop, s.drop, s.clear, s.clear}
		for i := range 80 {
			steps[s.random.IntN(len(steps))]()
			if i == 30 {
				s.replace()
			}
			dates := make(map[uint64]uint64)
			for _, p := range s.read(s.consumer().Shelf.Floor) {
				dates[p.ID] = p.Until
			}
			require.True(t, maps.Equal(s.dates, dates), "seed %d, step %d: %v instead of %v", seed, i, dates, s.dates)
		}
		count, _, err := s.store.CountShelved("c")
		require.NoError(t, err)
		require.EqualValues(t, len(s.dates), count)

		// Another node has other transactions, and restarts between them.
		other := newReplica(t)
		for logs := range slices.Chunk(s.logs, 1+s.random.IntN(len(s.logs))) {
			other.fsm.ApplyBatch(logs)
			other.close()
			other.open()
		}
		_, want := s.fsm.State()
		_, got := other.fsm.State()
		require.Equal(t, want, got, "seed %d", seed)
		s.close()
		other.close()
	}
}

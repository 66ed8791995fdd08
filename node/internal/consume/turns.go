package consume

import (
	"context"
	"slices"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// turns chooses the individual events of one claim for a consumer that keeps an order. Each of them holds its real lane, so
// that two events of one key never run at the same time. A worker runs individual events in parallel, so a claim only gets
// one for each lane.
type turns struct {
	sorter sorter
	known  *knownLanes
	isFree []bool
	// taken has the lane of each chosen event.
	taken []uint8
}

// knownLanes remembers the lanes of a consumer's individual events. Otherwise, each claim would read all events that wait
// for a busy lane.
type knownLanes struct {
	selection uint64
	mu        sync.Mutex
	byID      map[uint64]uint8
}

// maxKnownLanes is above the number of individual events that a consumer can have at one time.
const maxKnownLanes = 1 << 15

// turnsOf returns nil for a consumer that promises no order.
func (k *Keeper) turnsOf(c *consumer.Consumer, member string) *turns {
	if !c.KeepsOrder() {
		return nil
	}
	t, now := &turns{sorter: newSorter(&c.Settings)}, k.now()
	for _, lane := range c.Lanes {
		holder := c.Claim(lane.Claim)
		t.isFree = append(t.isFree, holder == nil || holder.Member == member || now >= holder.Until)
	}
	selection := consumer.SelectionOf(&c.Settings)
	k.mu.Lock()
	defer k.mu.Unlock()
	if known := k.knownLanes[c.Name]; known == nil || known.selection != selection {
		k.knownLanes[c.Name] = &knownLanes{selection: selection, byID: make(map[uint64]uint8)}
	}
	t.known = k.knownLanes[c.Name]
	return t
}

// narrow removes the events that are known not to be the first one of a free lane.
func (t *turns) narrow(ids []uint64) []uint64 {
	isFree := slices.Clone(t.isFree)
	t.known.mu.Lock()
	defer t.known.mu.Unlock()
	return slices.DeleteFunc(ids, func(id uint64) bool {
		lane, isKnown := t.known.byID[id]
		if !isKnown {
			return false
		}
		isFirst := isFree[lane]
		isFree[lane] = false
		return !isFirst
	})
}

// take reports whether an event's lane is free, and then takes it.
func (t *turns) take(r *oncelog.Record) bool {
	lane := uint8(t.sorter.lane(r))
	t.known.add(r.ID, lane)
	if !t.isFree[lane] {
		return false
	}
	t.isFree[lane] = false
	t.taken = append(t.taken, lane)
	return true
}

func (k *knownLanes) add(id uint64, lane uint8) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.byID) == maxKnownLanes {
		clear(k.byID)
	}
	k.byID[id] = lane
}

// realLane returns the lane of an event, unless the event is gone.
func (k *Keeper) realLane(ctx context.Context, c *consumer.Consumer, id uint64) (lane uint8, found bool, _ error) {
	r, found, err := k.event(ctx, new(oncelog.ConsumerSettings), id)
	if !found {
		return 0, false, err
	}
	sorter := newSorter(&c.Settings)
	return uint8(sorter.lane(&r)), true, nil
}

// nameHeldLanes adds their lanes to the steps of individual events, which frees those lanes before the claim ends.
func (k *Keeper) nameHeldLanes(ctx context.Context, c *consumer.Consumer, steps []consumer.Step) error {
	for i, s := range steps {
		lane, found, err := k.realLane(ctx, c, max(s.Done, s.Failed))
		if err != nil {
			return err
		}
		if found {
			steps[i].Lane, steps[i].Seen = lane, consumer.HeldLane
		}
	}
	return nil
}

// reserve asks for a dead letter's lane although it's busy, and reports whether it has. The state machine then keeps other
// workers from taking that lane again, which they could otherwise do forever.
func (k *Keeper) reserve(ctx context.Context, c *consumer.Consumer, t *turns, r *oncelog.Record) bool {
	lane := uint8(t.sorter.lane(r))
	if c.Lanes[lane].Wait > k.now() || k.CheckKind(ctx, raftfsm.KindPostponed) != nil {
		return false
	}
	t.taken = append(t.taken, lane)
	return true
}

package consumer

import (
	"cmp"
	"math"
	"time"
)

// A postponed event has left its lane, and waits for a date on its consumer's shelf. The store keeps the shelves, so
// they take no memory, and have no limit. The state machine never reads them. Instead, a node reads the events that are
// due, and proposes a [Wake], which turns them into events that are set aside.

const (
	// MaxWoken is how many events one [Wake] can have. It's also how many a claim of separate events can have once
	// its consumer has a shelf.
	MaxWoken = 256
	// maxPostponed is how many events one [Ack] can postpone.
	maxPostponed = 1000
)

// These reasons must never change.
const (
	dueReason     = "it's due, and waits for a worker"
	unknownReason = "its worker gave no reason"
)

// Place orders the events on a shelf. Until is in milliseconds since 1970.
type Place struct{ Until, ID uint64 }

var nowhere = Place{math.MaxUint64, math.MaxUint64}

func earlier(a, b Place) Place {
	if cmp.Or(cmp.Compare(a.Until, b.Until), cmp.Compare(a.ID, b.ID)) < 0 {
		return a
	}
	return b
}

// Shelf is all that the state machine knows about a consumer's postponed events.
type Shelf struct {
	// Version is 0 until the first event is postponed. It rises whenever events leave, so no event is woken twice.
	Version uint64
	// Floor is at or before the first event. A search that starts there skips the keys that were deleted.
	Floor Place
	// Lowest is the first place that was filled since Floor last rose. The node that plans a [Wake] may have missed it.
	Lowest Place
}

// Postponed is an event that waits for a date. Attempts is how often it has failed so far.
type Postponed struct {
	Place
	Attempts uint64
}

// Shelved is an event on a shelf. It only has a Reason if it's there because an attempt has failed, at the time
// FailedAt, in nanoseconds since 1970.
type Shelved struct {
	Postponed
	Reason   string
	FailedAt int64
}

// Postponement is a worker's request to postpone an event. With a Refusal, the event becomes a dead letter with that reason.
type Postponement struct {
	Postponed
	Refusal string
}

// Move is a change that the store must make to a shelf. Only one of the fields after Consumer is set.
type Move struct {
	Consumer string
	// Add adds an event, or replaces it.
	Add *Shelved
	// Remove and Clear have the positions of events that needn't be on the shelf. Clear gives those with a reason [ClearedReason].
	Remove, Clear []uint64
	// RemoveFailures only removes the events that have a reason.
	RemoveAll, RemoveFailures bool
}

// Wake gives events on a shelf back to the workers.
type Wake struct {
	Name string
	// Version is the shelf's version before the node read the events.
	Version uint64
	Events  []Postponed
	// AreFirst means that the events are the first ones on the shelf, in order.
	AreFirst bool
}

// HasShelf reports whether the consumer has ever postponed an event.
func (c *Consumer) HasShelf() bool { return c.Shelf.Version != 0 }

// shelve puts an event on the shelf, or changes its date.
func (c *Change) shelve(own *Consumer, s Shelved) {
	if c.IsErased(s.ID) {
		return
	}
	if !own.HasShelf() {
		// With the time, a late Wake can't match a new consumer of the same name.
		own.Shelf = Shelf{Version: max(uint64(c.now/int64(time.Millisecond)), 1), Floor: nowhere, Lowest: nowhere}
		own.Tracks = true
	}
	own.Shelf.Floor = earlier(own.Shelf.Floor, s.Place)
	own.Shelf.Lowest = earlier(own.Shelf.Lowest, s.Place)
	c.Moves = append(c.Moves, Move{Consumer: own.Name, Add: &s})
}

// shelveFailure lets the failed event of a step wait on the shelf.
func (c *Change) shelveFailure(own *Consumer, s *Step, attempts uint64) {
	c.shelve(own, Shelved{Postponed{Place{s.Until, s.Failed}, attempts}, cmp.Or(s.Reason, unknownReason), c.now})
}

// postpone applies a worker's request. While there's no room for more dead letters, even a refused event waits.
func (c *Change) postpone(own *Consumer, p Postponement) {
	if p.Refusal != "" && !own.IsBlocked() && !c.IsErased(p.ID) {
		c.bury(own, p.ID, p.Attempts, p.Refusal)
		return
	}
	c.shelve(own, Shelved{Postponed: p.Postponed})
}

// unshelve removes events from the shelf, if they are there.
func (c *Change) unshelve(own *Consumer, ids ...uint64) {
	if own.HasShelf() && len(ids) > 0 {
		own.Shelf.Version++
		c.Moves = append(c.Moves, Move{Consumer: own.Name, Remove: ids})
	}
}

// suspectWoken records that the due events of an abandoned claim may have started, which nothing else would show.
func (c *Change) suspectWoken(own *Consumer, claim *Claim) {
	for _, p := range claim.Redeliveries {
		if f := own.FindFailing(p.ID); f != nil && f.IsOnlyDue() && !claim.Dead {
			suspect := *f
			suspect.Suspect = true
			c.track(own, suspect, dueReason)
		}
	}
}

// Wake gives events on a shelf back to the workers. It returns their number.
func (c *Change) Wake(w *Wake) (uint64, error) {
	own := c.edit(w.Name)
	if own == nil {
		return 0, ErrUnknown
	}
	if !own.HasShelf() || w.Version != own.Shelf.Version || len(w.Events) > own.RoomAside() {
		return 0, ErrChanged
	}
	ids := make([]uint64, len(w.Events))
	for i, p := range w.Events {
		ids[i] = p.ID
		// After a seek, the event's lane may be retrying it.
		if own.FindFailing(p.ID) == nil {
			c.track(own, Failing{ID: p.ID, Aside: true, WasDead: true, WasPostponed: true, Attempts: p.Attempts}, dueReason)
		}
	}
	c.unshelve(own, ids...)
	if w.AreFirst && len(w.Events) > 0 {
		own.Shelf.Floor = earlier(w.Events[len(w.Events)-1].Place, own.Shelf.Lowest)
		own.Shelf.Lowest = nowhere
	}
	return uint64(len(w.Events)), nil
}

package consume

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

const (
	// maxWindowBytes limits the approximate size of the events that a node keeps for the workers of
	// one consumer.
	maxWindowBytes = 8 << 20
	// maxWindows is the maximum number of consumers with such a window.
	maxWindows = 4
)

// window contains the events of a consumer that this node has read recently. A consumer's workers
// have different lanes of the same part of the log. Without a window, each worker would read that
// whole part: with 16 lanes and one worker per lane, a node would read every event 16 times.
type window struct {
	// turn is full while a worker reads the log. The others wait, because they need the same
	// events.
	turn chan struct{}

	// The keeper's mu guards the fields below.
	read reading
	// events are all events of the consumer after from, up to and including to. The slice is only
	// appended to, so a worker can read its copy of the slice without holding mu.
	events   []*oncelog.Delivery
	from, to uint64
	bytes    int
}

// reading identifies the conditions of a read: the consumer's selection, how many events had been
// removed and erased before, and the first position that had to be complete. Workers only share
// events that were read under the same conditions.
type reading struct{ selection, removed, erased, whole uint64 }

// scan calls visit with a consumer's events after a position, in log order, until visit returns
// false, the event last has been processed, or the time is up. It returns the position that it has
// reached. removed is the number of events that retention has removed.
//
// For example, the window has the events 101 to 200, and the workers A and B both start after 150:
//
//  1. Both visit 151 to 200 from the window. Neither finds enough events for its lanes.
//  2. A gets the turn, reads 201 to 260 from the log, and adds them to the window.
//  3. B has waited for the turn. Its second look finds 201 to 260, so it needn't read them again.
//
// If A's read takes longer than readTime, B stops waiting and returns 200, because it may already have some events
// for its worker. A worker that the window had nothing for waits until it gets the turn.
func (k *Keeper) scan(
	ctx context.Context, c *consumer.Consumer, removed, after, last uint64, visit func(*oncelog.Delivery) (more bool),
) (reached uint64, err error) {
	w := k.windowOf(c.Name)
	next := window{read: reading{consumer.SelectionOf(&c.Settings), removed, k.Store.Erased().Len(), c.Whole}}
	if after, more := k.look(w, &next, after, visit); !more {
		return after, nil
	}
	var enough <-chan time.Time
	if next.to > 0 { // visit has already seen useful events
		after = next.to
		enough = time.After(k.readTime)
	}
	if after >= last {
		return after, nil
	}
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-enough:
		return after, nil
	case <-ctx.Done():
		return after, context.Cause(ctx)
	}
	// Check the window again, starting after the events that visit has seen, because another worker
	// may have read further.
	after, more := k.look(w, &next, after, visit)
	if !more || after >= last {
		return after, nil
	}
	next.from = after
	sorter := newSorter(&c.Settings)
	q := queryOf(&c.Settings, after)
	q.Whole = max(after+1, c.Whole)
	next.to, err = k.read(ctx, k.soon(), q, last, func(r oncelog.Record) (more bool) {
		next.events = append(next.events, &oncelog.Delivery{Record: r, Lane: sorter.lane(&r), Attempt: 1})
		next.bytes += sizeOf(&r)
		next.shrink(0) // the others can't share more, and the worker has its own copies
		return visit(next.events[len(next.events)-1])
	})
	if err == nil {
		k.extend(w, &next, c)
	}
	return next.to, err
}

// look calls visit with the events in the window after a position. It returns the position that it
// has reached, and records it in next.to.
func (k *Keeper) look(
	w, next *window, after uint64, visit func(*oncelog.Delivery) (more bool),
) (reached uint64, more bool) {
	k.mu.Lock()
	events, to := w.events, w.to
	covers := w.read == next.read && w.from <= after && after < to
	k.mu.Unlock()
	if !covers {
		return after, true
	}
	begin, _ := slices.BinarySearchFunc(events, after+1, func(e *oncelog.Delivery, id uint64) int {
		return cmp.Compare(e.ID, id)
	})
	for i := begin; i < len(events); i++ {
		if !visit(events[i]) {
			return events[i].ID, false
		}
	}
	next.to = to
	return to, true
}

// windowOf returns the window of a consumer, and creates it if necessary.
func (k *Keeper) windowOf(name string) *window {
	k.mu.Lock()
	defer k.mu.Unlock()
	w := k.windows[name]
	if w == nil {
		for other := range k.windows {
			if len(k.windows) < maxWindows {
				break
			}
			delete(k.windows, other)
		}
		w = &window{turn: make(chan struct{}, 1)}
		k.windows[name] = w
	}
	return w
}

// extend adds the events that a worker has read to the window, and drops the events that all lanes
// have passed. Workers that are far behind the others read the log on their own.
//
// For example, if the window has 101 to 200, and a worker has read:
//
//	201 to 260               they are appended, and the window has 101 to 260
//	41 to 90                 the window stays, because the other workers still need it
//	501 to 560               they replace it, because a window can't have a gap
//	any, after an erasure    they replace it, because it may contain an erased event
//
// If all lanes are done with 130, the window from the first line then shrinks to 131 to 260.
func (k *Keeper) extend(w, next *window, c *consumer.Consumer) {
	done := uint64(math.MaxUint64)
	for _, lane := range c.Lanes {
		done = min(done, lane.Done)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	isSame := w.read == next.read
	switch {
	case isSame && w.to == next.from:
		w.events = append(w.events, next.events...)
		w.to = next.to
		w.bytes += next.bytes
	case isSame && next.from < w.from && len(w.events) > 0:
		return
	default:
		w.read = next.read
		w.events = next.events
		w.from = next.from
		w.to = next.to
		w.bytes = next.bytes
	}
	w.shrink(done)
}

// shrink drops the events up to done, and then the oldest events until the rest fits. It never
// drops the last event for its size.
func (w *window) shrink(done uint64) {
	for len(w.events) > 0 && (w.events[0].ID <= done || w.bytes > maxWindowBytes && len(w.events) > 1) {
		w.from = w.events[0].ID
		w.bytes -= sizeOf(&w.events[0].Record)
		w.events = w.events[1:]
	}
}

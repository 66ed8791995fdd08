package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog"
)

// dispatcher passes the events of one claim to their handler. Only the goroutine of Run uses its
// fields.
type dispatcher struct {
	worker    *worker
	claim     *Claim
	handle    func(context.Context, Delivery) error
	onFailure func(Delivery, error)
	// lanes contains the events that can't start yet, because an earlier event of their lane isn't
	// done. ready contains the events that can start, in the order of the log. Each is the next
	// event of its lane.
	lanes map[int][]*Delivery
	ready []*Delivery
	// underWay is how many events are in progress. Each sends its outcome.
	underWay int
	outcomes chan outcome
	// tried has the events that succeeded or failed.
	tried map[uint64]bool
	// released is set if an event is to be given back, and halted if no other event may start.
	released, halted bool
}

type outcome struct {
	event *Delivery
	err   error
}

func newDispatcher(
	w *worker, c *Claim, handle func(context.Context, Delivery) error, onFailure func(Delivery, error),
) *dispatcher {
	d := &dispatcher{
		worker: w, claim: c, handle: handle, onFailure: onFailure,
		lanes: make(map[int][]*Delivery), outcomes: make(chan outcome, len(c.Events)),
		tried: make(map[uint64]bool, len(c.Events)),
	}
	for i := range c.Events {
		e := &c.Events[i]
		if w.letters != nil && w.letters.tried[e.ID] {
			d.released = true
			continue
		}
		d.lanes[e.Lane] = append(d.lanes[e.Lane], e)
	}
	for lane := range d.lanes {
		d.free(lane)
	}
	return d
}

// run handles the events and then ends the claim. It starts no more events once ctx has ended, the
// claim is lost, or an event wasn't tried.
func (d *dispatcher) run(ctx context.Context, concurrency int) {
	for {
		for len(d.ready) > 0 && d.underWay < concurrency && !d.halted && d.claim.isHeld(ctx) {
			d.begin()
		}
		if d.underWay == 0 {
			break
		}
		o := <-d.outcomes
		d.underWay--
		d.settle(ctx, o)
	}
	if d.released || len(d.ready) > 0 {
		d.claim.Release()
		return
	}
	d.claim.Done()
}

// begin handles the next event on its own goroutine. A panic there ends the program, as it should.
// The cluster then redelivers the events of the claim one by one, to find out which event causes
// the panic.
func (d *dispatcher) begin() {
	e := d.ready[0]
	d.ready = d.ready[1:]
	d.underWay++
	go func() {
		o := outcome{e, errGone}
		defer func() { d.outcomes <- o }()
		o.err = d.handle(d.claim.ctx, *e)
	}()
}

// errGone is the error of a handler that ended its goroutine, as t.FailNow does.
var errGone = errors.New("the handler did not return")

// settle records how an event ended. After a success, the next event of its lane can start.
func (d *dispatcher) settle(ctx context.Context, o outcome) {
	attempt, _ := errors.AsType[*oncelog.AttemptError](o.err)
	switch {
	case o.err == nil:
		d.tried[o.event.ID] = true
		d.claim.settle(o.event)
		d.free(o.event.Lane)
		// After a halt, the success of an event that started earlier doesn't show that events can
		// be tried again.
		if !d.halted {
			d.worker.halted = false
		}
	case d.claim.ctx.Err() != nil: // The event has another worker now, so nothing has failed.
	case ctx.Err() != nil && (errors.Is(o.err, ctx.Err()) || errors.Is(o.err, context.Cause(ctx))):
		d.released = true
	case attempt != nil && attempt.Pause > 0:
		d.released, d.halted = true, true
		d.claim.Fail(o.event.ID, o.err)
		if !d.worker.halted {
			d.worker.halted = true
			d.worker.reportFailure(d.onFailure, o.event, o.err)
		}
	default:
		d.tried[o.event.ID] = true
		d.claim.Fail(o.event.ID, o.err)
		d.worker.reportFailure(d.onFailure, o.event, o.err)
	}
}

// free makes the next event of a lane ready, if there is one.
func (d *dispatcher) free(lane int) {
	rest := d.lanes[lane]
	if len(rest) == 0 {
		return
	}
	d.lanes[lane] = rest[1:]
	i, _ := slices.BinarySearchFunc(d.ready, rest[0], func(e, next *Delivery) int { return cmp.Compare(e.ID, next.ID) })
	d.ready = slices.Insert(d.ready, i, rest[0])
}

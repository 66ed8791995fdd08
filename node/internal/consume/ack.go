package consume

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Ack records a worker's progress with its claim.
func (k *Keeper) Ack(ctx context.Context, name string, a wire.Ack) (wire.Acked, error) {
	if err := a.Validate(); err != nil {
		return wire.Acked{}, err
	}
	if len(a.Keep) > 0 {
		return k.keep(ctx, name, a)
	}
	return k.ack(ctx, name, a)
}

// ack does the work of [Keeper.Ack], but ignores a.Keep.
func (k *Keeper) ack(ctx context.Context, name string, a wire.Ack) (wire.Acked, error) {
	for {
		stop := k.renewDuring(ctx, name, &a)
		var p progress
		state, c, err := k.findFor(ctx, name, &a)
		if err == nil {
			p, err = k.progress(ctx, c, &a, "")
		}
		stop()
		if err != nil {
			return wire.Acked{}, err
		}
		done := wire.Acked{Claim: a.Claim, Lease: c.Settings.Lease}
		if p.ack == nil {
			return done, nil // the same ack was already recorded
		}
		ended, err := k.propose(ctx, name, raftfsm.NewAckClaim(*p.ack))
		if errors.Is(err, consumer.ErrChanged) {
			// The steps start from positions that the lanes have left. They would be rejected again
			// until this node has applied the change.
			if err := k.awaitChange(ctx, name, c, 0); err != nil {
				return wire.Acked{}, err
			}
			continue
		}
		if err == nil && ended > 0 {
			k.afterEnd(ctx, state, p.ack)
			return done, nil
		}
		done.Left = p.left
		return done, err
	}
}

// findFor is like [Keeper.find], and returns a state that is recent enough to judge an ack. The ack
// may be nil.
func (k *Keeper) findFor(ctx context.Context, name string, a *wire.Ack) (consumer.State, *consumer.Consumer, error) {
	// If this node were behind, a claim that another node has just created would look lost. And a
	// failed event would not look like the first of its lane, if another node has recorded the ack
	// for the events before it.
	mayBeBehind := a != nil && (a.Claim > k.FSM.Consumers().LastClaim || len(a.Failed) > 0)
	return k.find(ctx, name, mayBeBehind)
}

// progress is a worker's ack in the terms of the state machine, which knows lanes but no events.
type progress struct {
	// ack is nil if the same ack has already ended the claim.
	ack *consumer.Ack
	// left is how many events of the claim remain.
	left int
	// hasGap is set if retention may have removed an unfinished event, see [Keeper.hasLostOpenEvents].
	hasGap bool
	// settled has the events that the ack reports as done or postponed for the first time, each with its failed attempts. It
	// may be nil if the ack postpones nothing.
	settled map[uint64]uint64
}

// progress translates a worker's ack. pointer is the JSON pointer to the ack in the request.
func (k *Keeper) progress(ctx context.Context, c *consumer.Consumer, a *wire.Ack, pointer string) (progress, error) {
	claim := c.Claim(a.Claim)
	if claim == nil {
		// A worker that missed the response retries its ack, and must not hear that it lost the
		// claim.
		if c.EndedWell(a.Claim, sumOf(a)) {
			return progress{}, nil
		}
		return progress{}, oncelog.ErrClaimLost
	}
	if len(a.Failed)+len(a.Postponed) == 0 && a.Through >= claim.Through {
		// This is the usual case, and it doesn't need to read the log.
		all := newAck(c, a)
		all.All = true
		return progress{ack: all}, nil
	}
	if faults := checkIDs(a, claim.Through, pointer); len(faults) > 0 {
		return progress{}, &oncelog.ValidationError{Fields: faults, What: "acknowledgment"}
	}
	p, err := k.progressOfClaim(ctx, c, claim, withPostponedAsDone(a), pointer)
	if err != nil {
		return p, err
	}
	p.ack.Sum = sumOf(a)
	if !claim.Dead {
		k.shelveLongPauses(ctx, c, p.ack.Steps)
	}
	if len(a.Postponed) > 0 {
		// A leader of an earlier version doesn't refuse the kind, so the proposal would be retried until it times out.
		if err := k.CheckKind(ctx, raftfsm.KindPostponed); err != nil {
			return p, err
		}
		p.ack.Postponed, err = k.postponements(ctx, a, p.settled)
	}
	return p, err
}

func (k *Keeper) progressOfClaim(
	ctx context.Context, c *consumer.Consumer, claim *consumer.Claim, a *wire.Ack, pointer string,
) (progress, error) {
	if len(claim.Redeliveries) > 0 {
		p := k.progressOfRedeliveries(c, claim, a)
		if p.left == 0 || a.Release || !c.HoldsLanes(claim.Number) {
			return p, nil
		}
		return p, k.nameHeldLanes(ctx, c, p.ack.Steps)
	}
	return k.progressOfLanes(ctx, c, claim, a, pointer)
}

// newAck returns the state machine's form of an ack, without any steps.
func newAck(c *consumer.Consumer, a *wire.Ack) *consumer.Ack {
	return &consumer.Ack{Name: c.Name, Claim: a.Claim, Sum: sumOf(a), Release: a.Release}
}

// progressOfLanes does the work of [Keeper.progress] for a claim of lanes. The claim doesn't list
// its events, so progressOfLanes reads them from the log again.
func (k *Keeper) progressOfLanes(
	ctx context.Context, c *consumer.Consumer, claim *consumer.Claim, a *wire.Ack, pointer string,
) (progress, error) {
	lanes, gone, err := k.claimed(ctx, c, claim, a)
	if err != nil {
		return progress{}, err
	}
	// The worker can only be blamed for a wrong order if this node has just read the same events
	// that the worker received.
	sameEvents := len(gone) == 0 && claim.Selection == consumer.SelectionOf(&c.Settings)
	sure := sureUntil(a, gone, k.Store.Erased(), claim.Through)
	p := progress{ack: newAck(c, a)}
	if len(a.Postponed) > 0 {
		p.settled = make(map[uint64]uint64)
		// If retention has removed an event while it ran, it must still become a dead letter at its date.
		p.settle(slices.Collect(maps.Keys(gone)), 0)
	}
	if sure < claim.Through {
		p.ack.Release = true // the events after sure are redelivered
	}
	p.hasGap = k.hasLostOpenEvents(ctx, c, a)
	if p.hasGap {
		sure = min(sure, a.Through)
	}
	for lane, ids := range lanes {
		if c.Lanes[lane].Claim != claim.Number {
			continue
		}
		step, open, fault := stepOf(a, ids, sure)
		if fault >= 0 && sameEvents {
			return progress{}, &oncelog.ValidationError{What: "acknowledgment", Fields: []oncelog.FieldError{{
				Pointer: fmt.Sprintf("%s/failed/%d/id", pointer, fault),
				Detail: fmt.Sprintf("must be the first event of its lane that is not done: event %d is before it",
					ids[len(ids)-open]),
			}}}
		}
		if fault >= 0 {
			p.ack.Release = true // the consumer now selects other events than the worker received
		}
		if len(gone) > 0 && open > 0 {
			// If the lane stayed before finished events that are gone, those would look like a gap.
			step.Done = max(step.Done, min(sure, a.Through, ids[len(ids)-open]-1))
		}
		if p.settled != nil {
			p.settle(ids[:len(ids)-open], c.Lanes[lane].Fails)
		}
		// Seen lets the state machine reject the step if the lane has moved in the meantime.
		step.Lane = uint8(lane)
		step.Seen = c.Lanes[lane].Done
		if step.Done > step.Seen || step.Failed > 0 {
			p.ack.Steps = append(p.ack.Steps, step)
		}
		if step.Failed == 0 { // a failure takes the lane away from the claim
			p.left += open
		}
	}
	if p.hasGap {
		p.left = max(p.left, 1) // Nobody can count the removed events, but with 0, the claim would seem to have ended.
	}
	return p, nil
}

// settle adds events of one lane to settled. Only the first one can have failed before.
func (p *progress) settle(ids []uint64, attempts uint64) {
	for _, id := range ids {
		p.settled[id] = attempts
		attempts = 0
	}
}

// hasLostOpenEvents reports whether retention has removed events after a.Through, which the worker hasn't
// finished. Their lanes would look as if they had nothing left to do. Those lanes must stay before the gap
// instead, so that the consumer gets a 410 if the worker gives the events back or dies.
func (k *Keeper) hasLostOpenEvents(ctx context.Context, c *consumer.Consumer, a *wire.Ack) bool {
	// Unless Through ends right before an unfinished event, the ack may list all events, and the removed ones are done.
	if a.Through == 0 || slices.Contains(a.Events, a.Through+1) || k.Store.RemovedEvents() == 0 {
		return false
	}
	return errors.Is(k.checkKept(ctx, c, a.Through+1), oncelog.ErrTrimmed)
}

// checkIDs returns the errors for events that aren't in the claim.
func checkIDs(a *wire.Ack, through uint64, pointer string) (faults []oncelog.FieldError) {
	detail := fmt.Sprintf("must be an event of the claim, whose last one is %d", through)
	outside := func(pointer string) { faults = append(faults, oncelog.FieldError{Pointer: pointer, Detail: detail}) }
	for i, id := range a.Events {
		if id == 0 || id > through {
			outside(fmt.Sprintf("%s/events/%d", pointer, i))
		}
	}
	for i, f := range a.Failed {
		if f.ID > through {
			outside(fmt.Sprintf("%s/failed/%d/id", pointer, i))
		}
	}
	for i, p := range a.Postponed {
		if p.ID > through {
			outside(fmt.Sprintf("%s/postponed/%d/id", pointer, i))
		}
	}
	return faults
}

// claimed returns the unsettled events of a claim, grouped by lane. gone contains the events of the
// ack that the consumer no longer selects, because they were removed or erased, or because the
// consumer's topics have changed.
func (k *Keeper) claimed(
	ctx context.Context, c *consumer.Consumer, claim *consumer.Claim, a *wire.Ack,
) (lanes [][]uint64, gone map[uint64]bool, err error) {
	after := claim.Through
	for _, lane := range c.Lanes {
		if lane.Claim == claim.Number {
			after = min(after, lane.Done)
		}
	}
	gone = make(map[uint64]bool)
	for _, id := range a.Events {
		gone[id] = true
	}
	for _, f := range a.Failed {
		gone[f.ID] = true
	}
	maps.DeleteFunc(gone, func(id uint64, _ bool) bool { return id <= after })
	lanes, sorter := make([][]uint64, len(c.Lanes)), newSorter(&c.Settings)
	_, err = k.read(ctx, time.Time{}, queryOf(&c.Settings, after), claim.Through, func(r oncelog.Record) (more bool) {
		delete(gone, r.ID)
		if lane := sorter.lane(&r); c.Lanes[lane].Claim == claim.Number && r.ID > c.Lanes[lane].Done {
			lanes[lane] = append(lanes[lane], r.ID)
		}
		return true
	})
	return lanes, gone, err
}

// sureUntil returns the last position up to which the ack shows which events are done. The worker
// hasn't started the events after a failed event in the same lane. If the failed event is gone, its
// lane is unknown, so the positions after it are uncertain.
func sureUntil(a *wire.Ack, gone map[uint64]bool, erased store.ErasedSet, through uint64) uint64 {
	for _, f := range a.Failed {
		// Nobody needs an erased event, and after a.Through, the ack lists each event that is done. An event
		// that retention has removed is different: its lane must stay before it, to get a 410.
		isHarmless := erased.Has(f.ID) && f.ID > a.Through
		if gone[f.ID] && !isHarmless {
			through = min(through, f.ID-1)
		}
	}
	return through
}

// stepOf returns a lane's progress after an ack. ids are the lane's unsettled events. After the
// position sure, only the events that the ack lists explicitly are done. open is the number of
// events that remain unsettled. fault is the index in a.Failed of an event that isn't the lane's
// first unsettled one, or -1.
func stepOf(a *wire.Ack, ids []uint64, sure uint64) (s consumer.Step, open, fault int) {
	done, failed, fault := 0, -1, -1
	for i, id := range ids {
		if at := slices.IndexFunc(a.Failed, func(f wire.Failure) bool { return f.ID == id }); at >= 0 {
			if i > done { // an earlier event of the lane is neither done nor failed
				fault = at
			} else {
				failed = at
			}
			break
		}
		isNamed := slices.Contains(a.Events, id)
		if id > sure && !isNamed {
			break
		}
		if id <= a.Through || isNamed {
			done = i + 1 // a lane is processed in order, so this also settles the events before id
		}
	}
	if done > 0 {
		s.Done = ids[done-1]
	}
	if done == len(ids) {
		s.Done = max(s.Done, sure) // the lane has no other events up to there
	}
	if failed >= 0 {
		end := s.Done
		s = failedStep(&a.Failed[failed])
		s.Done = end
	}
	return s, len(ids) - done, fault
}

// failedStep returns the step for a failed event.
func failedStep(f *wire.Failure) consumer.Step {
	s := consumer.Step{Failed: f.ID, Reason: f.Reason, GiveUp: f.GiveUp}
	if f.Retry != nil {
		s.HasPause = true
		s.Pause = uint64(*f.Retry / time.Millisecond)
	}
	return s
}

// sumOf returns a hash of an ack's content, which identifies a repeated ack.
func sumOf(a *wire.Ack) uint64 {
	data := binary.BigEndian.AppendUint64(nil, a.Through)
	data = binary.BigEndian.AppendUint64(data, uint64(len(a.Events)))
	for _, id := range a.Events {
		data = binary.BigEndian.AppendUint64(data, id)
	}
	for _, f := range a.Failed {
		data = binary.BigEndian.AppendUint64(data, f.ID)
		data = binary.BigEndian.AppendUint64(data, uint64(len(f.Reason)))
		data = append(data, f.Reason...)
		data = fmt.Append(data, f.GiveUp, f.Retry != nil)
		if f.Retry != nil {
			data = binary.BigEndian.AppendUint64(data, uint64(*f.Retry))
		}
	}
	for _, p := range a.Postponed {
		data = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(data, p.ID), millisOf(p.Until))
	}
	return xxhash.Sum64(data)
}

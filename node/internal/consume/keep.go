package consume

import (
	"context"
	"errors"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// errCannotGiveBack means that a claim can't be replaced, although its other events shouldn't start.
var errCannotGiveBack = errors.New("the claim can't give its events back")

// keep applies an ack, and gives back the lanes that aren't in a.Keep. The state machine can't shrink
// a claim, so one entry ends the claim and grants a smaller one. No other worker can get the kept
// lanes in between.
func (k *Keeper) keep(ctx context.Context, name string, a wire.Ack) (wire.Acked, error) {
	for {
		state, c, err := k.find(ctx, name, true)
		if err != nil {
			return wire.Acked{}, err
		}
		// The last round has replaced the claim, or an earlier request whose response was lost.
		if number := replacementOf(c, &a); number > 0 {
			if err := k.checkReplacement(ctx, c, c.Claim(number), &a); err != nil {
				return wire.Acked{}, err
			}
			return k.ack(ctx, name, wire.Ack{Claim: number, Through: a.Through})
		}
		operations, err := k.planReplacement(ctx, state, c, &a)
		if errors.Is(err, oncelog.ErrTrimmed) || errors.Is(err, errCannotGiveBack) {
			acked, err := k.ack(ctx, name, a)
			// With a full count, a Go worker would keep starting events however old the claim is, and it only
			// has to finish the running ones.
			acked.Left = min(acked.Left, 1)
			return acked, err
		}
		if err != nil {
			return wire.Acked{}, err
		}
		if operations == nil {
			return k.ack(ctx, name, a)
		}
		_, err = k.propose(ctx, name, operations...)
		// The claim also looks lost if another attempt of this request was faster.
		if err != nil && !errors.Is(err, consumer.ErrChanged) && !errors.Is(err, oncelog.ErrClaimLost) {
			return wire.Acked{}, err
		}
	}
}

// replacementOf returns the number of the claim that seems to have replaced the claim of an ack, or 0.
func replacementOf(c *consumer.Consumer, a *wire.Ack) uint64 {
	number := claimOf(c, a.Member)
	if number <= a.Claim || c.Claim(a.Claim) != nil {
		return 0
	}
	if events := c.Claim(number).Redeliveries; len(events) > 0 {
		if slices.ContainsFunc(events, isGivenBack(a)) {
			return 0
		}
		return number
	}
	for i, lane := range c.Lanes {
		if lane.Claim == number && !slices.Contains(a.Keep, i) {
			return 0 // A request for events has made this claim, and the worker doesn't know its events.
		}
	}
	return number
}

// checkReplacement returns [oncelog.ErrClaimLost] if a claim has an open event that the ack reports as done. A real
// replacement has none, because it was granted together with the ack. So the worker has made this claim after the
// consumer was moved back, and the ack would skip its events.
func (k *Keeper) checkReplacement(ctx context.Context, c *consumer.Consumer, claim *consumer.Claim, a *wire.Ack) error {
	// Such an ack would have left nothing to replace. The read below misses that if retention has removed the events.
	if a.Through >= claim.Through {
		return oncelog.ErrClaimLost
	}
	if len(claim.Redeliveries) > 0 { // A seek doesn't bring separate events back.
		return nil
	}
	renewal := &wire.Ack{Claim: claim.Number}
	defer k.renewDuring(ctx, c.Name, renewal)()
	lanes, _, err := k.claimed(ctx, c, claim, renewal)
	if err != nil {
		return err
	}
	isReported := func(id uint64) bool { return id <= a.Through || slices.Contains(a.Events, id) }
	if slices.ContainsFunc(slices.Concat(lanes...), isReported) {
		return oncelog.ErrClaimLost
	}
	return nil
}

// planReplacement returns the operations that apply an ack and replace its claim. It returns nil if
// the claim can't be replaced, or would stay the same.
//
// It returns an [oncelog.TrimmedError] if the lanes must wait in the claim, because their next worker would get a 410.
// The lane of a removed event is unknown, so only a later ack can show that the gap had nothing but running jobs.
func (k *Keeper) planReplacement(
	ctx context.Context, state consumer.State, c *consumer.Consumer, a *wire.Ack,
) ([]raftfsm.Operation, error) {
	defer k.renewDuring(ctx, c.Name, a)()
	p, err := k.progress(ctx, c, a, "")
	if err != nil || p.ack == nil {
		return nil, err
	}
	if c.Claim(a.Claim).Member != a.Member {
		fault := oncelog.FieldError{Pointer: "/member", Detail: "must be the name that the claim was made under"}
		return nil, &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "acknowledgment"}
	}
	change := state.Advance(k.now()).Change(0)
	if _, err := change.Ack(p.ack); err != nil {
		return nil, err
	}
	after := change.Find(c.Name)
	claim := after.Claim(a.Claim)
	if claim != nil && len(claim.Redeliveries) > 0 {
		return k.planSeparateReplacement(ctx, change, *p.ack, a)
	}
	// The state machine would end the claim without granting another one, or with other events.
	if claim == nil || after.IsBlocked() || claim.Selection != consumer.SelectionOf(&after.Settings) {
		return nil, nil
	}
	take := consumer.Take{Name: c.Name, Member: a.Member, Selection: claim.Selection, Through: claim.Through}
	// Take would silently leave out a lane that has moved. With these empty steps, the entry fails instead.
	guard := consumer.Ack{Name: c.Name, Claim: a.Claim}
	givesBack, behind := false, claim.Through
	for i, lane := range after.Lanes {
		switch {
		case lane.Claim != a.Claim:
		case slices.Contains(a.Keep, i):
			guard.Steps = append(guard.Steps, consumer.Step{Lane: uint8(i), Seen: lane.Done})
			take.Lanes = append(take.Lanes, consumer.SeenLane{Lane: uint8(i), Done: lane.Done})
		default:
			givesBack = true
			behind = min(behind, lane.Done)
		}
	}
	if !givesBack || len(take.Lanes) == 0 {
		return nil, nil
	}
	if p.hasGap {
		if err := k.checkKept(ctx, c, behind+1); err != nil {
			return nil, err
		}
	}
	return []raftfsm.Operation{raftfsm.NewAckClaim(*p.ack), raftfsm.NewAckClaim(guard), raftfsm.NewTakeLanes(take)}, nil
}

package consume

import (
	"cmp"
	"context"
	"slices"

	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// isGivenBack reports whether an ack's Keep leaves out a separate event.
func isGivenBack(a *wire.Ack) func(consumer.Redelivery) bool {
	return func(e consumer.Redelivery) bool { return !slices.Contains(a.Keep, laneOf(e.ID)) }
}

// planSeparateReplacement is the rest of [Keeper.planReplacement] for a claim of separate events. change has applied the ack.
func (k *Keeper) planSeparateReplacement(
	ctx context.Context, change *consumer.Change, ack consumer.Ack, a *wire.Ack,
) ([]raftfsm.Operation, error) {
	c := change.Find(ack.Name)
	claim := c.Claim(a.Claim)
	kept := slices.DeleteFunc(slices.Clone(claim.Redeliveries), isGivenBack(a))
	if claim.Dead || len(kept) == 0 || len(kept) == len(claim.Redeliveries) {
		return nil, nil
	}
	if c.IsStopped() { // The state machine would end the claim without granting another one.
		return nil, errCannotGiveBack
	}
	take := consumer.Take{Name: c.Name, Member: a.Member, Selection: consumer.SelectionOf(&c.Settings), Through: claim.Through, Redeliveries: kept}
	for _, e := range kept {
		if !c.HoldsLanes(a.Claim) {
			break
		}
		lane, found, err := k.realLane(ctx, c, e.ID)
		if !found {
			return nil, cmp.Or(err, errCannotGiveBack)
		}
		take.Held = append(take.Held, lane)
	}
	ack.Release = true // A claim that Take ends looks like a crash.
	return []raftfsm.Operation{raftfsm.NewAckClaim(ack), raftfsm.NewTakeLanes(take)}, nil
}

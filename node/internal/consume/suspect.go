package consume

import (
	"context"
	"math"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// offerSuspect offers the first event that is due and must run alone, because it has failed or was part of a lost
// claim. The offer is empty if there is none, or if the consumer doesn't limit its attempts.
//
// Such an event comes before lanes that are further behind. Otherwise, a worker would end all its claims
// for the event, get those lanes instead, and repeat that until they have caught up.
func (k *Keeper) offerSuspect(ctx context.Context, c *consumer.Consumer, d demand) (offer, error) {
	if c.Settings.MaxAttempts == oncelog.NoLimit {
		return offer{}, nil
	}
	// In this copy, all other lanes wait forever.
	only := *c
	only.Lanes = slices.Clone(c.Lanes)
	now, through := k.now(), uint64(0)
	for i, lane := range c.Lanes {
		if last := lastDueSuspect(c, lane, d.member, now); last > lane.Done {
			through = max(through, last)
		} else {
			only.Lanes[i].Wait = math.MaxUint64
		}
	}
	if through == 0 {
		return offer{}, nil
	}
	// These lanes may have no event left up to there. Their later events must wait for their turn.
	return k.offerLanes(ctx, &only, d, noLane, through)
}

// lastDueSuspect returns the position up to which a lane's events are suspect, or 0 if the worker can't have
// the lane now.
func lastDueSuspect(c *consumer.Consumer, lane consumer.Lane, member string, now uint64) uint64 {
	holder := c.Claim(lane.Claim)
	switch {
	case now < lane.Wait:
		return 0
	case holder == nil || holder.Member == member:
		return lane.Suspect
	case now < holder.Until:
		return 0
	}
	// The state machine only notices that a lease has ended when it gives the lane to another worker.
	return max(lane.Suspect, holder.LanesThrough())
}

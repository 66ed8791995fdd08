package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// PlaceHolds implements [httpapi.Holds].
func (s service) PlaceHolds(ctx context.Context, holds []oncelog.Hold) ([]wire.HoldResult, error) {
	return s.placeHolds(ctx, holds)
}

// placeHolds decides holds whose fields are valid, in order.
func (n *Node) placeHolds(ctx context.Context, holds []oncelog.Hold) (results []wire.HoldResult, err error) {
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	defer func() {
		if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
			invalid.What = "hold"
		}
	}()
	if err := n.checkOpen(oncelog.ErrNotApplied); err != nil {
		return nil, err
	}
	// A user is waiting for each hold, so its client should try another node now.
	if n.dir.Identity().ClusterID == uuid.Nil {
		return nil, fmt.Errorf("%w: the node is not in a cluster yet", oncelog.ErrNotReady)
	}
	events := wire.EventsOf(holds)
	// Whatever would reject the settlement must reject the hold, or the work could never be billed.
	if err := n.checkPayloads(ctx, events); err != nil {
		return nil, err
	}
	if err := n.topics.Check(events); err != nil {
		return nil, err
	}
	if err := n.keys.CheckHolds(ctx, events); err != nil {
		return nil, err
	}
	limits, err := n.meters.CheckHolds(ctx, events)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	outcomes, err := n.sendHolds(ctx, ingest.SplitHolds(holds, events, limits.Limits, deadline))
	if err != nil {
		return nil, err
	}
	results = make([]wire.HoldResult, len(holds))
	for i := range results {
		results[i].Grant, results[i].Err = limits.Verdict(holds[i].Key(), i, &outcomes[i])
	}
	return results, nil
}

// FindSettlements tells the API which events a token's rate must not reject. See httpapi/rate.go.
func (s service) FindSettlements(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	// Another node may have granted the hold a moment ago.
	if err := s.asCluster().CatchUp(ctx); err != nil {
		return nil, err
	}
	if s.group.Store.Holds().Granted == 0 {
		return nil, nil
	}
	// The holds come first: if one is settled in the meantime, the lookup below finds its event.
	settles, err := s.group.Store.Settles(events)
	if err != nil {
		return nil, err
	}
	receipts := ingest.NewReceipts(events)
	for i := range events {
		if settles[i] {
			receipts[i].Status = oncelog.Stored
			continue
		}
		if len(events[i].Limits) > 0 {
			continue // its receipt needs totals, which only publishing returns
		}
		// The store doesn't record whether an event has ended a hold, so any duplicate may be such a retry.
		outcome, found, err := s.group.Store.Lookup(&events[i])
		if err != nil {
			return nil, err
		}
		if found && !outcome.IsRefused() {
			ingest.SetOutcome(&receipts[i], outcome)
		}
	}
	return receipts, nil
}

// HasOpenHolds tells the API whether a rate could delay a settlement. See httpapi/rate.go.
func (s service) HasOpenHolds() bool { return s.group.Store.Holds().Open() > 0 }

// Release ends a hold without storing anything. It succeeds even if the holder has no hold with this key,
// so retrying is always safe.
func (s service) Release(ctx context.Context, key oncelog.Key, holder string) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	// Before the first hold, there is nothing to release.
	if fsm := s.group.FSM; !fsm.Uses(raftfsm.KindHolds) {
		if err := s.asCluster().CatchUp(ctx); err != nil || !fsm.Uses(raftfsm.KindHolds) {
			return err
		}
	}
	deadline, _ := ctx.Deadline()
	_, err := s.sendHolds(ctx, ingest.SplitRelease(key, holder, deadline))
	return err
}

// sendHolds has the cluster decide the pieces of a request with holds or a release.
func (n *Node) sendHolds(ctx context.Context, pieces []*ingest.Piece) ([]store.Outcome, error) {
	if err := n.admit(ctx, pieces); err != nil {
		return nil, err
	}
	outcomes, err := n.proposer.Send(ctx, pieces)
	if err != nil && len(outcomes) > 0 {
		err = oncelog.ErrOutcomeUnknown // the first holds may have been granted
	}
	return outcomes, err
}

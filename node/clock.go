package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// Now tells the API the time. See httpapi/clock.go.
func (s service) Now() (now time.Time, isSure bool) { return s.clock.Stamp() }

// compareClocks asks the other nodes for their times. Requests share such a round, and don't wait for a node that hangs.
func (n *Node) compareClocks(ctx context.Context) { _, _ = n.monitor.View(ctx) }

// agreedTime returns the time of this node's clock, unless the other nodes show that it's wrong.
func (n *Node) agreedTime() time.Time { return n.clock.Estimate().Time() }

// checkGrants returns an error if a balance couldn't count new grants. That can depend on which allowances have expired.
func (n *Node) checkGrants(ctx context.Context, events []oncelog.Event) error {
	now := n.clock.Estimate()
	err := n.meters.CheckGrants(ctx, events, senderOf(ctx), now.Time())
	if !errors.Is(err, oncelog.ErrInvalid) || now.IsSure() {
		return err
	}
	if err := n.meters.CheckGrants(ctx, events, senderOf(ctx), now.Latest); err != nil {
		return err
	}
	return fmt.Errorf("%w: a grant only fits if an allowance has expired, and the nodes don't agree on the time",
		oncelog.ErrNotApplied)
}

// addCheckpoint writes the leader's two times to the log.
func (n *Node) addCheckpoint(ctx context.Context) error {
	// The log counts milliseconds. A checkpoint needs a later one than the last, and a hold lasts through its last one.
	time.Sleep(time.Millisecond)
	last := n.group.Store.LastID() // before the time, so that no event seems older than it is
	tick := n.group.Tick()
	if _, err := n.asCluster().Propose(ctx, raftfsm.NewTimeCheckpoint(tick, last)); err != nil {
		return err
	}
	all := n.group.FSM.TimeCheckpoints()
	if len(all) == 0 || all[len(all)-1].Tick < tick || all[len(all)-1].Last < last {
		return errors.New("another time checkpoint came first")
	}
	return nil
}

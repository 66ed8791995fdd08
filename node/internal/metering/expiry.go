package metering

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// expiryPause limits how often a leader adds an entry only to expire holds.
const expiryPause = time.Second

// expireHolds makes holds expire while this node leads, until ctx ends. Any entry with the log's own time
// does that, so this only matters if there is no other one.
func (k *Keeper) expireHolds(ctx context.Context) {
	for pause := idlePause; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = idlePause
		before := k.Store.Holds()
		if before.Open() == 0 {
			continue
		}
		if now, leads := k.Node.Tick(); !leads || before.NextDeadline >= now {
			continue
		}
		pause = expiryPause
		if _, err := k.Cluster.Propose(ctx, raftfsm.NewExpireHolds()); err != nil {
			k.Logger.Debug("holds could not be expired; retrying", "error", err)
		} else if k.Store.Holds().Expired-before.Expired >= meter.MaxExpiries {
			pause = 0 // the entry was full, so more may be due
		}
	}
}

package metering

import (
	"context"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

const (
	// expiryPause limits how often a leader adds an entry only to expire holds.
	expiryPause = time.Second
	// expiryRest is like restFactor, for a full entry of expiries. It's lower, because a hold that expires
	// late blocks its amount.
	expiryRest = 2
)

// expireHolds makes holds expire while this node leads, until ctx ends. Any entry with the log's own time
// does that, so this only matters if there is no other one.
func (s *Service) expireHolds(ctx context.Context) {
	published := s.Store.LastID()
	for pause := idlePause; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = idlePause
		before := s.Store.Holds()
		if before.Open() == 0 {
			continue
		}
		if now, leads := s.Node.Tick(); !leads || before.NextDeadline >= now {
			continue
		}
		begin := time.Now()
		_, err := s.Cluster.Propose(ctx, raftfsm.NewExpireHolds())
		switch last := s.Store.LastID(); {
		case err != nil:
			s.Logger.Debug("holds could not be expired; retrying", "error", err)
			pause = expiryPause
		case s.Store.Holds().Expired-before.Expired < meter.MaxExpiries:
			pause = expiryPause
		case last == published: // the entry was full, so more may be due
			pause = 0
		default:
			pause = min(expiryRest*time.Since(begin), maxRest)
			published = last
		}
	}
}

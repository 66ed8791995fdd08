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
	repeat(ctx, func() time.Duration {
		before := s.Store.Holds()
		if !s.hasDueHolds() {
			return idlePause
		}
		begin := time.Now()
		if _, err := s.Cluster.Propose(ctx, raftfsm.NewExpireHolds()); err != nil {
			s.Logger.Debug("holds could not be expired; retrying", "error", err)
			return expiryPause
		}
		if s.Store.Holds().Expired-before.Expired < meter.MaxExpiries {
			return expiryPause
		}
		// The entry was full, so more holds may be due. The leader only rests if someone is publishing.
		last := s.Store.LastID()
		if last == published {
			return 0
		}
		published = last
		return min(expiryRest*time.Since(begin), maxRest)
	})
}

// hasDueHolds reports whether this node leads, and a hold's time is up.
func (s *Service) hasDueHolds() bool {
	holds := s.Store.Holds()
	if holds.Open() == 0 {
		return false
	}
	now, leads := s.Node.Tick()
	return leads && holds.NextDeadline < now
}

// Expire ends all holds and hides all rows whose time is up, if this node leads. Unlike Run, it never rests.
func (s *Service) Expire(ctx context.Context) error {
	for s.hasDueHolds() {
		if _, err := s.Cluster.Propose(ctx, raftfsm.NewExpireHolds()); err != nil {
			return err
		}
	}
	for _, m := range s.Store.Meters() {
		if err := s.advanceHorizon(ctx, &m); err != nil {
			return err
		}
	}
	return nil
}

package metering

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// sweepRows is how many rows one entry removes. Publishers wait for that, which takes about 10 ms.
	sweepRows = 1 << 12
	// sweepEntries is how many such entries a step has at most. That leaves half of a node's proposals to others.
	sweepEntries = 16
)

// sweep records how far the leader has searched one meter for expired rows. A new leader starts at the first row.
type sweep struct {
	// next is the key at which to continue, or nil between two rounds.
	next []byte
	// horizon is the meter's horizon at the start of the last round, if there was one. Each later one needs a round.
	horizon  int64
	hasBegun bool
	// published is the log's last position at the previous step.
	published uint64
}

// removeExpiredRows removes hidden rows while this node leads, until ctx ends.
func (s *Service) removeExpiredRows(ctx context.Context) {
	sweeps := make(map[uint32]sweep)
	repeat(ctx, func() time.Duration {
		// The entries and the deletions take space long before the rows free any.
		if !s.Node.MayBackfill() {
			clear(sweeps)
			return idlePause
		}
		begin := time.Now()
		pause := idlePause
		remaining := make(map[uint32]sweep)
		for _, m := range s.Store.Meters() {
			w := sweeps[m.Number]
			switch err := s.sweepSome(ctx, &m, &w); {
			case err != nil:
				s.Logger.Debug("expired rows could not be removed; retrying", "meter", m.Name, "error", err)
			// A longer rest would only make the next step larger.
			case w.next != nil:
				pause = min(restFactor*time.Since(begin), maxBuildRest)
			}
			remaining[m.Number] = w
		}
		sweeps = remaining
		return pause
	})
}

// sweepSome takes the next step of a sweep, if there is one. An event adds at most one row to a meter, so a step that
// visits two rows for each new event gains on the publishers.
func (s *Service) sweepSome(ctx context.Context, m *meter.State, w *sweep) error {
	last := s.Store.LastID()
	if w.next == nil && (!m.Retention.HasHorizon || w.hasBegun && w.horizon == m.Retention.Horizon) {
		w.published = last
		return nil
	}
	most := min(sweepRows+2*(last-min(last, w.published)), sweepEntries*sweepRows)
	rows, next, err := s.Store.FindExpiredRows(ctx, m, w.next, int(most))
	if err != nil {
		return err
	}
	var proposals errgroup.Group
	for some := range slices.Chunk(rows, sweepRows*store.ExpiredRowBytes(m.Meter)) {
		proposals.Go(func() error {
			_, err := s.Cluster.Propose(ctx, raftfsm.NewRemoveRows(m.Number, some))
			return err
		})
	}
	if err := proposals.Wait(); err != nil {
		return err
	}
	if w.next == nil {
		w.horizon = m.Retention.Horizon
		w.hasBegun = true
	}
	w.next = next
	w.published = last
	return nil
}

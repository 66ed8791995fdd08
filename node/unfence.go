package node

import (
	"context"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
)

// openingTimeout is how long Unfence waits for the log to accept events. The leader learns of the
// change within a second, and may just be elected.
const openingTimeout = 5 * time.Second

// Unfence lets a log that has yielded to a related log continue after all. The other log is fenced
// instead, as soon as it starts and meets this one. The change is on this node's disk when Unfence
// returns, and the other nodes copy it. If the log isn't fenced, Unfence changes nothing.
//
// The error is an [oncelog.ErrRefused] if the other log is accepting events. With force, both logs
// then accept events, and report that.
func (s service) Unfence(ctx context.Context, force bool) (oncelog.Unfenced, error) {
	if err := s.checkOpen(oncelog.ErrNotApplied); err != nil {
		return oncelog.Unfenced{}, err
	}
	other, err := s.guard.Lift(force)
	if err != nil {
		return oncelog.Unfenced{}, err
	}
	if err := s.guard.CheckSaved(); err != nil {
		return oncelog.Unfenced{}, err
	}
	u := oncelog.Unfenced{Cluster: s.dir.Identity().Cluster()}
	if other != uuid.Nil {
		u.InsteadOf = other.String()
	}
	ctx, cancel := context.WithTimeout(ctx, openingTimeout)
	defer cancel()
	u.Accepting = s.guard.Await(ctx) == nil
	return u, nil
}

// Dismiss confirms that a person has repeated the [oncelog.Cluster.LostChanges] with these ids, or
// doesn't need them. This includes all earlier changes of the same logs. Dismiss ignores unknown ids,
// and returns the changes that remain. The confirmation is on this node's disk when Dismiss returns,
// and the other nodes copy it.
func (s service) Dismiss(_ context.Context, ids []string) ([]oncelog.LostChange, error) {
	if err := s.checkOpen(oncelog.ErrNotApplied); err != nil {
		return nil, err
	}
	s.guard.Dismiss(ids)
	if err := s.guard.CheckSaved(); err != nil {
		return nil, err
	}
	return s.guard.Lost(), nil
}

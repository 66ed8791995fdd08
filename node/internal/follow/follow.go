// Package follow lets readers wait for new events.
package follow

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
)

// maxSilence is how long a node can be without a leader before its readers should switch to another
// node, because the other nodes may have continued without it.
const maxSilence = 15 * time.Second

// Waiter waits for new events on a node.
type Waiter struct {
	// Store is a [store.Store].
	Store interface {
		Await(ctx context.Context, topics []string, after uint64) (last uint64, found bool)
	}
	// Raft is a [raft.Raft].
	Raft interface {
		LeaderWithID() (raft.ServerAddress, raft.ServerID)
		LastContact() time.Time
	}
}

// Await waits until an event after a position is stored that q may select, or until ctx ends. It
// returns the position of the newest event. If no such event arrives and the node has had no leader
// for maxSilence, it returns an [oncelog.ErrUnavailable].
func (w *Waiter) Await(ctx context.Context, q oncelog.Query, after uint64) (uint64, error) {
	for {
		bounded, cancel := context.WithTimeout(ctx, maxSilence-w.silence())
		last, found := w.Store.Await(bounded, q.Topics, after)
		cancel()
		if found || ctx.Err() != nil {
			return last, nil
		}
		if w.silence() >= maxSilence {
			return last, fmt.Errorf("%w: this node has heard of no leader for %v", oncelog.ErrUnavailable, maxSilence)
		}
	}
}

// silence returns how long the node has been without a leader.
func (w *Waiter) silence() time.Duration {
	if _, leader := w.Raft.LeaderWithID(); leader != "" {
		return 0
	}
	return time.Since(w.Raft.LastContact())
}

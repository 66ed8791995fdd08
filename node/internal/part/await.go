package part

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/health"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// patience is how long a change waits for all nodes to apply it.
	patience = 3 * time.Second
	// pause is the time between two requests for the nodes' status.
	pause = 50 * time.Millisecond
)

// AwaitMembers implements [Cluster.AwaitMembers]. applied returns the index of the last entry
// that this node has applied. view asks all nodes for their progress, and returns their last responses.
func AwaitMembers(
	ctx context.Context, c Cluster, applied func() uint64, view func(context.Context) (oncelog.Cluster, error),
) (pending []string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// If this node can't catch up, its own index may be too low to prove anything about the others.
	unknown := c.CatchUp(ctx) != nil
	for index := applied(); ; {
		now, err := view(ctx)
		isPending := func(n oncelog.Member) bool { return unknown || n.AppliedIndex < index && n.Status != oncelog.Left }
		pending = nil
		for _, n := range now.Nodes {
			if isPending(n) {
				pending = append(pending, n.Name)
			}
		}
		// A replica that was scaled away would delay every change until it's forgotten.
		if _, present := health.Absent(&now); err == nil && !slices.ContainsFunc(present, isPending) {
			return pending
		}
		if !sleep.For(ctx, pause) {
			return pending
		}
	}
}

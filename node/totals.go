package node

import (
	"context"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
)

// Aggregate returns exact totals of the stored events. It scans them, which only ctx limits.
//
// The error is an [oncelog.ErrInvalidQuery], an [oncelog.ErrTooManyGroups] if the result needs too
// much memory, an [oncelog.ErrQueueFull] if other aggregations are using that memory, an
// [oncelog.ErrUnexpectedCount], an [oncelog.ErrCursorAhead], or one of those of [Node.Events].
func (n *Node) Aggregate(ctx context.Context, a oncelog.Aggregation, c oncelog.Consistency) (oncelog.Totals, error) {
	return n.api.Aggregate(ctx, a, c)
}

// The API only checks this at run time, and would respond with 404.
var _ httpapi.Scanner = service{}

// Scan implements [httpapi.Scanner].
func (s service) Scan(ctx context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error {
	return s.aggregations.Run(ctx, a, use)
}

package node

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/pin"
)

// Aggregate returns exact totals of the stored events. It scans them, which only ctx limits.
//
// The error is an [oncelog.ErrInvalidQuery], an [oncelog.ErrTooManyGroups] if the result needs too
// much memory, an [oncelog.ErrQueueFull] if other aggregations are using that memory, an
// [oncelog.ErrUnexpectedCount], an [oncelog.ErrCursorAhead], or one of those of [Node.Events].
func (n *Node) Aggregate(ctx context.Context, a oncelog.Aggregation, c oncelog.Consistency) (oncelog.Totals, error) {
	return pin.Aggregate(ctx, localLog{n}, a, c)
}

// Review returns warnings about what is probably a mistake in a query, such as a misspelled topic or
// field. Use it next to [Node.Events]; the result of [Node.Aggregate] already has the warnings. They
// reveal nothing about topics outside of visible, unless that is nil.
func (n *Node) Review(ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns) []oncelog.Warning {
	return append(n.aggregations.Review(ctx, a, visible), n.meters.Refusals(&a.Query, visible)...)
}

// localLog implements [pin.Log] with this node's store.
type localLog struct{ n *Node }

func (l localLog) Newest(ctx context.Context, c oncelog.Consistency) (uint64, error) {
	if err := l.n.prepare(ctx, c); err != nil {
		return 0, err
	}
	return l.n.group.Store.LastID(), nil
}

func (l localLog) Now() time.Time { return l.n.agreedTime() }

func (l localLog) Lineage() pin.Lineage {
	return l.n.lineage()
}

func (l localLog) Review(ctx context.Context, a oncelog.Aggregation) []oncelog.Warning {
	return l.n.Review(ctx, a, nil)
}

func (l localLog) Scan(ctx context.Context, a oncelog.Aggregation, use pin.UseTotals) error {
	return l.n.aggregations.Run(ctx, a, use)
}

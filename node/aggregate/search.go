package aggregate

import (
	"context"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Events returns what [store.Store.Events] does. A search for rare events takes turns with the aggregations.
func (r *Runner) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	// Only a filtered query can say where to continue when its time is up. If any other query were slowed
	// down, it could time out on every retry.
	if !q.IsFiltered() {
		return r.store.Events(ctx, q)
	}
	return r.store.PacedEvents(ctx, q, r.cores.run)
}

// Review returns what [query.Review] does. Its searches take turns with the aggregations.
func (r *Runner) Review(ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns) []oncelog.Warning {
	return query.Review(ctx, pacedLog{r.store, r.cores.run}, a, visible)
}

// RunIndex does what [store.Store.RunIndex] does. It takes turns with the aggregations.
func (r *Runner) RunIndex(ctx context.Context) { r.store.RunIndex(ctx, r.buildingPace) }

// pacedLog is a store whose searches all take turns.
type pacedLog struct {
	*store.Store
	pace store.Pace
}

func (l pacedLog) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return l.PacedEvents(ctx, q, l.pace)
}

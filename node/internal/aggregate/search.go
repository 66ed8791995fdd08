package aggregate

import (
	"context"
	"iter"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Events returns what [store.Store.Events] does. A search takes turns with the aggregations.
func (r *Runner) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	// Only a filtered query can say where to continue when its time is up. If any other query were slowed
	// down, it could time out on every retry.
	if !q.IsFiltered() {
		return r.store.Events(ctx, q)
	}
	return func(yield func(oncelog.Record, error) bool) {
		p, isShared := ctx.Value(pacerKey{}).(*pacer)
		if !isShared {
			p = &pacer{cores: r.cores, isList: true}
		}
		if !r.startsWithoutTurn(&q) {
			_ = p.begin(ctx) // If ctx has ended, the search reports that, along with where to continue.
		}
		pacedLog{r.store, p}.Events(ctx, q)(yield)
	}
}

type pacerKey struct{}

// AsOneRead returns a context whose calls of [Runner.Events] share the steps of one small read. They must not run at the
// same time.
func (r *Runner) AsOneRead(ctx context.Context) context.Context {
	return context.WithValue(ctx, pacerKey{}, &pacer{cores: r.cores, isList: true})
}

// startsWithoutTurn reports whether a query looks up a key, or may be from a reader that is up to date.
func (r *Runner) startsWithoutTurn(q *oncelog.Query) bool {
	return q.EventID != "" || q.Order == oncelog.ByID && (q.After > 0 || r.store.LastID() == 0)
}

// Review returns what [query.Review] does. Its searches take turns with the aggregations.
func (r *Runner) Review(
	ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns, purpose query.Purpose,
) ([]oncelog.Warning, error) {
	return query.Review(ctx, reviewedLog{pacedLog{r.store, &pacer{cores: r.cores}}, r.SchemaLists}, a, visible, purpose)
}

// reviewedLog implements [query.Log].
type reviewedLog struct {
	pacedLog
	schemaLists func(topic, path string) bool
}

func (l reviewedLog) SchemaLists(topic, path string) bool { return l.schemaLists(topic, path) }

// RunIndex does what [store.Store.RunIndex] does. It takes turns with the aggregations.
func (r *Runner) RunIndex(ctx context.Context) { r.store.RunIndex(ctx, r.buildingPace) }

// pacedLog is a store whose searches are the steps of one read.
type pacedLog struct {
	*store.Store
	pacer *pacer
}

func (l pacedLog) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		defer l.pacer.pause()
		for record, err := range l.PacedEvents(ctx, q, l.pacer.run) {
			l.pacer.pause() // yield may wait for a client
			if !yield(record, err) {
				return
			}
		}
	}
}

package httpapi_test

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// endlessLog works on each query until its context ends.
type endlessLog struct {
	*fakeScanner
	reviews bool
	working atomic.Int64
}

func (l *endlessLog) work(ctx context.Context) error {
	l.working.Add(1)
	defer l.working.Add(-1)
	<-ctx.Done()
	return context.Cause(ctx)
}

func (l *endlessLog) Events(ctx context.Context, q oncelog.Query, c oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	if q.Source == "" && !q.IsFiltered() {
		return l.fakeScanner.Events(ctx, q, c)
	}
	return func(yield func(oncelog.Record, error) bool) { yield(oncelog.Record{}, l.work(ctx)) }
}

func (l *endlessLog) Scan(ctx context.Context, _ oncelog.Aggregation, _ func(oncelog.Totals, iter.Seq[oncelog.Row]) error) error {
	return l.work(ctx)
}

func (l *endlessLog) Review(ctx context.Context, _ oncelog.Aggregation, _ oncelog.TopicPatterns, _ query.Purpose) ([]oncelog.Warning, error) {
	if l.reviews {
		_ = l.work(ctx)
	}
	return nil, nil
}

func (l *endlessLog) ReadMeter(
	ctx context.Context, _ string, _ oncelog.Consistency,
	_ func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error), _ func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	return l.work(ctx)
}

func TestAQueryStopsSoonAfterItsClientHasLeft(t *testing.T) {
	t.Parallel()
	for _, target := range []string{
		"/events?source=rare", "/events?source=rare&limit=5", "/events?where=rare&order=timestamp", "/aggregate?source=rare",
		"/meters/tokens/totals",
	} {
		for _, reviews := range []bool{false, true} {
			for _, patience := range []time.Duration{time.Millisecond, 1500 * time.Millisecond} {
				synctest.Test(t, func(t *testing.T) {
					log := &endlessLog{fakeScanner: newScanner(numbered(3)...), reviews: reviews}
					conn := servePipes(t, log.fakeLog, func(c *httpapi.Config) { c.Log, c.Meters = log, log }).dial()
					send(t, conn, "GET "+target+" HTTP/1.1\r\nHost: x\r\n\r\n")
					time.Sleep(patience)
					require.EqualValues(t, 1, log.working.Load(), target)
					require.NoError(t, conn.Close())
					time.Sleep(50 * time.Millisecond)
					require.Zero(t, log.working.Load(), "%s, left after %v, in the review: %t", target, patience, reviews)
				})
			}
		}
	}
}

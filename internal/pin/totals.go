package pin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Log is one node's copy of the log.
type Log interface {
	// Newest waits until the node has what c demands, and returns the position of its newest event. It
	// limits how long it waits.
	Newest(ctx context.Context, c oncelog.Consistency) (uint64, error)
	// Lineage returns the log's lineage as the node knows it now.
	Lineage() Lineage
	// Review returns what [query.Review] does.
	Review(ctx context.Context, a oncelog.Aggregation, purpose query.Purpose) ([]oncelog.Warning, error)
	// Scan computes the totals of the events that the node has, and returns the error of use.
	Scan(ctx context.Context, a oncelog.Aggregation, use UseTotals) error
}

// nowOf returns the time of a log that has its own clock, or else the machine's.
func nowOf(l Log) time.Time {
	if clock, ok := l.(interface{ Now() time.Time }); ok {
		return clock.Now()
	}
	return time.Now()
}

// UseTotals receives the result of a scan. The rows are not in totals.Rows: it can read them from
// rows until it returns, and each row is valid until the next one is yielded.
type UseTotals = func(totals oncelog.Totals, rows iter.Seq[oncelog.Row]) error

// Scan computes totals with everything that makes them checkable: it fixes the last position, checks
// the log and the expected count, rejects mistakes, and adds the permalink and the warnings. Only ctx
// limits the scan itself.
func Scan(ctx context.Context, l Log, a oncelog.Aggregation, c oncelog.Consistency, use UseTotals) error {
	asked := a
	a = asked.Unquoted()
	if err := a.Validate(); err != nil {
		return err
	}
	if err := query.CheckAggregate(a); err != nil {
		return err
	}
	// A saved permalink must keep returning its rows, and its count shows that no event is missing.
	if asked.IsPermalink() {
		a.SkipInvalid = true
		a.Whole = cmp.Or(a.Whole, oncelog.Newest)
	} else if err := query.CheckSelection(a.Where, a.Since, a.Until); err != nil {
		return err
	}
	if err := pinQuery(ctx, l, &a.Query, c); err != nil {
		return err
	}
	if a.Empty && !a.Since.IsZero() && a.Until.IsZero() && a.EmptyUntil.IsZero() {
		// "The last hour" ends now, even if its events end earlier. Setting Until would leave out events
		// from clocks that are ahead.
		a.EmptyUntil = nowOf(l)
	}
	warnings, err := l.Review(ctx, asked, purposeOf(&asked)) // only now: before it had caught up, the node could miss a new topic
	if err != nil {
		return err
	}
	err = scanKept(ctx, l, &a, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		if a.Expect != nil && *a.Expect != t.Count {
			return unexpectedCount(*a.Expect, &t)
		}
		t.Log = a.Log
		t.Through = a.Before - 1
		t.Permalink = permalink(a, t.Count)
		// The order of the functions depends on how a request was written.
		slices.SortFunc(t.Skipped, func(x, y oncelog.Skipped) int { return strings.Compare(x.Field, y.Field) })
		if t.Count > 0 {
			warnings = slices.DeleteFunc(warnings, query.ExplainsNoMatch)
		}
		t.Warnings = slices.Concat(warnings, query.LastSecondWarnings(a.Since, a.Until, a.Zone), t.Warnings)
		return use(t, rows)
	})
	if errors.Is(err, context.DeadlineExceeded) && wire.ProblemOf(err).Code == wire.CodeInternal {
		return fmt.Errorf("%w: %w", oncelog.ErrUnavailable, err) // running out of time isn't a failure of the node
	}
	return err
}

func purposeOf(a *oncelog.Aggregation) query.Purpose {
	switch {
	case a.IsPermalink():
		return query.ForAdvice
	case a.After > 0 || a.Before > 0 && a.Log != "": // it builds on an earlier response
		return query.ForContinuing
	}
	return query.ForTotal
}

// pinQuery waits until the node has what c demands, and then makes q select the same events at any
// node and any later time: it ends at the newest event, and names this log.
func pinQuery(ctx context.Context, l Log, q *oncelog.Query, c oncelog.Consistency) error {
	newest, err := l.Newest(ctx, c)
	if err != nil {
		return err
	}
	at := Place{Log: q.Log, Read: q.After, Seen: q.After}
	if q.After == oncelog.Newest {
		q.After = newest
		at.Read = 0
		at.Seen = 0
	}
	// Unlike a reader, who has only seen the events up to its position, a total depends on all events
	// of its range.
	if q.Before > 0 {
		at.Seen = max(at.Seen, q.Before-1)
	}
	lineage := l.Lineage() // only now: catching up may have applied a restore
	switch shared, err := lineage.shared(at, c); {
	case err != nil:
		return err
	case at.Seen > shared: // Check would advise continuing, which only a reader can do
		return problem(&oncelog.CursorAheadError{Last: shared, Log: lineage.Own()},
			"the log was restored or recovered: these totals depend on its events up to position %d, "+
				"but it kept them only up to %d", at.Seen, shared)
	case at.Read > newest && c == oncelog.Linearizable:
		return lineage.AheadError(newest, at.Read)
	}
	q.Log = lineage.Own()
	// A stale node may be behind q.After. A total that ended earlier would make the client count some
	// events twice when it continues.
	if end := max(newest, q.After) + 1; q.Before == 0 || q.Before > end {
		q.Before = end
	}
	return nil
}

// permalink returns the query that repeats a pinned aggregation, which has found count events.
// Events can only disappear from its range, so the same count means the same events.
func permalink(a oncelog.Aggregation, count uint64) string {
	a.Expect = &count
	a.Whole = 0           // it would also fail after removals that don't change the result
	a.Partial = false     // a permalink implies it
	a.SkipInvalid = false // a permalink implies it
	return "?" + wire.AggregationParameters(&a, oncelog.Linearizable).Encode()
}

// unexpectedCount returns the error for totals that don't have the expected number of events.
func unexpectedCount(expected uint64, t *oncelog.Totals) error {
	const remedy = "leave out expect to get the totals of the remaining events"
	mismatch := fmt.Sprintf("the number of matching events is %d instead of %d", t.Count, expected)
	switch {
	case t.Removed > 0:
		return problem(oncelog.ErrTrimmed,
			"%s, and retention has removed %d from these topics; %s", mismatch, t.Removed, remedy)
	case t.Erased > 0:
		return problem(oncelog.ErrUnexpectedCount,
			"%s, and %d of the selected events were erased; %s", mismatch, t.Erased, remedy)
	}
	return problem(oncelog.ErrUnexpectedCount,
		"%s; if it was right earlier, the request or the token now selects other events", mismatch)
}

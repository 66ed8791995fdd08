//go:build long

package benchmarks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// The benchmarks of holds work like those of meters:
//
//	go test -tags long ./cluster/e2e/benchmarks -run '^$' -bench Hold -benchtime 5x -timeout 0

// A hold and its settlement for one customer, from 64 callers, next to a PostgreSQL that does the same in
// two durable transactions. The rates count pairs.
func BenchmarkHoldNextToPostgres(b *testing.B) {
	s, conns := startSubject(b, nodetest.Program(b), 3), startPostgres(b, holdsSQL)
	s.create(b, tokensMeter)
	var alone, crowded latencies
	sql, single, many, goClient := sqlHolds(conns), s.pairs(1, &alone), s.pairs(callers, &crowded), s.goPairs()
	inTurns(b, sql, single, many, goClient)
	reportRatio(b, "http", many, "postgres", sql)
	reportRatio(b, "go", goClient, "postgres", sql)
	alone.report(b, "1")
	crowded.report(b, "64")
}

// Publishing while 500,000 customers each have an open hold, next to a cluster without holds.
func BenchmarkHoldsOpen(b *testing.B) {
	holding, plain := startSubject(b, nodetest.Program(b), 3), startSubject(b, nodetest.Program(b), 3)
	holding.create(b, tokensMeter)
	plain.create(b, tokensMeter)
	term := holding.term(b)
	holding.holdAll(b, func() time.Duration { return oncelog.MaxHoldTTL })
	batches, plainBatches := holding.batches(manyCustomers), plain.batches(manyCustomers)
	singles, plainSingles := holding.singles(manyCustomers, plenty), plain.singles(manyCustomers, plenty)
	inTurns(b, batches, plainBatches, singles, plainSingles)
	reportRatio(b, "batches", batches, "plain-batches", plainBatches)
	reportRatio(b, "singles", singles, "plain-singles", plainSingles)
	b.ReportMetric(float64(holding.term(b)-term), "elections")
	b.ReportMetric(holding.peakMiB(b), "MiB-peak")
	b.ReportMetric(plain.peakMiB(b), "MiB-peak-plain")
}

// Publishing while 500,000 holds expire at the same moment, and right afterwards. Each round places them
// again.
func BenchmarkHoldsExpire(b *testing.B) {
	s := startSubject(b, nodetest.Program(b), 3)
	s.create(b, tokensMeter)
	term, during, after := s.term(b), s.batches(manyCustomers), s.batches(manyCustomers)
	for b.Loop() {
		due := time.Now().Add(time.Duration(benchSize(b, "ONCELOG_HOLD_SECONDS", 20)) * time.Second)
		s.holdAll(b, func() time.Duration { return time.Until(due) })
		require.NoError(b, s.awaitOpenHolds(b.Context(), func(open int) bool { return open < oncelog.MaxHolds }))
		expiring, expired := context.WithCancelCause(b.Context())
		go func() { expired(s.awaitOpenHolds(b.Context(), func(open int) bool { return open == 0 })) }()
		require.NoError(b, during.run(expiring))
		require.Equal(b, context.Canceled, context.Cause(expiring))
		after.runFor(b, turnLength(b))
	}
	reportRatio(b, "during", during, "after", after)
	b.ReportMetric(during.took.Seconds()/float64(b.N), "s-to-expire")
	b.ReportMetric(float64(s.term(b)-term), "elections")
	b.ReportMetric(s.peakMiB(b), "MiB-peak")
}

func appendHold(dst []byte, event int64, customers int, ttl time.Duration) []byte {
	dst = appendEvent(dst, event, customers, plenty)
	return append(strconv.AppendFloat(append(dst[:len(dst)-1], `,"holder":"h","ttl":`...), ttl.Seconds(), 'f', 3, 64), '}')
}

// holdAll places the maximum number of holds, each for its own customer.
func (s *subject) holdAll(b *testing.B, ttl func() time.Duration) {
	w := s.posting(1, oncelog.MaxBatchHolds, "/holds/batch", func(dst []byte) []byte {
		for range oncelog.MaxBatchHolds {
			dst = appendHold(append(dst, ','), s.sent.Add(1), oncelog.MaxHolds, ttl())
		}
		dst[0] = '['
		return append(dst, ']')
	})
	w.most = oncelog.MaxHolds
	require.NoError(b, w.run(b.Context()), "if the ttl is too short, raise ONCELOG_HOLD_SECONDS")
	ctx, cancel := context.WithTimeout(b.Context(), rig.Patience)
	defer cancel()
	require.NoError(b, s.awaitOpenHolds(ctx, func(open int) bool { return open == oncelog.MaxHolds }))
}

// awaitOpenHolds waits until the number of open holds at the first node meets a condition.
func (s *subject) awaitOpenHolds(ctx context.Context, isMet func(open int) bool) error {
	for metric := regexp.MustCompile(`(?m)^oncelog_holds_open (.*)`); sleep.For(ctx, 500*time.Millisecond); {
		res, err := http.Get(s.Nodes()[0].URL() + "/metrics")
		if err != nil {
			return err
		}
		text, err := io.ReadAll(res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil {
			return err
		}
		if open, err := strconv.ParseFloat(string(metric.FindSubmatch(text)[1]), 64); err != nil || isMet(int(open)) {
			return err
		}
	}
	return ctx.Err()
}

// pairs places and settles holds of one customer, with one request for each step.
func (s *subject) pairs(workers int, holds *latencies) *workload {
	return s.connected(workers, 1, func(c *bareConn) error {
		event, begin := s.sent.Add(1), time.Now()
		if err := c.post("/holds", func(dst []byte) []byte { return appendHold(dst, event, 1, time.Minute) }); err != nil {
			return err
		}
		holds.add(time.Since(begin))
		return c.post("/publish", func(dst []byte) []byte { return appendEvent(dst, event, 1, "") })
	})
}

// goPairs is pairs through one Go client.
func (s *subject) goPairs() *workload {
	return &workload{workers: callers, size: 1, work: func(ctx context.Context, _ int, more func() bool) (err error) {
		e := oncelog.Event{Topic: rig.UsageTopic, Source: "api"}
		for e.Timestamp, err = time.Parse(time.RFC3339, usageTime); err == nil && more(); {
			event := s.sent.Add(1)
			e.EventID, e.Payload = fmt.Sprint("r", event), appendUsage(e.Payload[:0], event, 1)
			if _, err = s.log.Hold(ctx, oncelog.NewHold(e, oncelog.Limits{"tokens": plenty})); err == nil {
				_, err = s.log.Publish(ctx, e)
			}
		}
		return err
	}}
}

type latencies struct {
	mu  sync.Mutex
	all []time.Duration
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, d)
}

func (l *latencies) report(b *testing.B, callers string) {
	slices.Sort(l.all)
	b.ReportMetric(l.all[len(l.all)/2].Seconds()*1000, "ms-p50-of-"+callers)
	b.ReportMetric(l.all[len(l.all)*99/100].Seconds()*1000, "ms-p99-of-"+callers)
}

// One row is both the hold and, once it's settled, the event. So PostgreSQL does as little as it can.
const holdsSQL = `
CREATE TABLE requests (id text PRIMARY KEY, customer text NOT NULL, amount bigint NOT NULL, held_until timestamptz);
CREATE TABLE totals (customer text PRIMARY KEY, total bigint NOT NULL, held bigint NOT NULL);
INSERT INTO totals VALUES ('c0', 0, 0);
CREATE FUNCTION hold(request text, spender text, estimate bigint, most bigint, OUT rest bigint) AS $$
BEGIN
	INSERT INTO requests VALUES (request, spender, estimate, now() + '1 minute') ON CONFLICT DO NOTHING;
	IF FOUND THEN
		UPDATE totals SET held = held + estimate WHERE customer = spender AND total + held + estimate <= most
		RETURNING most - total - held INTO rest;
	END IF;
END $$ LANGUAGE plpgsql;
CREATE FUNCTION settle(request text, spender text, used bigint, OUT after bigint) AS $$
DECLARE estimate bigint;
BEGIN
	SELECT amount INTO estimate FROM requests WHERE id = request AND held_until IS NOT NULL FOR UPDATE;
	IF FOUND THEN
		UPDATE requests SET amount = used, held_until = NULL WHERE id = request;
		UPDATE totals SET total = total + used, held = held - estimate WHERE customer = spender RETURNING total INTO after;
	END IF;
END $$ LANGUAGE plpgsql;
ANALYZE totals`

func sqlHolds(conns []*pgx.Conn) *workload {
	var sent atomic.Int64
	return &workload{workers: callers, size: 1, work: func(ctx context.Context, i int, more func() bool) (err error) {
		for err == nil && more() {
			var result int64 // it can't be null, so anything but a success is an error
			event := sent.Add(1)
			request := fmt.Sprint("r", event)
			if err = conns[i].QueryRow(ctx, "SELECT hold($1, 'c0', $2, "+plenty+")", request, event%997).Scan(&result); err == nil {
				err = conns[i].QueryRow(ctx, "SELECT settle($1, 'c0', $2)", request, event%997).Scan(&result)
			}
		}
		return err
	}}
}

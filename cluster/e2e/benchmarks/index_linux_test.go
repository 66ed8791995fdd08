//go:build long

package benchmarks

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// publishingLoads measure what a feature costs publishers.
var publishingLoads = map[string]func(*subject) *workload{
	"batches": func(s *subject) *workload { return s.batches(manyCustomers) },
	"singles": func(s *subject) *workload { return s.singles(manyCustomers, "") },
}

// Publishing on three nodes with the index, next to three without.
func BenchmarkIndexPublishing(b *testing.B) {
	for name, newWorkload := range publishingLoads {
		b.Run(name, func(b *testing.B) {
			indexed := newWorkload(startSubject(b, nodetest.Program(b), 3, `index = ["customer"]`))
			plain := newWorkload(startSubject(b, nodetest.Program(b), 3))
			inTurns(b, indexed, plain)
			reportRatio(b, "index", indexed, "plain", plain)
		})
	}
}

// One customer's events and totals from a node with the index, a node without, and PostgreSQL with a B-tree.
// A further node has as many events of each customer, but only a tenth of the customers.
func BenchmarkIndexQueries(b *testing.B) {
	events := benchSize(b, eventsVariable, 20_000_000)
	plain, indexed := startWithCalls(b, events, manyCustomers), startWithCalls(b, events, manyCustomers)
	small := startWithCalls(b, events/10, manyCustomers/10)
	sql := sqlCalls{startPostgres(b, fmt.Sprintf(callsSQL, manyCustomers, events))[0]}
	small.restartWithIndex(b, "customer")
	plain.restartWithIndex(b)
	took := indexed.restartWithIndex(b, "customer")
	b.Logf("indexed in %.1f s, with %.2f bytes per event and %.0f MiB; %.0f MiB without the index",
		took.Seconds(), indexed.indexBytes(b)/float64(events), indexed.peakMiB(b), plain.peakMiB(b))

	for _, c := range []struct {
		name, customer string
		ask            func(callLog, context.Context, string) (int, error)
		want           int
	}{
		{"newest", "", callLog.newest, 50},
		{"newest-away", "away", callLog.newest, 1},
		{"total", "", callLog.byModel, models},
		{"total-large", "large", callLog.byModel, models},
	} {
		b.Run(c.name, func(b *testing.B) {
			var loads []*workload
			for _, log := range []callLog{indexed, plain, sql, small} {
				loads = append(loads, askingFor(c.customer, c.want, func(ctx context.Context, customer string) (int, error) {
					return c.ask(log, ctx, customer)
				}))
			}
			index, scan, postgres, tenth := loads[0], loads[1], loads[2], loads[3]
			inTurns(b, loads...)
			reportRatio(b, "index", index, "scan", scan)
			reportRatio(b, "index", index, "postgres", postgres)
			reportRatio(b, "index", index, "tenth", tenth)
		})
	}
}

// callLog answers what a usage page asks. Both methods return the number of rows.
type callLog interface {
	newest(ctx context.Context, customer string) (int, error)
	byModel(ctx context.Context, customer string) (int, error)
}

// askingFor asks about a customer, or about one after another if that is "".
func askingFor(customer string, want int, ask func(context.Context, string) (int, error)) *workload {
	var n int64
	return &workload{workers: 1, size: 1, work: func(ctx context.Context, _ int, more func() bool) error {
		for ; more(); n++ {
			if rows, err := ask(ctx, cmp.Or(customer, customerOf(n, manyCustomers/10))); err != nil || rows != want {
				return cmp.Or(err, fmt.Errorf("%d rows instead of %d", rows, want))
			}
		}
		return nil
	}}
}

const models = 7

// startWithCalls starts a node and fills it. The first event belongs to the customer "away", and every tenth
// to "large". The other customers take turns, so no two events of one are in the same block.
func startWithCalls(b *testing.B, events, customers int) *subject {
	s := startSubject(b, nodetest.Program(b), 1)
	first := rig.Event(rig.UsageTopic, "r0")
	first.Payload = []byte(`{"customer":"away"}`)
	_, err := s.log.Publish(b.Context(), first)
	require.NoError(b, err)
	w := s.posting(batchers, batchEvents, "/publish/batch", func(dst []byte) []byte {
		last := s.sent.Add(batchEvents)
		for n := last - batchEvents + 1; n <= last; n++ {
			customer := "large"
			if n%10 != 0 {
				customer = customerOf(n-n/10, customers)
			}
			dst = fmt.Appendf(dst, `,{"topic":"`+rig.UsageTopic+`","event_id":"r%d","timestamp":"`+usageTime+`","source":"api",`+
				`"payload":{"customer":%q,"model":"m%d","status":200,"tokens":%d}}`, n, customer, n%models, n%997)
		}
		dst[0] = '['
		return append(dst, ']')
	})
	w.most = int64(events)
	require.NoError(b, w.run(b.Context()))
	return s
}

// restartWithIndex returns how long it takes from the start until the node has indexed its events.
func (s *subject) restartWithIndex(b *testing.B, fields ...string) time.Duration {
	n := s.Nodes()[0]
	require.NoError(b, n.Stop(b.Context()))
	rig.Spec(n).Index = fields
	begin := time.Now()
	require.NoError(b, s.Start(b.Context()))
	for len(fields) > 0 && rig.IndexedThrough(b.Context(), n) < uint64(s.sent.Load()) {
		require.NoError(b, n.Err())
		sleep.For(b.Context(), 100*time.Millisecond)
	}
	return time.Since(begin)
}

func (s *subject) indexBytes(b *testing.B) (size float64) {
	require.NoError(b, rig.WalkFiles(filepath.Join(s.Nodes()[0].Dir(), "store", "index"), func(_ string, d fs.DirEntry) error {
		info, err := d.Info()
		if err == nil {
			size += float64(info.Size())
		}
		return err
	}))
	return size
}

func callsOf(customer string) oncelog.Query {
	return oncelog.Query{Topics: []string{rig.UsageTopic}, Where: []string{"customer=" + customer}}
}

func (s *subject) newest(ctx context.Context, customer string) (n int, err error) {
	q := callsOf(customer)
	q.Order, q.Limit = oncelog.ByIDDescending, 50
	for _, err = range s.log.Events(ctx, q, oncelog.Linearizable) {
		n++
	}
	return n, err
}

func (s *subject) byModel(ctx context.Context, customer string) (int, error) {
	a := oncelog.Aggregation{Query: callsOf(customer), By: []string{"model"}, Functions: tokensMeter.Aggregation().Functions}
	totals, err := s.log.Aggregate(ctx, a, oncelog.Linearizable)
	return len(totals.Rows), err
}

// callsSQL creates the events of startWithCalls.
const callsSQL = `
CREATE UNLOGGED TABLE calls AS
SELECT n AS id, 'r' || n AS event_id, timestamptz '` + usageTime + `' AS timestamp, jsonb_build_object(
	'customer', CASE WHEN n = 0 THEN 'away' WHEN n %% 10 = 0 THEN 'large' ELSE 'c' || (n - n / 10) * 15485863 %% %d END,
	'model', 'm' || n %% 7, 'status', 200, 'tokens', n %% 997) AS payload
FROM generate_series(0::bigint, %d) n;
CREATE INDEX ON calls ((payload->>'customer'), id);
ANALYZE`

type sqlCalls struct{ *pgx.Conn }

func (c sqlCalls) newest(ctx context.Context, customer string) (int, error) {
	return c.rows(ctx, `SELECT * FROM calls WHERE payload->>'customer' = $1 ORDER BY id DESC LIMIT 50`, customer)
}

func (c sqlCalls) byModel(ctx context.Context, customer string) (int, error) {
	return c.rows(ctx, `SELECT payload->>'model', count(*), sum((payload->'tokens')::numeric) FROM calls
		WHERE payload->>'customer' = $1 GROUP BY 1`, customer)
}

// rows doesn't prepare the statement, so that the large customer gets a plan of its own.
func (c sqlCalls) rows(ctx context.Context, sql, customer string) (int, error) {
	tag, err := c.Exec(ctx, sql, pgx.QueryExecModeExec, customer)
	return int(tag.RowsAffected()), err
}

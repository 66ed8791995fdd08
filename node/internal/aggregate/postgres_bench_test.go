package aggregate

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// BenchmarkNextToPostgreSQL runs the same query over the same events in both systems, in turns, and
// checks that they agree. Both read files that the operating system has cached.
func BenchmarkNextToPostgreSQL(b *testing.B) {
	n := *benchEvents
	conn := usageTable(b, n)
	stores := map[int]*store.Store{1000: usageStore(b, n, 1000), 1: usageStore(b, n/5, 1)}
	backendCPU := func() (used time.Duration) { // 0 except on Linux
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", conn.PgConn().PID()))
		_, _ = fmt.Sscan(string(stat), &used)
		return used
	}
	for _, cores := range []int{1, 2} {
		for _, where := range []string{"status<400", "status=999"} {
			b.Run(fmt.Sprintf("cores=%d/%s", cores, where), func(b *testing.B) {
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
				// Without DISCARD, PostgreSQL would keep using the plan for one core.
				_, err := conn.Exec(b.Context(), fmt.Sprintf("SET max_parallel_workers_per_gather = %d; DISCARD PLANS", cores-1))
				require.NoError(b, err)
				batches, singles := NewRunner(stores[1000]), NewRunner(stores[1])
				for b.Loop() {
					var ours, singly, theirs timings
					for range rounds {
						var got, want digest
						theirs.add(backendCPU, func() { want = billingInPostgreSQL(b, conn, where) })
						ours.add(cpuTime, func() { got = mustDigest(b, batches, billing(where)) })
						singly.add(cpuTime, func() { mustDigest(b, singles, billing(where)) })
						require.Equal(b, want, got)
					}
					millions := float64(n) / 1e6
					b.ReportMetric(millions/median(ours.elapsed), "M/s")
					b.ReportMetric(millions/5/median(singly.elapsed), "M/s-in-blocks-of-one")
					b.ReportMetric(millions/median(theirs.elapsed), "M/s-PostgreSQL")
					b.ReportMetric(median(theirs.elapsed)/median(ours.elapsed), "times-PostgreSQL")
					if cores == 1 && median(theirs.cpu) > 0 { // with more cores, other processes help
						b.ReportMetric(millions/median(ours.cpu), "M/cpu-s")
						b.ReportMetric(millions/5/median(singly.cpu), "M/cpu-s-in-blocks-of-one")
						b.ReportMetric(millions/median(theirs.cpu), "M/cpu-s-PostgreSQL")
					}
				}
			})
		}
	}
}

// usageTable starts PostgreSQL with n usage events in the table "events".
func usageTable(b *testing.B, n int) *pgx.Conn {
	conn, err := pgx.Connect(b.Context(), postgrestest.Start(b))
	require.NoError(b, err)
	b.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	exec := func(sql string) {
		_, err := conn.Exec(b.Context(), sql)
		require.NoError(b, err)
	}
	exec("CREATE UNLOGGED TABLE events (topic text, event_id text, timestamp timestamptz, source text, payload jsonb)")
	event := usage(n)
	_, err = conn.CopyFrom(b.Context(), pgx.Identifier{"events"}, []string{"topic", "event_id", "timestamp", "source", "payload"},
		pgx.CopyFromSlice(n, func(i int) ([]any, error) {
			e := event(i)
			return []any{e.Topic, e.EventID, e.Timestamp, e.Source, []byte(e.Payload)}, nil
		}))
	require.NoError(b, err)
	// Without statistics on the groups, the planner expects millions of them, and sorts the events.
	exec("CREATE STATISTICS groups ON (date_trunc('day', timestamp AT TIME ZONE 'UTC')), (payload->>'customer') FROM events")
	exec("VACUUM ANALYZE events")
	exec("SET work_mem = '256MB'")
	return conn
}

// billingInPostgreSQL runs the query of [billing] with a condition on the status.
func billingInPostgreSQL(b *testing.B, conn *pgx.Conn, where string) (d digest) {
	rows, err := conn.Query(b.Context(), `
		SELECT date_trunc('day', timestamp AT TIME ZONE 'UTC'), payload->>'customer', count(*), sum((payload->'tokens')::numeric)
		FROM events WHERE topic = 'usage' AND (payload->'status')::numeric`+where[len("status"):]+` GROUP BY 1, 2 ORDER BY 1, 2`)
	require.NoError(b, err)
	var sum int64
	_, err = pgx.ForEachRow(rows, []any{nil, nil, nil, &sum}, func() error {
		d.rows, d.total = d.rows+1, d.total+sum
		return nil
	})
	require.NoError(b, err)
	return d
}

//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
)

const backlogRows = 1_000_000

// A relay sends a backlog of a million rows with payloads of 200 bytes, in turns with one statement that only moves them.
func BenchmarkRelayBacklog(b *testing.B) {
	r := newRelayRig(b)
	var moving, relaying time.Duration
	var peak uint64
	for b.Loop() {
		r.fill(backlogRows, smallPayload)
		begun := time.Now()
		r.db.Query(`WITH moved AS (DELETE FROM oncelog_outbox RETURNING id, topic, event_id, "timestamp", source, payload, id)
			INSERT INTO oncelog_outbox_sent (id, topic, event_id, "timestamp", source, payload, position) TABLE moved`)
		moving += time.Since(begun)
		r.fill(backlogRows, smallPayload)
		took, used := r.drain()
		relaying += took
		peak = max(peak, used)
	}
	b.ReportMetric(float64(b.N*backlogRows)/relaying.Seconds(), "rows/s")
	b.ReportMetric(float64(b.N*backlogRows)/moving.Seconds(), "sql-rows/s")
	b.ReportMetric(moving.Seconds()/relaying.Seconds(), "of-sql")
	b.ReportMetric(float64(peak)/(1<<20), "MiB")
	b.ReportMetric(r.number(`SELECT pg_total_relation_size('oncelog_outbox_sent')`)/backlogRows, "B/kept-row")
}

// A relay sends 300 payloads of 1 MiB.
func BenchmarkRelayLargePayloads(b *testing.B) {
	const rows = 300
	r := newRelayRig(b)
	var peak uint64
	for b.Loop() {
		r.fill(rows, `(SELECT jsonb_build_object('a', left(string_agg(md5(i::text), ''), 1048568)) FROM generate_series(1, 32768) AS i)`)
		_, used := r.drain()
		peak = max(peak, used)
	}
	b.ReportMetric(float64(peak)/(1<<20), "MiB")
}

// A service commits 200 rows per second for 20 s. The delay is from just before a commit until a live stream has its event.
func BenchmarkRelayDelay(b *testing.B) {
	b.Run("plain", func(b *testing.B) { newRelayRig(b).measureDelay() })
	b.Run("old-transaction", func(b *testing.B) {
		r := newRelayRig(b)
		r.fill(backlogRows, smallPayload)
		require.NoError(b, r.connect().Exec(b.Context(), `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`).Close())
		r.db.Query(`DELETE FROM oncelog_outbox`)
		r.measureDelay()
	})
}

// A service commits one row at a time, in turns to the tables of the last release and to today's.
func BenchmarkOutboxInsert(b *testing.B) {
	const rows = 200
	r := newRelayRig(b)
	r.createTables(releases.Last.Build(b), "--table=earlier")
	conn := r.connect()
	took := make(map[string]time.Duration)
	for b.Loop() {
		for _, table := range []string{"earlier", "oncelog_outbox"} {
			begun := time.Now()
			for range rows {
				require.NoError(b, conn.Exec(b.Context(), loneInsert(table)).Close())
			}
			took[table] += time.Since(begun)
		}
	}
	b.ReportMetric(float64(b.N*rows)/took["oncelog_outbox"].Seconds(), "rows/s")
	b.ReportMetric(took["earlier"].Seconds()/took["oncelog_outbox"].Seconds(), "of-earlier")
}

func loneInsert(table string) string {
	return `INSERT INTO ` + table + ` (topic, payload) VALUES ('order', '{"note": "` + strings.Repeat("x", 189) + `"}')`
}

// smallPayload has 200 bytes as JSON.
const smallPayload = `jsonb_build_object('customer', 'c' || 1000 + n % 9000, 'total', 10 + n % 90, 'note', left(repeat(md5(n::text), 5), 159))`

// relayRig is one node, and a database that syncs its commits.
type relayRig struct {
	*testing.B
	db    *postgrestest.Server
	nodes *cluster.Cluster
	log   *client.Client
}

func newRelayRig(b *testing.B) *relayRig {
	r := &relayRig{B: b, db: postgrestest.New(b), nodes: rig.Start(b, nodetest.Program(b), cluster.Options{Nodes: 1})}
	r.log = r.nodes.Nodes()[0].Client()
	r.db.Set("fsync", "on")
	r.createTables(nodetest.Program(b))
	return r
}

func (r *relayRig) createTables(program string, flags ...string) {
	schema, err := exec.CommandContext(r.Context(), program, append([]string{"relay", "schema"}, flags...)...).Output()
	require.NoError(r, err)
	r.db.Query(string(schema))
}

func (r *relayRig) connect() *pgconn.PgConn {
	conn, err := pgconn.Connect(r.Context(), r.db.Database)
	require.NoError(r, err)
	r.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (r *relayRig) number(sql string) float64 {
	n, err := strconv.ParseFloat(r.db.Query(sql), 64)
	require.NoError(r, err)
	return n
}

// fill replaces all rows with a backlog.
func (r *relayRig) fill(rows int, payload string) {
	r.db.Query(fmt.Sprintf(`TRUNCATE oncelog_outbox, oncelog_outbox_sent;
		INSERT INTO oncelog_outbox (topic, payload) SELECT 'order', %s FROM generate_series(1, %d) AS n`, payload, rows))
	r.db.Query(`CHECKPOINT`)
}

// start starts a relay. stop returns its peak memory.
func (r *relayRig) start() (stop func() (peakBytes uint64)) {
	cmd := exec.CommandContext(r.Context(), nodetest.Program(r), "relay", "--from", r.db.URL("postgres"), "--targets", r.nodes.Targets()[0])
	cmd.Stderr = os.Stderr
	require.NoError(r, cmd.Start())
	return func() uint64 {
		process, err := procfs.NewProc(cmd.Process.Pid)
		require.NoError(r, err)
		status, err := process.NewStatus()
		require.NoError(r, err)
		require.NoError(r, cmd.Process.Signal(os.Interrupt))
		require.NoError(r, cmd.Wait())
		return status.VmHWM
	}
}

// drain runs a relay until the last row is sent.
func (r *relayRig) drain() (took time.Duration, peakBytes uint64) {
	conn, last := r.connect(), r.db.Query(`SELECT max(id) FROM oncelog_outbox`)
	begun, stop := time.Now(), r.start()
	for len(conn.ExecParams(r.Context(), `SELECT FROM oncelog_outbox WHERE id = `+last, nil, nil, nil, nil).Read().Rows) > 0 {
		time.Sleep(50 * time.Millisecond)
		require.Less(r, time.Since(begun), 10*time.Minute)
	}
	took, peakBytes = time.Since(begun), stop()
	require.Zero(r, r.number(`SELECT count(*) FROM oncelog_outbox`))
	return took, peakBytes
}

func (r *relayRig) measureDelay() {
	const rows, interval = 4000, 5 * time.Millisecond
	defer r.start()()
	const backend = `SELECT pid FROM pg_stat_activity WHERE application_name = 'oncelog'`
	r.db.Await("1", `SELECT count(*) FROM (`+backend+`) AS relays`)
	process, err := procfs.NewProc(int(r.number(backend)))
	require.NoError(r, err)
	conn, begun := r.connect(), time.Now()
	var delays []time.Duration
	for r.Loop() {
		var writer errgroup.Group
		writer.Go(func() error {
			first := time.Now()
			for i := range time.Duration(rows) {
				time.Sleep(time.Until(first.Add(i * interval)))
				if err := conn.Exec(r.Context(), loneInsert("oncelog_outbox")).Close(); err != nil {
					return err
				}
			}
			return nil
		})
		for e, err := range r.log.Follow(r.Context(), oncelog.Query{After: uint64(len(delays))}) {
			require.NoError(r, err)
			if delays = append(delays, time.Since(e.Timestamp)); len(delays)%rows == 0 {
				break
			}
		}
		require.NoError(r, writer.Wait())
	}
	stat, err := process.Stat()
	require.NoError(r, err)
	slices.Sort(delays)
	r.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
	r.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
	r.ReportMetric(stat.CPUTime()/time.Since(begun).Seconds(), "database-cores")
}

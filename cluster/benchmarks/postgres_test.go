//go:build long && unix

package benchmarks

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/cmd/oncelog/import/postgrestest"
)

// One worker writes 100,000 events into a table, directly and through PgBouncer. Then psql's \copy
// loads the same rows into a table with the same indexes. The results are the worker's speed as a
// share of the speed of \copy. ONCELOG_PROGRAM can name another build of the worker, to compare.
func BenchmarkIntoPostgres(b *testing.B) {
	const events, batch = 100_000, 1000
	nodes, err := cluster.StartProcesses(b.Context(), nodetest.Program(b), cluster.Options{Timeout: rig.Patience, Dir: b.TempDir(), SlowHandover: true})
	require.NoError(b, err)
	defer func() { require.NoError(b, nodes.Close()) }()
	log, err := nodes.Client()
	require.NoError(b, err)
	defer log.Close()
	for first := 0; first < events; first += batch {
		payments := make([]oncelog.Event, batch)
		for i := range payments {
			payments[i] = oncelog.Event{
				Topic: "payment", EventID: fmt.Sprint("payment-", first+i), Source: "shop", Timestamp: time.Unix(int64(first+i), 0),
				Payload: fmt.Appendf(nil, `{"account":"account-%d","amount":%d}`, i%40, first+i),
			}
		}
		_, err := log.PublishBatch(b.Context(), payments)
		require.NoError(b, err)
	}
	server := postgrestest.New(b)
	server.Set("fsync", "on")
	pooler := server.Pooler(2)

	// A new connection for each look at the table would take a part of the CPU from the worker.
	watcher, err := pgx.Connect(b.Context(), server.Database)
	require.NoError(b, err)
	defer func() { require.NoError(b, watcher.Close(b.Context())) }()

	consumers := 0
	consume := func(url string) time.Duration {
		server.Query(`DROP TABLE IF EXISTS oncelog_events, copied; CHECKPOINT`)
		consumers++
		worker := exec.CommandContext(b.Context(), cmp.Or(os.Getenv("ONCELOG_PROGRAM"), nodetest.Program(b)),
			"consume", fmt.Sprint("warehouse-", consumers), "--to", url, "--targets", strings.Join(nodes.Targets(), ","))
		begun := time.Now()
		require.NoError(b, worker.Start())
		for last := 0; last < events; time.Sleep(10 * time.Millisecond) {
			_ = watcher.QueryRow(b.Context(), `SELECT max(id) FROM oncelog_events`).Scan(&last) // fails until there are rows
			require.Less(b, time.Since(begun), rig.Patience)
		}
		took := time.Since(begun)
		require.NoError(b, worker.Process.Signal(os.Interrupt))
		require.NoError(b, worker.Wait())
		require.Equal(b, fmt.Sprint(events), server.Query(`SELECT count(*) FROM oncelog_events`))
		return took
	}
	psql := func(command string) time.Duration {
		begun := time.Now()
		said, err := exec.CommandContext(b.Context(), postgrestest.Psql(b), server.Database, "-c", command).CombinedOutput()
		require.NoError(b, err, "%s", said)
		return time.Since(begun)
	}
	file := filepath.Join(b.TempDir(), "events")
	var direct, pooled, copied time.Duration
	for b.Loop() {
		direct += consume(server.URL("postgres"))
		pooled += consume(pooler.URL("postgres"))
		psql(`\copy oncelog_events TO '` + file + `'`)
		server.Query(`CREATE TABLE copied (LIKE oncelog_events INCLUDING ALL); CHECKPOINT`)
		copied += psql(`\copy copied FROM '` + file + `'`)
	}
	b.ReportMetric(float64(copied)/float64(direct), "direct/copy")
	b.ReportMetric(float64(copied)/float64(pooled), "pooled/copy")
	b.ReportMetric(float64(events*b.N)/direct.Seconds(), "events/s")
}

//go:build long

package benchmarks

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pgx "github.com/jackc/pgx/v5"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/launch"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const (
	// largeDirVariable names a directory that keeps the large log, so that the next run can continue it.
	largeDirVariable = "ONCELOG_LARGE_DIR"
	// retainVariable is a size such as 2GB, beyond which retention removes events. Their keys stay.
	retainVariable = "ONCELOG_RETAIN"
	largeCustomers = 1000
	// youngEvents is the size of the log that the large one is compared with.
	youngEvents = 10_000_000
)

// One node is filled with ONCELOG_EVENTS events, and compared with a young log. "make large" runs it.
func BenchmarkLargeLog(b *testing.B) {
	events := benchSize(b, eventsVariable, 20_000_000)
	step := min(youngEvents, events/2)
	fmt.Printf("%-32s %8s %6s %9s %10s %8s\n", "per event", "CPU µs", "ratio", "events/s", "bytes read", "node MiB")
	first := startLargeLog(b, b.TempDir())
	young := first.measure(b, first.batches(largeCustomers), step)
	young.print(fmt.Sprintf("new, the first %.4g million", float64(step)/1e6), young)
	require.NoError(b, first.Stop(b.Context()))

	l := startLargeLog(b, cmp.Or(os.Getenv(largeDirVariable), b.TempDir()))
	if size := os.Getenv(retainVariable); size != "" {
		l.command(b, "retention", "set", rig.UsageTopic, "--max-bytes", size, "--yes")
	}
	for l.sent.Load() < int64(events) {
		cost := l.measure(b, l.batches(largeCustomers), step-int(l.sent.Load())%step)
		cost.print(fmt.Sprintf("new, up to %.4g million", float64(l.sent.Load())/1e6), young)
	}
	l.measure(b, l.oldDuplicates(), step/20).print("a random old duplicate", young)
	l.afterAKill(b, step/10).print("new, after kill -9", young)
	cost, warning := l.withHalfTheMemory(b, step/2)
	cost.print("new, with half the key cache", young)
	fmt.Printf("status: %s\n", cmp.Or(warning, "no warning"))
	l.eraseACustomer(b)
	l.verify(b)
}

// largeLog is a node whose events are numbered from 1 to sent.
type largeLog struct {
	*subject
	node   *cluster.Node
	config string
}

func startLargeLog(b *testing.B, dir string) *largeLog {
	config := filepath.Join(b.TempDir(), "oncelog.toml")
	require.NoError(b, os.WriteFile(config, nil, 0o600))
	s := startSubjectWith(b, nodetest.Program(b), cluster.Options{Nodes: 1, Timeout: rig.Patience, Dir: dir, Config: config, Pprof: true})
	l := &largeLog{subject: s, node: s.Nodes()[0], config: config}
	stats, err := s.log.Stats(b.Context(), oncelog.Linearizable)
	require.NoError(b, err)
	// An interrupted run leaves gaps among its last events, so those are published again.
	s.sent.Store(max(int64(stats.Unique)-100*batchEvents, 0))
	l.fill(b, largeCustomers, 100*batchEvents)
	return l
}

// eventCost is what a node has used for some events.
type eventCost struct {
	events, cpuSeconds, seconds, bytesRead, residentBytes float64
}

func (c eventCost) print(name string, young eventCost) {
	each, eachYoung := c.cpuSeconds/c.events, young.cpuSeconds/young.events
	fmt.Printf("%-32s %8.2f %6.2f %9.0f %10.0f %8.0f\n",
		name, each*1e6, each/eachYoung, c.events/c.seconds, c.bytesRead/c.events, c.residentBytes/(1<<20))
}

// used returns what the node has used since its start. The bytes include those of requests and compactions.
func (l *largeLog) used(b *testing.B) eventCost {
	process, err := procfs.NewProc(l.node.PID())
	require.NoError(b, err)
	stat, err := process.Stat()
	require.NoError(b, err)
	io, err := process.IO()
	require.NoError(b, err)
	return eventCost{cpuSeconds: stat.CPUTime(), bytesRead: float64(io.RChar), residentBytes: float64(stat.ResidentMemory())}
}

// measure publishes some events. Their cost includes the compactions that follow.
func (l *largeLog) measure(b *testing.B, w *workload, events int) eventCost {
	before, term := l.used(b), l.term(b)
	w.most = int64(events)
	require.NoError(b, w.run(b.Context()))
	require.Equal(b, term, l.term(b), "there was an election")
	cost := l.awaitIdle(b)
	cost.events = float64(w.count.Load())
	cost.seconds = w.took.Seconds()
	cost.cpuSeconds -= before.cpuSeconds
	cost.bytesRead -= before.bytesRead
	return cost
}

// awaitIdle returns what the node has used, once it uses less than a tenth of a core.
func (l *largeLog) awaitIdle(b *testing.B) eventCost {
	const pause = 300 * time.Millisecond
	for {
		before := l.used(b)
		sleep.For(b.Context(), pause)
		if now := l.used(b); now.cpuSeconds-before.cpuSeconds < pause.Seconds()/10 {
			return now
		}
	}
}

func (l *largeLog) oldDuplicates() *workload {
	return l.posting(batchers, batchEvents, "/publish/batch", func(dst []byte) []byte {
		for range batchEvents {
			dst = appendEvent(append(dst, ','), 1+rand.Int64N(l.sent.Load()), largeCustomers, "")
		}
		dst[0] = '['
		return append(dst, ']')
	})
}

// afterAKill returns the cost of the first events after a crash, including the start.
func (l *largeLog) afterAKill(b *testing.B, events int) eventCost {
	l.fill(b, largeCustomers, events/4) // so there are entries to replay
	require.NoError(b, l.node.Kill())
	require.NoError(b, l.Start(b.Context()))
	cost := l.measure(b, l.batches(largeCustomers), events)
	sinceStart := l.used(b)
	cost.cpuSeconds = sinceStart.cpuSeconds
	cost.bytesRead = sinceStart.bytesRead
	return cost
}

func (l *largeLog) withHalfTheMemory(b *testing.B, events int) (cost eventCost, warning string) {
	wanted := rig.Metric(b, l.node, "oncelog_store_key_cache_wanted_bytes")
	l.restart(b, fmt.Sprintf("key-cache-mib = %d", max(int(wanted/2)>>20, 1)))
	defer l.restart(b, "")
	cost = l.measure(b, l.batches(largeCustomers), events)
	view, err := l.log.Cluster(b.Context())
	require.NoError(b, err)
	return cost, view.Nodes[0].MemoryWarning
}

func (l *largeLog) restart(b *testing.B, settings string) {
	require.NoError(b, l.Stop(b.Context()))
	require.NoError(b, os.WriteFile(l.config, []byte(settings), 0o600))
	require.NoError(b, l.Start(b.Context()))
}

// eraseACustomer erases every thousandth event, and watches a publisher at the same time.
func (l *largeLog) eraseACustomer(b *testing.B) {
	var longest time.Duration
	publisher := l.connected(1, 1, func(c *bareConn) error {
		sleep.For(b.Context(), 10*time.Millisecond)
		began := time.Now()
		err := c.post("/publish", func(dst []byte) []byte { return l.appendNext(dst, 1, "") })
		longest = max(longest, time.Since(began))
		return err
	})
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var publishing errgroup.Group
	publishing.Go(func() error { return publisher.run(ctx) })
	// The publisher's customer is c0, and an earlier run has probably erased another one.
	customer, began := "customer=c"+strconv.Itoa(1+rand.IntN(largeCustomers-1)), time.Now()
	l.command(b, "erase", "--topic", rig.UsageTopic, "--where", customer, "--reason", "benchmark", "--yes", "--wait")
	stop()
	require.NoError(b, publishing.Wait())
	fmt.Printf("erasing a customer: %.0f s; a publisher waited at most %.2f s\n", time.Since(began).Seconds(), longest.Seconds())
}

func (l *largeLog) verify(b *testing.B) {
	require.NoError(b, l.Stop(b.Context()))
	ended := l.command(b, "verify", "--data-dir", l.node.Dir())
	cpu, peakKiB := ended.UserTime()+ended.SystemTime(), ended.SysUsage().(*syscall.Rusage).Maxrss
	fmt.Printf("verify --data-dir: %.2f µs per event, %d MiB\n", 1e6*cpu.Seconds()/float64(l.sent.Load()), peakKiB>>10)
}

// command runs the program for this node, and shows its progress.
func (l *largeLog) command(b *testing.B, args ...string) *os.ProcessState {
	cmd := exec.CommandContext(b.Context(), nodetest.Program(b), args...)
	cmd.Env = append(launch.Environment(), "ONCELOG_TARGETS="+l.node.URL())
	cmd.Stderr = os.Stderr
	require.NoError(b, cmd.Run())
	return cmd.ProcessState
}

// PostgreSQL inserts the ids of BenchmarkLargeLog, and nothing else, in batches of the same size. In that order,
// they suit a B-tree, so it also gets their hashes, which are as random as UUIDs.
func BenchmarkLargeTableInPostgres(b *testing.B) {
	rows := benchSize(b, eventsVariable, youngEvents)
	for _, ids := range []struct{ name, expression string }{{"same", "'r' || n"}, {"random", "md5('r' || n)::uuid"}} {
		b.Run(ids.name, func(b *testing.B) {
			selected := "SELECT " + ids.expression + " AS id FROM generate_series"
			conns := startPostgres(b, "SELECT 1")
			_, err := conns[0].Exec(b.Context(), fmt.Sprintf(`SET maintenance_work_mem = '2GB';
				CREATE TABLE requests AS %s(1, %d) n; ALTER TABLE requests ADD PRIMARY KEY (id)`, selected, rows))
			require.NoError(b, err)
			_, err = conns[0].Exec(b.Context(), "CHECKPOINT")
			require.NoError(b, err)
			insert := "INSERT INTO requests " + selected + "($1::bigint, $2::bigint) n ON CONFLICT DO NOTHING"
			var sent atomic.Int64
			sent.Store(int64(rows))
			w := &workload{workers: batchers, size: batchEvents, most: 1_000_000}
			w.work = func(ctx context.Context, i int, more func() bool) (err error) {
				for err == nil && more() {
					last := sent.Add(batchEvents)
					_, err = conns[i].Exec(ctx, insert, last-batchEvents+1, last)
				}
				return err
			}
			before := backendSeconds(b, conns)
			require.NoError(b, w.run(b.Context()))
			b.ReportMetric(w.rate(), "rows/s")
			b.ReportMetric(1e6*(backendSeconds(b, conns)-before)/float64(w.count.Load()), "cpu-µs/row")
		})
	}
}

// backendSeconds returns the CPU time of some connections' processes, without PostgreSQL's background work.
func backendSeconds(b *testing.B, conns []*pgx.Conn) (seconds float64) {
	for _, conn := range conns {
		process, err := procfs.NewProc(int(conn.PgConn().PID()))
		require.NoError(b, err)
		stat, err := process.Stat()
		require.NoError(b, err)
		seconds += stat.CPUTime()
	}
	return seconds
}

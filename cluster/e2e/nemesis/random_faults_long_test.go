//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const (
	// onlyVariable selects faults by a regular expression, such as "disk|clock".
	onlyVariable = "ONCELOG_ONLY"
	// shortRun is a run's length without rig.MinutesVariable.
	shortRun = 18 * time.Second
)

// chaosTime returns how long to cause faults.
func chaosTime(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv(rig.MinutesVariable)
	if text == "" {
		return shortRun
	}
	minutes, err := strconv.ParseFloat(text, 64)
	require.NoError(t, err, rig.MinutesVariable)
	return time.Duration(minutes * float64(time.Minute))
}

// All faults, in random order, on a cluster of processes under load, while events are erased. The
// responses to all clients must be possible for a single log that stores each event once. At the
// end, the nodes must have stored exactly that log. workload.allFeatures lists what else is checked.
func TestNemesis(t *testing.T) {
	seed, length := rig.Seed(t), chaosTime(t)
	t.Logf("repeat with: make chaos SEED=%d MINUTES=%.2g", seed, length.Minutes())
	t.Setenv(rig.TinyKeysVariable, "1")
	ch := newChaos(t, seed, (*chaos).mixVersions, (*chaos).useFeatures, (*chaos).allowHandovers)
	if only := os.Getenv(onlyVariable); only != "" {
		var err error
		ch.nemesis.only, err = regexp.Compile(only)
		require.NoError(t, err, onlyVariable)
	}
	ch.run(t, func(ctx context.Context) { ch.breakFor(ctx, t, length) })
	t.Log(ch.summary(t))
	ch.requireWhole(t)
	ch.requireMetersUsed(t)
	ch.reports.requireColumnsRead(t, ch.cluster)
	full := ch.rates.full
	t.Logf("rows that reached their limit per window: %d", full)
	// In a short run, the faults and the erasures may leave no time to build columns.
	if length >= 2*time.Minute {
		require.Positive(t, ch.reports.covered, "totals were compared while a node had columns")
		require.Positive(t, ch.secrets.inColumns, "values were erased from columns")
		require.Positive(t, min(full, ch.rates.gone, ch.rates.horizons), "rows were full, and expired")
	}
	if length >= 2*time.Minute {
		require.Positive(t, min(ch.notices.Percent, ch.notices.Balance), "balances crossed both kinds of thresholds")
	}
	// The log's own time stands still without a leader, so a key's minute can take several.
	if length >= 10*time.Minute {
		require.Positive(t, min(ch.shipper.horizons, ch.shipper.duplicates, ch.shipper.tooOld), "keys expired, and were retried")
	}
	if length >= 10*time.Minute && ch.nemesis.only == nil {
		require.Positive(t, ch.nemesis.handovers(), "slow leaders handed over")
	}
	total, kinds := ch.nemesis.total()
	require.Positive(t, total)
	require.True(t, kinds > 1 || ch.nemesis.only != nil)
	require.Greater(t, ch.traffic.Count(history.Stored), 100, "the load ran")
}

// runUntilTwoKinds adds faults to a short run, whose few faults may have been alike, or not possible at their time.
func (ch *chaos) runUntilTwoKinds(ctx context.Context, t *testing.T) {
	t.Helper()
	for round := range uint64(10) {
		if _, kinds := ch.nemesis.total(); kinds > 1 || ch.nemesis.only != nil {
			return
		}
		require.NoError(t, restartAll(ctx, ch.cluster))
		failing, stop := context.WithTimeout(ctx, 10*time.Second)
		ch.nemesis.run(failing, ch.seed+1+round)
		stop()
	}
}

// chaos is a cluster of processes with its clients and its nemesis.
type chaos struct {
	*workload
	nemesis *nemesis
	// healed is how long it took after the last fault until all nodes were ready and had a vote.
	healed time.Duration
}

// newChaos starts the cluster, after it has called each of prepare.
func newChaos(t *testing.T, seed uint64, prepare ...func(*chaos, *testing.T)) *chaos {
	t.Helper()
	testenv.Slow(t)
	ch, dir := new(chaos), keptOnFailure(t, seed)
	options := cluster.Options{Timeout: rig.Patience, Dir: dir, Joiners: 1, Links: true, OnFailure: ch.nodeEnded}
	// With every other seed, the nodes take snapshots after only a few events, and the test can set
	// their clocks.
	program, own := nodetest.Program(t), seed%2 == 1
	if own {
		program = rig.OwnProgram(t)
	}
	c, err := cluster.NewProcesses(program, options)
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	ch.nemesis = newNemesis(c, func(line string) { t.Log(line) })
	ch.workload = newWorkload(t, newTraffic(c.Nodes(), seed, fullSize), c, dir, ch.nemesis.note)
	ch.shipper.hasTinyEras = own
	ch.nemesis.clocks, ch.nemesis.traffic = own, ch.traffic
	for _, step := range prepare {
		step(ch, t)
	}
	require.NoError(t, c.Start(t.Context()))
	return ch
}

// useFeatures turns on all features, except those whose checks need virtual time or a single log. Half of the seeds back up to a bucket.
func (ch *chaos) useFeatures(t *testing.T) {
	if ch.seed/2%2 == 0 {
		ch.restores.useBucket(t)
	}
	ch.use(t, "erasures", "limits", "holds", "balances", "notices", "index", "columns", "rates", "keys", "bulk", "backups", "views")
}

// nodeEnded records a failure, unless a fault was supposed to end the node.
func (ch *chaos) nodeEnded(f cluster.Failure) {
	if !ch.nemesis.isDoomed(f.Node) {
		ch.nodeFailed(f)
	}
}

// breakFor causes faults for some time, and then removes them.
func (ch *chaos) breakFor(ctx context.Context, t *testing.T, length time.Duration) {
	t.Helper()
	failing, stop := context.WithTimeout(ctx, length)
	defer stop()
	ch.nemesis.run(failing, ch.seed)
	ch.runUntilTwoKinds(ctx, t)
	require.NoError(t, errors.Join(ch.nemesis.err(), ch.traffic.err()))
	begin := time.Now()
	require.NoError(t, restartAll(ctx, ch.cluster))
	ch.healed = time.Since(begin)
}

// summary describes the run in numbers.
func (ch *chaos) summary(t *testing.T) string {
	t.Helper()
	elections := 0
	for _, n := range ch.nemesis.started() {
		elections += rig.Logged(t, n, "msg=leading ")
	}
	snapshots, purges := 0, 0
	for _, n := range ch.nemesis.started() {
		snapshots += rig.Logged(t, n, rig.SnapshotInstalled)
		purges += rig.Logged(t, n, "purged the erased events from the Raft log")
	}
	h := ch.traffic
	total, kinds := ch.nemesis.total()
	return fmt.Sprintf(`seed %d, %.0f s, healed %.2f s after the last fault
operations: %d; stored %d, duplicate %d, not applied %d, unknown %d; reads: found %d, absent %d, counts %d, without an answer %d
faults: %d of %d kinds: %s
elections: %d; handovers for slowness: %d; snapshots installed: %d; purges of a Raft log: %d
%s
%s
%s
%s
%s
%s
%s
%s`,
		ch.seed, h.Now().Seconds(), ch.healed.Seconds(),
		len(h.All()), h.Count(history.Stored), h.Count(history.Duplicate), h.Count(history.NotApplied), h.Count(history.Unknown),
		h.Count(history.Found), h.Count(history.Absent), h.Count(history.Counted), h.Count(history.NoAnswer),
		total, kinds, ch.nemesis, elections, ch.nemesis.handovers(), snapshots, purges,
		ch.secrets, ch.allowances, jobs{h}, ch.wallets, ch.lookups, ch.reports, ch.rates, ch.shipper)
}

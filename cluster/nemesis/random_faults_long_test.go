//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/loadgen"
)

func TestMain(m *testing.M) { rig.Main(m) }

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
// end, the nodes must have stored exactly that log. See secrets for what is checked about erasures,
// allowances for meters and limits, rates for expiring rows, shipper for expiring keys,
// jobs for holds, wallets for balances, lookups for the index, reports
// for columns, requireNotices for thresholds, and restores for backups.
func TestNemesis(t *testing.T) {
	seed, length := rig.Seed(t), chaosTime(t)
	t.Logf("repeat with: make chaos SEED=%d MINUTES=%.2g", seed, length.Minutes())
	t.Setenv(rig.TinyKeysVariable, "1")
	ch := newChaos(t, seed, (*chaos).mixVersions, (*chaos).backUp, (*chaos).allowHandovers)
	if only := os.Getenv(onlyVariable); only != "" {
		var err error
		ch.nemesis.only, err = regexp.Compile(only)
		require.NoError(t, err, onlyVariable)
	}
	ch.run(t, length)
	t.Log(ch.summary(t))
	ch.requireWhole(t)
	ch.allowances.requireCounted(t, ch.cluster)
	jobs{ch.traffic}.requireSettled(t, ch.cluster)
	ch.wallets.requireBalanced(t, ch.cluster)
	ch.restores.requireExact(t)
	ch.reports.requireColumnsRead(t, ch.cluster)
	full := ch.rates.requireWithinLimits(t, ch.cluster)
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
		require.NoError(t, ch.nemesis.heal(ctx))
		failing, stop := context.WithTimeout(ctx, 10*time.Second)
		ch.nemesis.run(failing, ch.seed+1+round)
		stop()
	}
}

// The checks of the history must find stale reads. This test records stale reads as linearizable,
// while one node is paused and another is cut off.
func TestStaleReadsAreFound(t *testing.T) {
	ch := newChaos(t, rig.Seed(t))
	ch.traffic.reads, ch.traffic.patiences = oncelog.Stale, ch.traffic.patiences[:2]
	ch.underLoad(t, func(ctx context.Context) {
		random := rand.New(rand.NewPCG(ch.seed, 0))
		paused := ch.nemesis.leader(ctx, random)
		require.NoError(t, paused.Pause())
		ch.await(t, "some reads", 100, history.Found, history.Absent)
		require.NoError(t, paused.Continue())
		links, err := ch.cluster.Links(ctx)
		require.NoError(t, err)
		links.Isolate(ch.nemesis.follower(ctx, random))
		ch.await(t, "some reads", 200, history.Found, history.Absent)
		links.Heal()
	})
	broken := history.Check(ch.traffic.All())
	require.NotNil(t, broken, "%d reads", ch.traffic.Count(history.Found, history.Absent))
	t.Log(broken)
}

// chaos is a cluster with its clients and its nemesis.
type chaos struct {
	seed uint64
	// dir has all files of the nodes. It's kept if the test fails.
	dir        string
	cluster    *cluster.Cluster
	traffic    *traffic
	nemesis    *nemesis
	secrets    *secrets
	allowances *allowances
	wallets    *wallets
	lookups    *lookups
	reports    *reports
	rates      *rates
	shipper    *shipper
	// notices is nil unless the meters have thresholds.
	notices *history.Notices
	// restores is nil unless the nodes back themselves up.
	restores *restores
	// healed is how long it took after the last fault until all nodes were ready and had a vote.
	healed time.Duration

	// mu guards failures.
	mu       sync.Mutex
	failures []error
}

// newChaos starts the cluster, after it has called each of prepare.
func newChaos(t *testing.T, seed uint64, prepare ...func(*chaos, *testing.T)) *chaos {
	t.Helper()
	name := fmt.Sprintf("oncelog-%s-seed-%d-pid-%d", t.Name(), seed, os.Getpid())
	ch := &chaos{seed: seed, dir: filepath.Join(os.TempDir(), strings.ReplaceAll(name, "/", "-"))}
	require.NoError(t, os.Mkdir(ch.dir, 0o750))
	t.Cleanup(func() { ch.keepOrRemove(t) })
	options := cluster.Options{Timeout: rig.Patience, Dir: ch.dir, Joiners: 1, Links: true, OnFailure: ch.nodeFailed}
	// With every other seed, the nodes take snapshots after only a few events, and the test can set
	// their clocks.
	program, own := nodetest.Program(t), seed%2 == 1
	if own {
		program = rig.OwnProgram(t)
	}
	var err error
	ch.cluster, err = cluster.NewProcesses(program, options)
	require.NoError(t, err)
	nodetest.CloseLater(t, ch.cluster)
	ch.traffic = newTraffic(ch.cluster.Nodes(), seed)
	ch.secrets = &secrets{asker: ch.traffic.asker(testsOwn + 1)}
	ch.allowances = &allowances{traffic: ch.traffic}
	ch.wallets = &wallets{traffic: ch.traffic}
	ch.lookups = &lookups{asker: ch.traffic.asker(testsOwn + 3 + spenders + holders + payers), wallets: ch.wallets}
	ch.reports = &reports{asker: ch.traffic.asker(ch.lookups.name + 1), secrets: ch.secrets}
	ch.rates = &rates{asker: ch.traffic.asker(ch.reports.name + 1)}
	ch.shipper = &shipper{asker: ch.traffic.asker(ch.rates.name + 1 + racers), hasTinyEras: own}
	indexEveryOtherNode(ch.cluster)
	giveColumnsToTwoNodes(ch.cluster)
	ch.nemesis = newNemesis(ch.cluster, func(line string) { t.Log(line) })
	ch.nemesis.clocks, ch.nemesis.traffic = own, ch.traffic
	for _, step := range prepare {
		step(ch, t)
	}
	require.NoError(t, ch.cluster.Start(t.Context()))
	ch.setRetention(t)
	return ch
}

// keptFor is longer than every run, so retention must not remove any event, whatever the nodes'
// clocks show.
const keptFor = 10 * time.Hour

// setRetention sets a retention rule. If it removes an event, a reader gets an error that the API
// doesn't allow here.
func (ch *chaos) setRetention(t *testing.T) {
	t.Helper()
	log, err := ch.cluster.Client()
	require.NoError(t, err)
	defer log.Close()
	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: trafficTopic, MaxAge: keptFor}))
}

// nodeFailed records that a node ended, unless a fault was supposed to end it.
func (ch *chaos) nodeFailed(f cluster.Failure) {
	if ch.nemesis.isDoomed(f.Node) {
		return
	}
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.failures = append(ch.failures, fmt.Errorf("%w: %s has ended: %w", cluster.ErrBroken, f.Node.Name(), f.Err))
}

// run causes faults for some time while the clients send requests, and then removes all faults.
func (ch *chaos) run(t *testing.T, length time.Duration) {
	t.Helper()
	ch.allowances.start(t, ch.cluster)
	ch.wallets.start(t, ch.cluster)
	ch.setThresholds(t)
	ch.underLoad(t, func(ctx context.Context) {
		failing, stop := context.WithTimeout(ctx, length)
		defer stop()
		var others sync.WaitGroup
		others.Go(func() { ch.secrets.run(failing) })
		others.Go(func() { ch.allowances.run(failing) })
		others.Go(func() { jobs{ch.traffic}.run(failing) })
		others.Go(func() { ch.wallets.run(failing) })
		others.Go(func() { ch.lookups.run(failing) })
		others.Go(func() { ch.reports.run(failing) })
		others.Go(func() { ch.rates.run(failing) })
		others.Go(func() { ch.shipper.run(failing) })
		others.Go(func() { ch.traffic.loadInBursts(failing, ch.shipper.name+1) })
		if ch.restores != nil {
			others.Go(func() {
				ch.restores.run(failing)
				stop() // after a wrong restore, more faults would only delay the report
			})
		}
		defer others.Wait()
		ch.nemesis.run(failing, ch.seed)
		ch.runUntilTwoKinds(ctx, t)
		begin := time.Now()
		require.NoError(t, ch.nemesis.heal(ctx))
		ch.healed = time.Since(begin)
	})
	ch.shipper.finish(t, ch.cluster)
	ch.wallets.finish(t, ch.cluster)
	ch.wallets.finishChange(t, ch.cluster)
}

// underLoad calls during while the clients send requests. It returns after all requests have a
// response or have failed.
func (ch *chaos) underLoad(t *testing.T, during func(context.Context)) {
	t.Helper()
	loading, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { ch.traffic.run(loading, trafficClients) })
	defer running.Wait()
	defer stop()
	during(t.Context())
}

// await waits until more requests have ended with one of the given outcomes.
func (ch *chaos) await(t *testing.T, what string, more int, answers ...history.Outcome) {
	t.Helper()
	want := ch.traffic.Count(answers...) + more
	require.NoError(t, ch.cluster.Await(t.Context(), what, func(context.Context) error {
		if got := ch.traffic.Count(answers...); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	}))
}

// requireWhole checks the responses to all clients, and what the nodes have stored at the end.
func (ch *chaos) requireWhole(t *testing.T) {
	t.Helper()
	ctx := t.Context()
	require.NoError(t, errors.Join(append(ch.failures, ch.nemesis.err(), ch.traffic.err())...))
	require.NoError(t, ch.cluster.WaitReady(ctx))
	ch.secrets.requireGone(t, ch.cluster)
	require.NoError(t, ch.cluster.Check(ctx))
	for _, check := range ch.agree(ctx).Checks {
		require.True(t, check.OK, "%s: %s", check.Name, check.Detail)
	}
	if ch.notices != nil {
		ch.requireNotices(t)
	}
	require.NoError(t, ch.traffic.readBack(ctx, ch.cluster.Alive()))
	final := ch.traffic.asker(testsOwn)
	for _, n := range ch.cluster.Alive() {
		final.count(ctx, n, oncelog.Linearizable)
	}
	if broken := history.Check(ch.traffic.All()); broken != nil {
		ch.keepHistory(t, broken)
		require.NoError(t, broken)
	}
	require.Empty(t, ch.alarms(t), "what the nodes wrote into their logs")
}

// agree compares the events of all nodes.
func (ch *chaos) agree(ctx context.Context) loadgen.Verdict {
	var readers []loadgen.Node
	for _, n := range ch.cluster.Alive() {
		readers = append(readers, loadgen.Node{Name: n.Name(), Reader: n.Client()})
	}
	return loadgen.Agree(ctx, readers, 30*time.Second)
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
%s`,
		ch.seed, h.Now().Seconds(), ch.healed.Seconds(),
		len(h.All()), h.Count(history.Stored), h.Count(history.Duplicate), h.Count(history.NotApplied), h.Count(history.Unknown),
		h.Count(history.Found), h.Count(history.Absent), h.Count(history.Counted), h.Count(history.NoAnswer),
		total, kinds, ch.nemesis, elections, ch.nemesis.handovers(), snapshots, purges,
		ch.secrets, ch.allowances, jobs{h}, ch.lookups, ch.reports, ch.rates, ch.shipper)
}

// alarms returns lines of the nodes' output that a correct program never writes.
func (ch *chaos) alarms(t *testing.T) []string {
	t.Helper()
	var alarms []string
	for _, n := range ch.cluster.Nodes() {
		log, err := os.ReadFile(n.LogPath())
		if errors.Is(err, os.ErrNotExist) {
			continue // the node was never started
		}
		require.NoError(t, err)
		for line := range strings.Lines(string(log)) {
			for _, alarm := range []string{"panic:", "fatal error:", "DATA RACE", "goroutine 1 ["} {
				if strings.Contains(line, alarm) {
					alarms = append(alarms, n.Name()+": "+line)
				}
			}
		}
	}
	return alarms
}

// keepHistory writes the history and its violation to files next to the nodes' data.
func (ch *chaos) keepHistory(t *testing.T, broken *history.Violation) {
	t.Helper()
	var text strings.Builder
	for _, o := range ch.traffic.All() {
		fmt.Fprintln(&text, o)
	}
	require.NoError(t, os.WriteFile(filepath.Join(ch.dir, "history.txt"), []byte(text.String()), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(ch.dir, "violation.txt"), []byte(broken.Error()), 0o600))
	require.NoError(t, broken.Visualize(filepath.Join(ch.dir, "violation.html")))
}

func (ch *chaos) keepOrRemove(t *testing.T) {
	t.Helper()
	if t.Failed() {
		t.Logf("seed %d: the nodes' logs and data, and the history if it is at fault, are in %s", ch.seed, ch.dir)
		return
	}
	require.NoError(t, os.RemoveAll(ch.dir))
}

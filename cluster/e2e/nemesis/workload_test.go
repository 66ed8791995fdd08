package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

// workload is a cluster with its clients and their checks. It's the same for processes and for the simulation.
type workload struct {
	seed uint64
	// dir has all files of the nodes.
	dir     string
	cluster *cluster.Cluster
	// note records what happens.
	note func(format string, args ...any)

	// traffic always runs. The other clients only run if their feature is among features.
	traffic      *traffic
	features     []feature
	secrets      *secrets
	allowances   *allowances
	wallets      *wallets
	lookups      *lookups
	reports      *reports
	rates        *rates
	shipper      *shipper
	aging        *aging
	refunds      *refunds
	team         *team
	viewing      *viewing
	dashboard    *dashboard
	reminders    *reminders
	appointments *reminders
	restores     *restores
	// notices is nil unless the meters have thresholds.
	notices *history.Notices
}

func newWorkload(t *testing.T, tr *traffic, c *cluster.Cluster, dir string, note func(string, ...any)) *workload {
	w := &workload{seed: tr.seed, dir: dir, cluster: c, note: note, traffic: tr}
	w.secrets = &secrets{asker: tr.asker(testsOwn + 1)}
	w.allowances = &allowances{traffic: tr}
	w.wallets = &wallets{traffic: tr}
	w.lookups = &lookups{asker: tr.asker(testsOwn + 3 + spenders + holders + payers), wallets: w.wallets}
	w.reports = &reports{asker: tr.asker(w.lookups.name + 1), secrets: w.secrets}
	w.rates = &rates{asker: tr.asker(w.reports.name + 1)}
	w.shipper = &shipper{asker: tr.asker(w.rates.name + 1 + racers)}
	w.aging = &aging{asker: tr.asker(w.shipper.name + 1 + loaders)}
	w.refunds = &refunds{asker: tr.asker(w.aging.name + 1)}
	w.team = &team{asker: tr.asker(w.refunds.name + 1 + refunders), cluster: c}
	w.viewing = &viewing{traffic: tr, firstName: w.team.name + 1, secrets: w.secrets}
	w.dashboard = &dashboard{asker: tr.asker(w.viewing.firstName + viewers)}
	w.reminders = &reminders{asker: tr.asker(w.dashboard.name + 1), jobKind: delayedJobs, cluster: c, jobs: newJobRecords(), clocks: new(clockErrors)}
	w.appointments = &reminders{
		asker: tr.asker(w.reminders.name + 3 + reminderWorkers), jobKind: postponedJobs, cluster: c, jobs: newJobRecords(), clocks: w.reminders.clocks,
	}
	w.reports.reminders = []*reminders{w.reminders, w.appointments}
	w.restores = &restores{workload: w, random: rand.New(rand.NewPCG(tr.seed, 3))}
	t.Cleanup(func() { w.keepHistory(t) })
	return w
}

// feature is a part of oncelog, with the clients that use it. Each of its functions may be nil.
type feature struct {
	name string
	// needs names the features whose events it uses.
	needs []string
	// actsAfter is about how long its events must age before the feature does anything.
	actsAfter time.Duration
	// configure runs before the nodes start, and start before the clients do.
	configure, start step
	// run sends requests until its context ends.
	run func(context.Context)
	// finish makes the last changes, after the faults. check runs once the history shows all stored events.
	finish, check step
}

type step func(*testing.T, *cluster.Cluster)

// allFeatures lists the features, in the order of their steps. The type of each client says what it checks.
func (w *workload) allFeatures() []feature {
	holds := jobs{w.traffic}
	return []feature{
		{name: "limits", start: w.allowances.start, run: w.allowances.run, check: w.allowances.requireCounted},
		{name: "holds", start: w.allowances.start, run: holds.run, check: holds.requireSettled},
		{name: "balances", start: w.wallets.start, run: w.wallets.run, finish: w.wallets.finish, check: w.wallets.requireBalanced},
		{name: "notices", needs: []string{"limits", "balances"}, start: w.setThresholds},
		{name: "index", needs: []string{"balances"}, configure: indexEveryOtherNode, run: w.lookups.run},
		{name: "columns", needs: []string{"erasures"}, configure: giveColumnsToTwoNodes, run: w.reports.run},
		{name: "rates", run: w.rates.run, check: w.rates.requireWithinLimits},
		{name: "keys", actsAfter: 2 * time.Minute, run: w.shipper.run, finish: w.shipper.finish},
		{name: "retention", actsAfter: agingRule.MaxAge, start: w.aging.start, run: w.aging.run, finish: w.aging.finish},
		{name: "workers", start: w.team.start, run: w.team.run, check: w.team.requireDone},
		{name: "delays", start: w.reminders.start, run: w.reminders.run, finish: w.reminders.finish, check: w.reminders.requireDone},
		{name: "dates", start: w.appointments.start, run: w.appointments.run, finish: w.appointments.finish, check: w.appointments.requireDone},
		{name: "bulk", run: func(ctx context.Context) { w.traffic.loadInBursts(ctx, w.shipper.name+1) }},
		{name: "erasures", run: w.secrets.run, finish: w.secrets.requireGone},
		{name: "backups", configure: w.restores.configure, run: w.restores.run, check: w.restores.requireExact},
		{name: "refunds", start: w.refunds.start, run: w.refunds.run, finish: w.refunds.finish, check: w.refunds.requireRefundedOnce},
		{name: "meters", start: w.dashboard.start, run: w.dashboard.run, check: w.dashboard.requireExact},
		{name: "views", needs: []string{"erasures"}, start: w.viewing.start, run: w.viewing.run, check: w.viewing.requireWhole},
	}
}

// use turns on the named features and those that they need. Call it once, before the nodes start.
func (w *workload) use(t *testing.T, names ...string) {
	t.Helper()
	all, needed := w.allFeatures(), slices.Clone(names)
	for _, name := range names {
		i := slices.IndexFunc(all, func(f feature) bool { return f.name == name })
		require.GreaterOrEqual(t, i, 0, "there is no feature %q", name)
		needed = append(needed, all[i].needs...)
	}
	w.features = slices.DeleteFunc(all, func(f feature) bool { return !slices.Contains(needed, f.name) })
	w.eachFeature(t, func(f feature) step { return f.configure })
}

// eachFeature runs one of the steps of each feature that is in use.
func (w *workload) eachFeature(t *testing.T, which func(feature) step) {
	t.Helper()
	for _, f := range w.features {
		if do := which(f); do != nil {
			do(t, w.cluster)
		}
	}
}

// run calls during while the clients send requests. It returns after all requests have a response or have failed.
func (w *workload) run(t *testing.T, during func(context.Context)) {
	t.Helper()
	if !w.traffic.hasTestClock {
		requireRule(t, w.cluster, oncelog.RetentionRule{Topic: trafficTopic, MaxAge: keptFor})
	}
	w.eachFeature(t, func(f feature) step { return f.start })
	loading, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { w.traffic.run(loading) })
	for _, f := range w.features {
		if f.run != nil {
			running.Go(func() { f.run(loading) })
		}
	}
	during(t.Context())
}

// keptFor is longer than every run without a test clock, so retention must not remove any event, whatever the nodes'
// clocks show. Otherwise, a reader gets an error that the API doesn't allow here.
const keptFor = 10 * time.Hour

// await waits until more requests have ended with one of the given outcomes.
func (w *workload) await(t *testing.T, what string, more int, answers ...history.Outcome) {
	t.Helper()
	want := w.traffic.Count(answers...) + more
	require.NoError(t, w.cluster.Await(t.Context(), what, func(context.Context) error {
		if got := w.traffic.Count(answers...); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	}))
}

// nodeFailed records that a node has ended although it shouldn't have.
func (w *workload) nodeFailed(f cluster.Failure) {
	w.traffic.fault(fmt.Errorf("%w: %s has ended: %w", cluster.ErrBroken, f.Node.Name(), f.Err))
}

// startedNodes returns the nodes that have been started, and haven't left.
func startedNodes(c *cluster.Cluster) []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *cluster.Node) bool { return !rig.Started(n) })
}

// restartAll starts all nodes that are down, and waits until all nodes are ready and have a vote.
func restartAll(ctx context.Context, c *cluster.Cluster) error {
	if err := c.Start(ctx); err != nil {
		return err
	}
	return c.Await(ctx, "every node to be a member once, with a vote", func(ctx context.Context) error {
		return poll.Each(c.Alive(), func(n *cluster.Node) error { return rig.CheckVotes(ctx, n, startedNodes(c), "") })
	})
}

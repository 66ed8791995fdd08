//go:build long

package years

import (
	"iter"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/aggregate"
)

// TestFiveYears runs a node for five years, and compares the work of everyday requests in the first and the last
// one. Each request finds empty caches, so whatever it needs is read from the disk.
//
// A few plans from the first day stay forever. Without the invoices, years of removed events follow them. With
// the invoices, the kept events and their indexes grow each day.
func TestFiveYears(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	for name, invoices := range map[string]oncelog.RetentionRule{
		"invoices expire": {Topic: "invoice", MaxAge: 150 * day},
		"invoices stay":   {Topic: "invoice", Forever: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { liveFiveYears(t, invoices) })
		})
	}
}

func liveFiveYears(t *testing.T, invoices oncelog.RetentionRule) {
	const months, measuredMonths = 60, 4
	n := newAgingNode(t, invoices)
	defer n.stop()
	first, fifth := make(map[string]work), make(map[string]work)
	for month := 1; month <= months; month++ {
		n.liveMonth()
		// By the last months of the first year, each rule is removing events.
		switch {
		case 12-measuredMonths < month && month <= 12:
			n.measure(first)
		case months-measuredMonths < month:
			n.measure(fifth)
		}
	}
	n.verify()
	require.Greater(t, n.store.RemovedEvents(), n.store.LastID()*9/10)

	for _, name := range slices.Sorted(maps.Keys(first)) {
		young, old := first[name].per(measuredMonths), fifth[name].per(measuredMonths)
		t.Logf("%-30s %6d -> %6d visits, %5d -> %5d KiB", name, young.visits, old.visits, young.bytes>>10, old.bytes>>10)
		// A larger store has more levels, and neighbors such as two customers' rows no longer share a table block.
		if old.visits > 2*young.visits+100 || old.bytes > 2*young.bytes+512<<10 {
			t.Errorf("%s: the work has grown from %+v to %+v", name, young, old)
		}
	}
}

// work counts the index entries and blocks that readers have visited, and the bytes that were read from files.
type work struct{ visits, bytes int64 }

func (w work) per(n int64) work { return work{w.visits / n, w.bytes / n} }

// work returns the node's counts so far. Each start resets the visits.
func (n *agingNode) work() work {
	w := work{bytes: n.disk.read.Load()}
	if n.store != nil {
		w.visits = n.store.Visits()
	}
	return w
}

// measure adds the work of a start, and of each request, to sums.
func (n *agingNode) measure(sums map[string]work) {
	count := func(name string, do func()) {
		before := n.work()
		do()
		settle()
		after, sum := n.work(), sums[name]
		sums[name] = work{sum.visits + after.visits - before.visits, sum.bytes + after.bytes - before.bytes}
	}
	n.stop()
	count("a start", n.start)

	reads := n.reads()
	for _, name := range slices.Sorted(maps.Keys(reads)) {
		n.stop()
		n.start()
		count(name, reads[name])
	}

	// The first events after a start load the filters of the keys, which the manual declares.
	n.publishDay()
	count("publishing for a day", n.publishDay)
	count("a worker's day", n.consume)

	// Creating a consumer counts its lag, which takes longer with each event that it has to process.
	_, _, err := n.keeper.PutConsumer(n.t.Context(), "new", oncelog.ConsumerSettings{})
	require.NoError(n.t, err)
	n.restart()
	count("a new consumer's first claim", func() {
		claimed, err := n.keeper.Claim(n.t.Context(), "new", wire.ClaimRequest{Member: "m", Limit: pageEvents})
		require.NoError(n.t, err)
		require.Len(n.t, claimed.Events, pageEvents)
	})
	require.NoError(n.t, n.keeper.RemoveConsumer(n.t.Context(), "new"))
}

// reads returns the everyday requests that change nothing.
func (n *agingNode) reads() map[string]func() {
	last, yesterday := n.store.LastID(), n.now.Add(-day)
	// Only invoices remain of that time, and maybe nothing of that position.
	longAgo, halfway := n.now.Add(-120*day), last/2
	both := []string{"plan", "logs.app"}
	reads := map[string]func(){
		"a meter's day":         func() { n.readMeter(oncelog.MeterQuery{Since: yesterday}) },
		"a customer's month":    func() { n.readMeter(oncelog.MeterQuery{Since: n.now.Add(-30 * day), Where: []string{"customer=c7"}}) },
		"a round of retention":  func() { require.NoError(n.t, n.trimmer().Work(n.t.Context())) },
		"the lags of consumers": n.listConsumers,
	}
	for name, q := range map[string]oncelog.Query{
		"the first page":               {},
		"the first page of two topics": {Topics: both},
		"the first page of a pattern":  {Allowed: oncelog.TopicPatterns{"*"}},
		"the first page of a topic":    {Topics: []string{"usage"}},
		"the first page by time":       {Order: oncelog.ByTime},
		"the first page of a search":   {Where: []string{"customer=c1"}},
		"the first page since a date":  {Since: longAgo},
		"an old page":                  {After: halfway},
		"an old page, newest first":    {Before: halfway, Order: oncelog.ByIDDescending},
		"an old week":                  {Since: longAgo, Until: longAgo.Add(7 * day)},
		"the newest page":              {Order: oncelog.ByIDDescending},
		"the newest page by time":      {Order: oncelog.ByTimeDescending},
		"the newest invoices":          {Topics: []string{"invoice"}, Order: oncelog.ByIDDescending},
		"a topic since yesterday":      {Topics: []string{"usage"}, Since: yesterday},
		"a stream that is up to date":  {After: last - pageEvents, Whole: last - pageEvents + 1},
	} {
		reads[name] = func() { n.readPage(q) }
	}
	for name, q := range map[string]oncelog.Query{
		"a total since yesterday":    {Since: yesterday},
		"a total of a topic's month": {Topics: []string{"usage"}, Since: n.now.Add(-30 * day)},
		"a total of all usage":       {Topics: []string{"usage"}},
	} {
		reads[name] = func() { n.total(q) }
	}
	// Only invoices are left of that week, so the chart needs Partial.
	oldWeek := oncelog.Aggregation{Query: oncelog.Query{Since: longAgo, Until: longAgo.Add(7 * day), Partial: true}, Window: "day"}
	reads["a chart of an old week"] = func() { n.aggregate(oldWeek) }
	if !n.invoices.Forever {
		reads["a total of everything"] = func() { n.total(oncelog.Query{}) }
	}
	return reads
}

const pageEvents = 10

func (n *agingNode) readPage(q oncelog.Query) {
	q.Limit = pageEvents
	events := 0
	for _, err := range n.store.Events(n.t.Context(), q) {
		require.NoError(n.t, err)
		events++
	}
	require.GreaterOrEqual(n.t, events, plans, "%+v", q)
}

func (n *agingNode) requireEvents(totals oncelog.Totals, _ iter.Seq[oncelog.Row]) error {
	require.Positive(n.t, totals.Count)
	return nil
}

func (n *agingNode) total(q oncelog.Query) { n.aggregate(oncelog.Aggregation{Query: q}) }

func (n *agingNode) aggregate(a oncelog.Aggregation) {
	a.Functions = []oncelog.Function{{Kind: oncelog.Sum, Field: "n"}}
	require.NoError(n.t, aggregate.NewRunner(n.store).Run(n.t.Context(), a, n.requireEvents), "%+v", a)
}

func (n *agingNode) readMeter(q oncelog.MeterQuery) {
	m := n.store.Meters()[0].Meter
	selection, err := m.Plan.Select(&q)
	require.NoError(n.t, err)
	require.NoError(n.t, aggregate.NewRunner(n.store).RunMeter(n.t.Context(), m, &selection, 0, n.requireEvents))
}

func (n *agingNode) listConsumers() {
	all, err := n.keeper.Consumers(n.t.Context())
	require.NoError(n.t, err)
	require.Len(n.t, all, 1)
}

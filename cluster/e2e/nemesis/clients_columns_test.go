package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// reports is a client that publishes sales, and asks all nodes for random totals up to the same position. Some
// nodes have columns, and all must give the same response.
type reports struct {
	*asker
	secrets   *secrets
	reminders []*reminders
	// sent counts the sales, and newest is the position of the last acknowledged one.
	sent   int
	newest uint64
	// compared counts the responses of nodes with columns that a node without them confirmed. covered counts
	// those for which the node had a file of columns. Of these, withSkipped had skipped events, and
	// withErased erased ones.
	compared, covered, withSkipped, withErased int
}

var (
	salesTopics = []string{"sales.web", "sales.shop"}
	salesFields = []string{"customer", "plan", "amount", "user.id", "password"}
	// Berlin's clocks change a day after salesStart.
	salesStart = time.Date(2026, 3, 28, 1, 0, 0, 0, time.UTC)

	oddValues       = []string{`null`, `true`, `"n/a"`, `""`, `"0.10"`, `-0`, `1e3`, `[1]`, `99999999999999999999.5`, `"\u0031"`}
	salesConditions = []string{
		"customer=c1", "customer=c2", "customer!=c3", "customer~1", "plan=pro", "!plan", "amount", "amount>0.1",
		"amount<=-0", "amount=0.1", "user.id>=3", "!password", "source!=app",
	}
)

// salesPeriod is how far the sales' timestamps are spread.
const salesPeriod = 72 * time.Hour

// giveColumnsToTwoNodes leaves n1 with columns and an index, n2 with only columns, and n3 with only an index.
func giveColumnsToTwoNodes(_ *testing.T, c *cluster.Cluster) {
	for _, n := range c.Nodes()[:min(2, len(c.Nodes()))] {
		rig.Spec(n).Columns = salesFields
	}
}

func hasColumns(n *cluster.Node) bool { return rig.Spec(n).Columns != nil }

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// someOf returns up to most different choices.
func someOf(random *rand.Rand, most int, choices ...string) []string {
	return pick(random, random.IntN(most+1), choices)
}

func (r *reports) run(ctx context.Context) {
	for sleep.For(ctx, 250*time.Millisecond) {
		r.publishSales(context.WithoutCancel(ctx))
		if r.newest > 0 {
			r.compare(ctx, r.question())
		}
	}
}

// publishSales publishes a batch, and records that in the history.
func (r *reports) publishSales(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	n := r.node()
	ops, events := make([]history.Operation, 8), make([]oncelog.Event, 8)
	for i := range events {
		events[i] = r.nextSale()
		ops[i] = r.begin(n, history.AskPublish)
		ops[i].Key, ops[i].Payload = events[i].Key(), otherPayload
	}
	receipts, err := n.Client().PublishBatch(ctx, events)
	back, outcome := r.Now(), r.outcome(err)
	for i := range ops {
		ops[i].Back, ops[i].Outcome = back, outcome
		if err == nil {
			ops[i].ID, ops[i].Outcome = receipts[i].ID, outcomeOf[receipts[i].Status]
			r.newest = max(r.newest, receipts[i].ID)
		}
	}
	r.Add(ops...)
}

func (r *reports) nextSale() oncelog.Event {
	usually := func(value string) string { return oneOf(r.random, value, value, value, oneOf(r.random, oddValues...)) }
	r.sent++
	e := rig.Event(oneOf(r.random, salesTopics...), fmt.Sprint(r.sent))
	e.Source = oneOf(r.random, "app", "till")
	e.Timestamp = r.moment()
	e.Payload = fmt.Appendf(nil, `{"customer":%s,%s"amount":%s,"user":{"id":%d}}`,
		usually(fmt.Sprintf(`"c%d"`, r.random.IntN(12))), oneOf(r.random, `"plan":"pro",`, `"plan":"free",`, ""),
		usually(fmt.Sprintf("%d.%02d", r.random.IntN(20)-3, r.random.IntN(100))), r.random.IntN(6))
	return e
}

func (r *reports) moment() time.Time {
	return salesStart.Add(rig.Between(r.random, 0, salesPeriod)).Truncate(oneOf(r.random, 1, time.Second, time.Hour))
}

// question returns a total that columns can answer, and whose events no longer change.
func (r *reports) question() oncelog.Aggregation {
	a := oncelog.Aggregation{
		Query: oncelog.Query{
			Topics: oneOf(r.random, salesTopics, salesTopics[:1]), Source: oneOf(r.random, "", "", "", "app"),
			Where:  someOf(r.random, 2, salesConditions...),
			Before: 1 + oneOf(r.random, r.newest, 1+r.random.Uint64N(r.newest)),
		},
		By:     someOf(r.random, 2, "customer", "plan", "user.id", "password", "topic", "source"),
		Window: oneOf(r.random, "", "", "hour", "6h", "day", "week", "month"),
	}
	// The nodes reject two bounds that no number can meet.
	if slices.Contains(a.Where, "amount>0.1") && slices.Contains(a.Where, "amount<=-0") {
		a.Where = a.Where[:1]
	}
	// The secrets up to gone are all erased. A later one could be erased between two responses.
	if gone := r.secrets.gone.Load(); gone > 0 && r.random.IntN(2) == 0 {
		a.Topics = oneOf(r.random, nil, append([]string{rig.SecretTopic}, salesTopics...))
		a.Before = gone + 1
	}
	a.After = oneOf(r.random, 0, 0, r.random.Uint64N(a.Before-1))
	if r.random.IntN(4) == 0 {
		a.Since = r.moment()
		a.Until = a.Since.Add(rig.Between(r.random, time.Hour, salesPeriod))
	}
	if a.Window != "" {
		a.Zone = oneOf(r.random, "", "Europe/Berlin", "Asia/Kathmandu")
	}
	if len(a.By) > 0 {
		a.Top = oneOf(r.random, 0, 0, 3)
	}
	for _, kind := range oncelog.FunctionKinds() {
		if r.random.IntN(2) == 0 {
			a.Functions = append(a.Functions, kind.Of(oneOf(r.random, "amount", "amount", "user.id", "customer")))
		}
	}
	return a
}

// report is a node's response to a question.
type report struct {
	node   *cluster.Node
	totals oncelog.Totals
	err    error
	// isCovered means that one file of columns had the question's first event, before and after the response.
	isCovered bool
}

func askForReport(ctx context.Context, n *cluster.Node, a oncelog.Aggregation) report {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	file := rig.FileCovering(n, a.After+1)
	a.SkipInvalid = true // Some amounts are texts.
	a.Partial = true     // Retention in other topics would hide the windows of the sales.
	totals, err := n.Client().Aggregate(ctx, a, oncelog.Linearizable)
	totals.MissingColumns = nil // That's advice about the node's settings.
	totals.Warnings = determinedWarnings(totals.Warnings)
	return report{n, totals, err, file != "" && file == rig.FileCovering(n, a.After+1)}
}

// determinedWarnings omits the advice about topics, fields and values. For that, a node also searches the events
// after the question's position, and only for a limited time.
func determinedWarnings(all []oncelog.Warning) (determined []oncelog.Warning) {
	advice := []oncelog.WarningCode{oncelog.WarnUnknownTopic, oncelog.WarnNotFound, oncelog.WarnDoubtful}
	for _, w := range all {
		if !slices.Contains(advice, w.Code) {
			determined = append(determined, w)
		}
	}
	return determined
}

func (r *reports) compare(ctx context.Context, a oncelog.Aggregation) {
	running := slices.DeleteFunc(slices.Clone(r.nodes), func(n *cluster.Node) bool { return !rig.Running(n) })
	responses := make([]report, len(running))
	var asking sync.WaitGroup
	for i, n := range running {
		asking.Go(func() { responses[i] = askForReport(ctx, n, a) })
	}
	asking.Wait()
	for _, got := range responses {
		if errors.Is(got.err, oncelog.ErrInvalidQuery) {
			r.fault(fmt.Errorf("%s rejects %+v: %w", got.node, a, got.err))
		}
	}
	// Other clients check the other errors of reads.
	responses = slices.DeleteFunc(responses, func(got report) bool { return got.err != nil })
	plain := slices.IndexFunc(responses, func(got report) bool { return !hasColumns(got.node) })
	if plain < 0 {
		return
	}
	want := responses[plain]
	for _, got := range responses {
		// A question about all topics includes the shipper's lines, which retention can remove between two responses.
		if a.Topics == nil && got.totals.Removed != want.totals.Removed {
			continue
		}
		// It also includes the reminders, which can be erased at any time.
		if a.Topics == nil && slices.ContainsFunc(r.reminders, (*reminders).hasErased) {
			continue
		}
		if !assert.ObjectsAreEqual(want.totals, got.totals) {
			r.fault(fmt.Errorf("%+v: %s returns %+v, but %s returns %+v", a, got.node, got.totals, want.node, want.totals))
		} else if hasColumns(got.node) {
			r.countConfirmed(got)
		}
	}
}

func (r *reports) countConfirmed(got report) {
	r.compared++
	if !got.isCovered {
		return
	}
	r.covered++
	r.withSkipped += min(1, len(got.totals.Skipped))
	r.withErased += int(min(1, got.totals.Erased))
}

// requireColumnsRead proves that questions like this client's read the columns. It empties the file of a node
// that has no index, once the cluster is idle. The node must notice that during a total, and still get it right.
func (r *reports) requireColumnsRead(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	const noticed = "a file of the index can't be read"
	n, plain := c.Nodes()[1], c.Nodes()[2]
	require.NoError(t, c.Await(t.Context(), "a total that reads columns", func(ctx context.Context) error {
		if r.newest == 0 {
			r.publishSales(ctx)
			return errors.New("there were no sales")
		}
		a, before := r.question(), rig.Logged(t, n, noticed)
		if err := os.Truncate(rig.FileCovering(n, a.After+1), 0); err != nil {
			return err
		}
		got, want := askForReport(ctx, n, a), askForReport(ctx, plain, a)
		if err := errors.Join(got.err, want.err); err != nil {
			return err
		}
		require.Equal(t, want.totals, got.totals, "%+v", a)
		if rig.Logged(t, n, noticed) == before {
			return fmt.Errorf("%s didn't read its file for %+v", n, a)
		}
		return nil
	}))
}

// String describes what was checked.
func (r *reports) String() string {
	return fmt.Sprintf("columns: %d totals were equal to those of a node without columns; a file covered %d of them, "+
		"%d with skipped events, %d with erased events",
		r.compared, r.covered, r.withSkipped, r.withErased)
}

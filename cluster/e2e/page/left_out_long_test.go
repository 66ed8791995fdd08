//go:build long

package page

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A node rejects these totals at first. The page must still show them, and report what they lack.
func TestPageShowsWhatATotalLeavesOut(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	publishPayloads(t, n, "order", `{"price":100}`)
	publishPayloads(t, n, "order", `{"price":10}`, `{"price":"0.50"}`)
	require.NoError(t, n.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "order", MaxEvents: 2}))
	testenv.Eventually(t, func() bool {
		left, err := n.Client().Aggregate(t.Context(), oncelog.Aggregation{}, oncelog.Linearizable)
		return err == nil && left.Removed == 1
	}, patience, 50*time.Millisecond)
	require.NoError(t, n.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "order", MaxEvents: 100}))
	summary, notes := browsertest.Text("#summary"), browsertest.Text("#totals-notes")

	page := browsertest.Open(t, n.URL()+"/#events?since=1h&avg=price")
	page.Await(summary, `5.25 .*`)
	page.Await(notes, "Retention has removed 1 event .*")

	// A node would reject this period's list and chart, and leave out the window of a new meter.
	page.Value(`location.hash = '#events?since=1h&until=2100-01-01&window=year&sum=price'`)
	page.Await(summary, `10.5 .*`)
	page.Await(browsertest.Text("#list-rows"), `(?s).*0\.50.*`)
	_, err := n.Client().CreateMeter(t.Context(), oncelog.Meter{Name: "sales", Topics: []string{"order"}, Sum: "price", Window: "year"})
	require.NoError(t, err)
	_, err = n.Client().AwaitMeter(t.Context(), "sales", nil)
	require.NoError(t, err)
	page.Value(`location.hash = '#meters?name=sales'`)
	page.Await(browsertest.Text("#meter-table"), `(?s).*10\.5.*`)
	page.Await(browsertest.Text("#meter-notes"), `(?s).*retention had removed.*`)

	page.Value(`location.hash = '#events?since=1h&sum=price&live=on'`)
	page.Await(summary, `10.5 .*`)
	publishPayloads(t, n, "order", `{"price":"12,50"}`, `{"price":1}`)
	page.Await(summary, `11.5 .*`)
	page.Await(notes, `(?s)Left out: 1 event without a number in price, such as event 4\..*`)

	page.Value(`location.hash = '#events?since=2h&sum=price&by=source'`)
	awaitAnswer(page, "by=source")
	page.Await(notes, `(?s)Left out: 1 event without a number in price, such as event 4\..*`)
	picture(page, "left-out")
}

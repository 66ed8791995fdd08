//go:build long

package page

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
	"github.com/oncelog/oncelog/node"
)

func TestPageShowsMonthsHistoriesAndDebtors(t *testing.T) {
	var month atomic.Int32 // of 2025
	begin := time.Now()
	clock := func() time.Time {
		return time.Date(2025, time.Month(month.Load()), 10, 0, 0, 0, 0, time.UTC).Add(time.Since(begin))
	}
	c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithConfig(func(c *node.Config) { c.Clock = clock }))
	n, events := c.Nodes()[0], 0
	publish := func(topic, payload string) {
		events++
		e := oncelog.Event{Topic: topic, EventID: fmt.Sprint("e", events), Source: "test", Timestamp: clock(), Payload: []byte(payload)}
		_, err := n.Client().Publish(t.Context(), e)
		require.NoError(t, err)
	}
	shellOutput(t, n, createWallet)
	publish("grant", `{"customer":"acme","usd":1500,"expires":"never"}`)
	publish("usage", `{"customer":"bolt","usd":7}`)
	month.Store(5)
	publish("grant", `{"customer":"acme","usd":100,"starts":"2025-05-01T00:00:00Z","expires":"2025-06-01T00:00:00Z"}`)
	for range 17 {
		publish("usage", `{"customer":"acme","usd":2.5}`)
	}
	month.Store(6)
	publish("usage", `{"customer":"acme","usd":30}`)
	publish("usage", `{"customer":"acme","usd":-4.25}`)
	publish("usage", `{"customer":"core<b>","usd":12}`)

	page := browsertest.Open(t, n.URL()+"/#meters")
	months, history := browsertest.Rows("#meter-months tr"), browsertest.Rows("#meter-history tbody tr")
	page.Click("acme")
	page.Await(months, `(?s)UTC\|2025-06 so far\|2025-05\|.*2025-01\n.*Closing credit\|1,474.25\|1,500.00\|.*expired\|0.00\|57.50\|0.*`)
	page.Await(history, `(?s)e22\srefund, 2025-06-10[ :\d]*\|\+4.25\|1,474.25\|1,474.25\|0.00\|-4.25.*\|-30.00\|.*e3\sgrant.*\|\+100.00\|1,600.00\|1,500.00\|allowance until 2025-06-01.*`)
	page.Await(browsertest.Text(".holder"), "acme")
	picture(page, "months")
	page.Click("Show earlier months")
	page.Await(months, `(?s).*2025-01\|2024-12\n.*`)
	page.Click("Show older events")
	page.Await(history, `e1\sgrant.*\|\+1,500\|1,500\|1,500\|credit`)

	page.Click("Show the newest")
	page.Await(history, `(?s)e22\s.*`)
	page.Click("Show by day")
	page.Await(history, `(?s)e22\srefund.*\n2025-06-10\susage, 1 event\|-30.00\|.*\n2025-05-10\susage, 17 events\|-42.50\|1,557.50\|1,500.00\|42.50\|0.00\ne3\s.*\ne1\s.*`)
	picture(page, "days")
	page.Click("2025-05-10")
	page.Await(history, `(?s)e20\susage.*`)

	page.Choose("List", "Debtors")
	page.Await(meterRows, `core<b>\|12\|12\nbolt\|7\|0`)
	page.Await(browsertest.Rows("#meter-figures li"), `Debtors\|2 of 3\nDebts\|19\nOutstanding credit\|1,474.25`)
	picture(page, "debtors")
	require.Contains(t, shellOutput(t, n, page.Copy("#copy-meter")), "19, owed by 2 of 3 groups")
	require.Contains(t, page.Download("Download CSV", "wallet.csv"), "2025-06,bolt,")
	page.Choose("List", "Last")
	page.Await(meterRows, `bolt\|7\|0`)
	page.Click("bolt")
	page.Await(history, `e2\susage.*\|-7\|0\|-7\|.*`)
	require.Empty(t, page.Messages())

	page = page.NewTab(t, n.URL()+"/#meters?name=wallet")
	page.Await(meterRows, `(?s)acme.*`)
	page.Choose("List", "Statement")
	page.Await(browsertest.Text(".holder"), "2025-05, closed")
	page.Await(meterRows, `acme\|42.50\|1,500.00\|0.00\|0.00\|0.00\|57.50\nbolt\|0.00\|0.00\|7.00\|0.00\|0.00\|0.00`)
	page.Await(browsertest.Rows("#meter-balance .figures li"), `Used\|42.5\nRefunded\|0\nDebtors\|1 of 2\nDebts\|7\nOutstanding credit\|1,500`)
	page.Await(browsertest.Rows("#meter-sources tbody tr"), `(?s)Opening\|0.00\|1,493.00\n.*granted\|100.00\|.*expired\|57.50\|0.00\nClosing\|0.00\|1,493.00`)
	picture(page, "statement")
	require.Contains(t, shellOutput(t, n, page.Copy("#copy-meter")), "2025-05 (UTC), closed")
	require.Contains(t, page.Download("Download CSV", "wallet-2025-05.csv"), "2025-05,acme,42.5,")
	page.Click("Next month")
	page.Await(browsertest.Text(".holder"), "2025-06 so far")
	page.Click("Show the debtors")
	page.Await(meterRows, `core<b>\|12\|12\nbolt\|7\|0`)
	require.Empty(t, page.Messages())

	shellOutput(t, n, "oncelog erase 2 --yes")
	page = page.NewTab(t, n.URL()+"/#meters?name=wallet&by.customer=bolt")
	page.Await(browsertest.Text("#meter-past"), `(?s)Months.*-7.*History.*erased.*Brought forward.*-7.*`)

	page = page.NewTab(t, n.URL()+"/#cluster")
	publish("other", "{}")
	page.Await(`[...document.querySelectorAll(".curves .scale")].at(-1)?.textContent`, `[\d,]+ ms`)
}

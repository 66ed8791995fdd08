//go:build long

package page

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

// showBalances compares the view of the sample's balances with the API, and then removes that meter.
func showBalances(t *testing.T, page *browsertest.Page, n *cluster.Node) {
	const name = "sample-wallet"
	defer func() { require.NoError(t, n.Client().RemoveMeter(t.Context(), name)) }()
	read := func(customer string) *oncelog.Balance {
		q := oncelog.MeterQuery{Where: []string{"customer=" + customer}, Usage: true}
		totals, err := n.Client().MeterTotals(t.Context(), name, q, oncelog.Linearizable)
		require.NoError(t, err)
		return totals.Rows[0].Balance
	}
	shellOutput(t, n, `oncelog publish -t sample-grant '{"customer":"acme","cost":100,"expires":"9999-12-31T00:00:00Z"}'`)
	shellOutput(t, n, `oncelog hold -t usage --event-id open --source gateway --ttl 1h --limit sample-wallet=0 '{"customer":"acme","cost":0.5}'`)
	acme, figures := read("acme"), browsertest.Rows("#meter-balance .figures li")
	page.Await(meterRows, "(?s)"+regexp.QuoteMeta("acme|"+acme.Amount+"|"+acme.Credit+"|0.5|")+".*")
	picture(page, "balances")

	page.Click("acme")
	page.Await(figures, "(?s)"+regexp.QuoteMeta(fmt.Sprintf("Balance|%s\nCredit|%s\nHeld|0.5\n", acme.Amount, acme.Credit))+".*")
	require.Equal(t, fmt.Sprint(len(acme.Allowances)), page.Value(`document.querySelectorAll('.usage-bar').length`))
	picture(page, "balance")
	shown := page.Value(`[...document.querySelectorAll('.period-usage')].map((p) => p.textContent).join()`)
	for _, a := range acme.Allowances {
		require.Contains(t, shown, "Usage in this period: "+a.Usage.Total)
	}
	require.Contains(t, shown, "paid by other allowances")
	require.Equal(t, "All usage in this period", page.Value(`document.querySelector('.allowances a').textContent`))
	page.ClickOn(".allowances li:nth-child(2) a") // the year 9999
	awaitAnswer(page, "sum=cost")
	page.Await(listedEvents, "50")
	page.Back()

	page.Await(figures, "(?s)Balance.*")
	page.Fill("customer", "nobody")
	page.Await(browsertest.Text("#meter-balance"), "This group has no usage.*")
	page.Fill("customer", "initech")
	page.Await(figures, `(?s).*Debt\|`+strings.TrimPrefix(read("initech").Credit, "-")+`\n.*`)
	picture(page, "debt")
	page.Click("Show the grants")
	page.Await(listedEvents, fmt.Sprint(len(read("initech").Allowances)))
	require.Empty(t, page.Messages())
}

//go:build long

package page

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/httpapi/ui/browsertest"
)

const createWallet = "oncelog meter create wallet -t usage --sum usd --by customer --grants grant"

var historyRows = browsertest.Rows("#meter-history tbody tr")

func TestPageShowsAPartialHistory(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	const pack = `"starts":"2020-01-01T00:00:00Z","expires":"2020-02-01T00:00:00Z"}`
	publishPayloads(t, n, "grant", `{"customer":"acme","usd":1500,"expires":"never"}`, `{"customer":"acme","usd":20,`+pack,
		`{"customer":"acme","usd":-30,`+pack, `{"customer":"acme","usd":-40,`+pack)
	publishPayloads(t, n, "usage", `{"customer":"acme","usd":7}`, `{"customer":"acme","usd":2.5}`, `{"customer":"acme","usd":-1}`)
	shellOutput(t, n, createWallet+" --after 0 && oncelog erase 5 --yes")

	page := browsertest.Open(t, n.URL()+"/#meters?name=wallet&by.customer=acme")
	page.Await(historyRows, `(?s).*refund.*\|\+1.00\|1,491.50\|1,491.50\|0.00\|-1.00\n.*\|-2.50\|1,490.50\|1,490.50\|0.00\|2.50\n`+
		`Brought forward credit of 1,493\|+1,493.00\|*\n.*may have been skipped\|-40.00\|\?\|\?\|.*\|\+20.00\|\?\|\?\|.*\|\+1,500.00\|\?\|\?\|credit`)
	page.Await(browsertest.Text("#meter-past"), `(?s).*up to position 5 were removed or erased.*`)
	picture(page, "partial-history")
}

// During an upgrade, a load balancer can serve the page from one node, and its requests from another.
func TestHistoriesAtANodeOfAnEarlierRelease(t *testing.T) {
	current := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	c, err := cluster.StartProcesses(t.Context(), releases.BeforeJournal.Build(t), cluster.Options{Nodes: 1, Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	old := c.Nodes()[0]
	shellOutput(t, old, createWallet)
	publishPayloads(t, old, "usage", `{"customer":"acme","usd":7}`, `{"customer":"bolt","usd":2}`, `{"customer":"bolt","usd":3}`)
	shellOutput(t, old, "oncelog erase 2 --yes")

	const history = "oncelog meter history wallet --where customer="
	require.Regexp(t, `usage +7 +7 +-7 +0`, shellOutput(t, old, history+"acme"))
	require.Contains(t, shellOutput(t, old, "! "+history+"bolt 2>&1"), "the history would be wrong")
	require.Contains(t, shellOutput(t, old, "! "+history+"bolt --json --partial 2>&1"), "can't show a partial history: upgrade it")

	toOld, toCurrent := proxyTo(t, old), proxyTo(t, current)
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/meters/") || r.URL.Path == "/meters" || r.URL.Path == "/aggregate" {
			toOld.ServeHTTP(w, r)
			return
		}
		toCurrent.ServeHTTP(w, r)
	}))
	t.Cleanup(balancer.Close)
	page := browsertest.Open(t, balancer.URL+"/#meters?name=wallet&by.customer=acme")
	page.Await(historyRows, `(?s).*usage.*\|-7\|0\|-7\|0\|7`)
	page.Click("Show by day")
	page.Await(historyRows, `.*usage, 1 event\|-7\|0\|-7\|0\|7`)
	page.Choose("List", "This month")
	page.Await(meterRows, `(?s).*bolt\|.*`)
	// Behind a balancer, only a rejected request shows that a node lacks usage=true, and the browser logs each one.
	for _, message := range page.Messages() {
		require.Regexp(t, `status of 400 .*/meters/wallet/totals\?.*&usage=true$`, message)
	}
	page = page.NewTab(t, balancer.URL+"/#meters?name=wallet&by.customer=bolt")
	page.Await(browsertest.Text("#meter-past"), `(?s)Months.*-5.*History.*there is no history.*`)
}

func proxyTo(t *testing.T, n *cluster.Node) http.Handler {
	t.Helper()
	address, err := url.Parse(n.URL())
	require.NoError(t, err)
	return httputil.NewSingleHostReverseProxy(address)
}

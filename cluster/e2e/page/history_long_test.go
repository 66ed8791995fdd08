//go:build long

package page

import (
	"testing"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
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

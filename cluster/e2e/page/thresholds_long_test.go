//go:build long

package page

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsRevisionsAndThresholdsAndLinksToNotices(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	watch := func(name, grants string, thresholds oncelog.Thresholds) {
		createPageMeter(t, n, oncelog.Meter{Name: name, Topics: []string{"usage"}, Sum: "tokens", By: []string{"customer"}, Grants: grants})
		_, err := n.Client().SetThresholds(t.Context(), name, thresholds)
		require.NoError(t, err)
	}
	watch("tokens", "", oncelog.Thresholds{Notices: "billing", Percent: []string{"80", "95"}, Of: "quota", Total: []string{"1000000"}})
	watch("wallet", "grant", oncelog.Thresholds{Notices: "billing", Percent: []string{"80"}, Balance: []string{"0", "2.5"}})
	e, err := oncelog.NewEvent("usage", map[string]any{"customer": "acme", "tokens": 4000, "quota": 5000})
	require.NoError(t, err)
	_, err = n.Client().Publish(t.Context(), e)
	require.NoError(t, err)

	page, overview := browsertest.Open(t, n.URL()), browsertest.Text("#meter-overview")
	page.Value(`location.hash = '#meters?name=wallet'`)
	page.Await(overview, `(?s).*80% of the allowances; a balance of 0 and 2\.5.*`)
	change := oncelog.MeterChange{
		Topics: []string{"usage", "batch"}, Where: []string{"note!=<b>test"}, Aliases: []string{"tokens=used"}, Protected: new(true),
	}
	_, err = n.Client().ChangeMeter(t.Context(), "wallet", change)
	require.NoError(t, err)
	page.Await(overview, `(?s).*against removal.*Revision 1.*position 0.*Revision 2.*position 2.*usage, batch.*note!=<b>test.*tokens=used.*`)
	picture(page, "revisions")
	page.Value(`location.hash = '#meters?name=tokens'`)
	page.Await(overview, `(?s).*80% and 95% of quota; a total of 1,000,000.*`)
	picture(page, "thresholds")
	page.Value(`document.querySelector('#meter-overview a').click()`)
	awaitAnswer(page, "topic=billing")
	page.Await(`document.body.innerText.includes('reached')`, "true")
}

//go:build long

package page

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageRegroupsAMeter(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	createPageMeter(t, n, oncelog.Meter{
		Name: "users", Topics: []string{"call"}, Sum: "usd", By: []string{"customer", "user"}, Window: "day",
	})
	for i, group := range []string{
		`"customer":"acme","user":"ann"`, `"customer":"acme","user":"ann"`, `"customer":"acme","user":"bob"`,
		`"customer":"bolt","user":"cy"`, `"customer":"bolt"`,
	} {
		_, err := n.Client().Publish(t.Context(), oncelog.Event{
			Topic: "call", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Date(2026, 3, 1+i, 0, 0, 0, 0, time.UTC),
			Payload: []byte(`{"usd":10,` + group + `}`),
		})
		require.NoError(t, err)
	}
	page := browsertest.Open(t, n.URL())
	page.Value(`location.hash = '#meters?name=users&range=all'`)
	page.Await(meterRows, `(?s)acme, ann\|20\|.*`)
	page.Choose("Window", "Month")
	page.Await(meterRows, `(?s)acme, ann\|20\|20\n.*`)
	require.Equal(t, "All time,This month", page.Value(`[...document.querySelector('#meter-controls select').options].map((o) => o.text).join()`))
	page.Choose("Group by", "customer")
	page.Await(meterRows, `acme\|30\|30\nbolt\|20\|20`)
	page.Choose("Show", "distinct(user)")
	page.Await(meterRows, `acme\|2\|2\nbolt\|1\|1`)
	page.Await(browsertest.Text("#meter-notes"), `(?s).*missing or null in 1 of the selected events.*`)
	picture(page, "regrouped")

	const want = "window,customer,count,sum(usd),distinct(user)\n2026-03-01T00:00:00Z,acme,3,30,2\n2026-03-01T00:00:00Z,bolt,2,20,1\n"
	require.Equal(t, "\ufeff"+want, page.Download("Download CSV", "users.csv"))
	require.Equal(t, want, shellOutput(t, n, page.Copy("#copy-meter")+" --output csv 2>/dev/null"))

	// Users of several days can't be added up.
	page.Value(`location.hash = '#meters?name=users&range=all&distinct=user&by.customer=acme'`)
	page.Await(meterRows, `acme\|–\|1\|1\|1`)
	page.Value(`location.hash = '#meters?name=users&window=month&by=customer&top=1'`)
	page.Await(meterRows, `acme\|30\|30\nAll other groups\|20\|20`)
	require.Empty(t, page.Messages())
}

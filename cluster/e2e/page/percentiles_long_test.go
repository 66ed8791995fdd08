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

func TestPageNeverCombinesPercentiles(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	// The large model takes 1 to 20 ms on the first day, and 21 to 40 on the second. The small one is rare.
	for i := range 42 {
		model := []string{"large", "small"}[i/40]
		_, err := n.Client().Publish(t.Context(), oncelog.Event{
			Topic: "usage", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Date(2026, 3, 1+i/20%2, 0, 0, 0, 0, time.UTC),
			Payload: fmt.Appendf(nil, `{"model":%q,"ms":%d}`, model, i+1),
		})
		require.NoError(t, err)
	}
	page := browsertest.Open(t, n.URL()+"/#events?zone=UTC&window=day")
	awaitAnswer(page, "window=day")
	page.Choose("Function", "95")
	awaitAnswer(page, "p95=ms")
	page.Await(browsertest.Text("#summary"), "40 p95 of ms in 42 events")

	page.Value(`location.hash += '&by=model&top=1'`)
	awaitAnswer(page, "top=1")
	page.Await(browsertest.Text("#summary"), "42 events")
	page.Await(totalRows, `large\W+38\W+39\W+19`)
	require.Contains(t, page.Copy("#copy-totals"), "--p95 ms --by model")
	picture(page, "percentiles")
	page.Click("Make it a meter")
	page.Await(browsertest.Text(".offer"), "Meters don't keep percentiles.*")

	const chosenRange = `document.querySelector('#filters [name=range]').selectedOptions[0].text`
	page.Value(`location.hash += '&since=last-week'`)
	page.Await(chosenRange, "Custom")
	page.Value(`location.hash += '&until=this-week'`)
	page.Await(chosenRange, "Last week")
	require.Empty(t, page.Messages())
}

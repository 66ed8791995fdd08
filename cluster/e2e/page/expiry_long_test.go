//go:build long

package page

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsTheWindowsThatAMeterKeeps(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	for name, m := range map[string]oncelog.Meter{
		"rpm": {Window: "minute", Keep: "5h"}, "hours": {Window: "hour", Keep: "5h"}, "odd": {Window: "20m", Keep: "5h"}, "long": {Window: "14d"},
	} {
		m.Name, m.Topics, m.By = name, []string{"call"}, []string{"customer"}
		createPageMeter(t, n, m)
	}
	for i, age := range []time.Duration{0, 0, 7 * time.Minute, 3 * time.Hour, 9 * time.Hour} {
		_, err := n.Client().Publish(t.Context(), oncelog.Event{
			Topic: "call", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Now().Add(-age), Payload: []byte(`{"customer":"acme"}`),
		})
		require.NoError(t, err)
	}
	page := browsertest.Open(t, n.URL())
	show := func(query string, events int) {
		page.Value(`location.hash = '#meters?name=` + query + `'`)
		page.Await(browsertest.Text("#meter-overview h2"), strings.Split(query, "&")[0])
		page.Await(browsertest.Text("#meter-figures"), fmt.Sprintf(`Events\s*%d`, events))
	}
	show("rpm", 3)
	require.NotContains(t, page.Value(`document.getElementById('meter-notes').textContent`), "arrived after")
	picture(page, "minutes")
	show("rpm&range=all", 4)
	page.Await(browsertest.Text("#meter-notes"), `(?s).*The windows before .* have expired.*1 event arrived after the window had expired.*`)
	picture(page, "expired")
	show("hours", 4)
	show("rpm&window=hour&by.customer=acme", 4)
	show("odd", 4)
	show("long", 5)
	page.Value(`location.hash = '#meters?name=rpm&range=2020-01-01'`)
	page.Await(browsertest.Text("#meters-error"), `.*no longer has its windows before.*`)
}

//go:build long

package page

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageOpensALargeLogWithItsRecentEvents(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1}).Nodes()[0]
	shellOutput(t, n, "oncelog sample --days 10")
	address := withSmallerLimit(t, n)
	note := browsertest.Text("#opening")

	page := browsertest.Open(t, address+"/#events")
	awaitAnswer(page, "since=24h")
	page.Await(note, ".*Show all time.*")
	picture(page, "opening")
	for _, request := range page.Requests() {
		if strings.Contains(request, "aggregate?") {
			require.Contains(t, request, "since=")
		}
	}
	recent := page.Value(eventCount)

	page.Click("Show all time")
	awaitAnswer(page, "range=all")
	page.Await(note, "")
	require.NotEqual(t, recent, page.Value(eventCount))
	page.Back()
	awaitAnswer(page, "since=24h")
	page.Choose("Time range", "All")
	awaitAnswer(page, "range=all")
	require.Empty(t, page.Messages())

	for _, link := range []string{"range=all", "topic=sample-grant", "sum=tokens"} {
		tab := page.NewTab(t, address+"/#events?"+link)
		awaitAnswer(tab, link)
		require.NotContains(t, tab.Value(`location.hash`), "since")
	}
}

// withSmallerLimit returns the URL of a proxy whose page takes a log of 5,000 events for a large one.
func withSmallerLimit(t *testing.T, n *cluster.Node) string {
	t.Helper()
	script, err := os.ReadFile("../../../httpapi/internal/ui/opening.js")
	require.NoError(t, err)
	target, err := url.Parse(n.URL())
	require.NoError(t, err)
	node := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/opening.js") {
			node.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "text/javascript")
		_, _ = io.WriteString(w, strings.Replace(string(script), "5_000_000", "5_000", 1))
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

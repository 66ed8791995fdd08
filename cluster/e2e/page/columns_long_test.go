//go:build long

package page

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageShowsColumnsAndNamesTheMissingOnes(t *testing.T) {
	n := startForPage(t, cluster.Options{Nodes: 1, Columns: []string{"customer"}}).Nodes()[0]
	publishPayloads(t, n, "usage", `{"customer":"acme","model":"large","tokens":5}`, `{"customer":"globex","model":"small","tokens":7}`)
	page := browsertest.Open(t, withSlowSums(t, n))
	page.Await(browsertest.Text("#columns-title"), "columns")
	page.Await(browsertest.Text("#disks td:last-child"), "100%")
	picture(page, "columns")

	page.Value(`location.hash = '#events?by=model&sum=tokens'`)
	page.Await(browsertest.Text("#totals-notes"), `This total was slow\. .*columns = \["model", "tokens", "\\"a,b\\""\]`)
	require.Empty(t, page.Value(browsertest.Text("#warnings")))
	picture(page, "missing-columns")

	page.Value(`location.hash = '#events?by=customer'`)
	awaitAnswer(page, "by=customer")
	require.Empty(t, page.Value(browsertest.Text("#totals-notes")))
}

// withSlowSums returns the URL of a proxy that reports each sum as slow, which would otherwise take a million events.
func withSlowSums(t *testing.T, n *cluster.Node) string {
	t.Helper()
	target, err := url.Parse(n.URL())
	require.NoError(t, err)
	node := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/aggregate" || !r.URL.Query().Has("sum") {
			node.ServeHTTP(w, r)
			return
		}
		r.Header.Del("Accept-Encoding")
		response := httptest.NewRecorder()
		node.ServeHTTP(response, r)
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, strings.Replace(response.Body.String(), "{", `{"missing_columns":["model","tokens","a,b"],`, 1))
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

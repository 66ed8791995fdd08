package acceptance

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// countingEvents returns the address of a proxy that counts the events in a node's responses.
func countingEvents(t *testing.T, address string, events *atomic.Int64) string {
	t.Helper()
	target, err := url.Parse(address)
	require.NoError(t, err)
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Header.Del("Accept-Encoding")
		},
		ModifyResponse: func(r *http.Response) error {
			body, err := io.ReadAll(r.Body)
			_ = r.Body.Close()
			events.Add(int64(bytes.Count(body, []byte(`"processed_at"`))))
			r.Body = io.NopCloser(bytes.NewReader(body))
			return err
		},
	})
	t.Cleanup(proxy.Close)
	return proxy.URL
}

// A table with dates gives all charges of a day the same timestamp.
func TestWarningsAboutRefundsReadNoChargesOfOtherGroups(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	var read atomic.Int64
	s := shop{t, "--targets=" + countingEvents(t, address, &read)}
	s.run("meter create wallet -t usage,refund --sum usd --by customer --grants grant", cli.ExitGood)
	const others = 1000
	var charges strings.Builder
	for i := range others {
		fmt.Fprintf(&charges, `{"id":"c%d","customer":%[1]d,"usd":1}`+"\n", i)
	}
	for _, id := range []string{"a1", "a2"} {
		fmt.Fprintf(&charges, `{"id":%q,"customer":"\"a=c\" <me>","usd":1}`+"\n", id)
	}
	charges.WriteString(`{"id":"again","customer":7.0,"usd":1}`)
	good(t, charges.String(), "publish", "-t", "usage", "--event-id-from", "id", "--timestamp", "2026-12-01", s.target)
	run := func(line string) string {
		read.Store(0)
		printed := s.run(line, cli.ExitGood)
		assert.Less(t, read.Load(), int64(others/4), line)
		return printed
	}
	const refund = "refund -t usage --yes --event-id "

	require.NotContains(t, run(refund+"c7"), "warning")
	const create = "meter create new -t usage,refund --sum usd --by customer "
	require.NotContains(t, run(create), "its charge")
	s.run("meter remove new --yes", cli.ExitGood)
	s.run(create+"--where id!=c7", cli.ExitUsage, "but not its charge")

	require.NotContains(t, run(refund+"a1"), "warning", "the first refund is another customer's")
	require.NotContains(t, run(refund+"a2"), "warning", "the second refund is another charge's")
	require.NotContains(t, run(refund+"again"), "warning", "a group can be a number")
	s.store("refund", "ticket", "2026-12-01", `{"customer":8,"usd":-1}`)
	require.Contains(t, run(refund+"c8"), `("ticket") may already refund`)
}

func TestAManualRefundIsRecognizedByItsKeyWhateverItsFields(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	s := shop{t, "--targets=" + address}
	s.run("meter create customers -t usage,refund --sum usd --by customer", cli.ExitGood)
	s.run("meter create models -t usage,refund --sum usd --by model", cli.ExitGood)
	s.store("usage", "a", "2026-12-01", `{"customer":"c","model":"large","usd":5}`)
	s.store("usage", "b", "2026-12-01", `{"customer":"c","model":"large","usd":5}`)
	s.store("refund", "a/cancel", "2026-12-01", `{"customer":"c","model":"goodwill","usd":-2}`)
	require.NotContains(t, s.run("refund -t usage --event-id b --dry-run", cli.ExitGood), "may already refund")
	require.Contains(t, s.run("meter create new -t usage,refund --sum usd --by model --where model!=large", cli.ExitGood), "but not its charge")
}

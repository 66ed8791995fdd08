//go:build long

package httpapi_test

import (
	_ "embed"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

//go:embed testdata/attack.html
var attackPage []byte

// targetNode is a node that web pages attack.
type targetNode struct {
	log *fakeLog
	api http.Handler
	// requests counts the requests of web pages, including rejected ones.
	requests atomic.Int64
	// unguarded removes the headers that guard checks, so that it allows all requests.
	unguarded bool
}

func newTargetNode(t *testing.T, open bool) *targetNode {
	t.Helper()
	v := &targetNode{log: new(fakeLog).fill(1, `{"secret":1}`), unguarded: open}
	s, err := httpapi.New(httpapi.Config{Log: v.log, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	v.api = s.Handler()
	return v
}

func (v *targetNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v.requests.Add(1)
	if v.unguarded {
		r.Host = "localhost"
		r.Header.Del("Origin")
		r.Header.Del("Sec-Fetch-Site")
	}
	v.api.ServeHTTP(w, r)
}

// attacker serves the attacking page. It passes requests for other paths to next, as if the page's
// name now resolved to the node (DNS rebinding).
type attacker struct {
	next http.Handler
	// done is closed when the page has reported its results.
	done   chan struct{}
	report map[string]string
	err    error
}

func (a *attacker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/page":
		w.Header().Set("Content-Type", "text/html")
		_, _ = w.Write(attackPage)
	case "/report":
		a.err = json.NewDecoder(r.Body).Decode(&a.report)
		close(a.done)
	case "/reported":
		// The test continues when the page is loaded, so this response waits for the report.
		select {
		case <-a.done:
		case <-r.Context().Done():
		}
	default:
		a.next.ServeHTTP(w, r)
	}
}

// attack opens the page in a browser that resolves every name to this machine. The page has the
// given host. It attacks the API at the given address, or at its own address if api is "".
func attack(t *testing.T, browser *browsertest.Page, host, api string, behind http.Handler) map[string]string {
	t.Helper()
	a := &attacker{next: behind, done: make(chan struct{})}
	server := httptest.NewServer(a)
	defer server.Close()
	own, err := url.Parse(server.URL)
	require.NoError(t, err)
	page := browser.NewTab(t, "http://"+host+":"+own.Port()+"/page?api="+url.QueryEscape(api))
	select {
	case <-a.done:
	default:
		require.Fail(t, "the page has reported nothing", "%q", page.Messages())
	}
	require.NoError(t, a.err)
	t.Log(a.report)
	return a.report
}

// testWebPagesCannotUseTheAPI opens pages in a browser that attack a node. Each attack also runs
// against a node without the guard, and must succeed there. This proves that the guard stops the
// attacks.
func testWebPagesCannotUseTheAPI(t *testing.T, browser *browsertest.Page) {
	t.Run("of another origin", func(t *testing.T) {
		for _, open := range []bool{false, true} {
			v := newTargetNode(t, open)
			server := httptest.NewServer(v)
			defer server.Close()
			report := attack(t, browser, "other.example", server.URL, http.NotFoundHandler())
			require.GreaterOrEqual(t, v.requests.Load(), int64(5), "the page reaches the node")
			require.Equal(t, "failed", report["read"], "the browser lets it read nothing")
			require.Equal(t, "failed", report["leave"])
			if open {
				require.Len(t, v.log.records, 2, "it publishes")
				require.EqualValues(t, 1, v.log.operations.Load(), "it transfers leadership")
				continue
			}
			require.Len(t, v.log.records, 1)
			require.Zero(t, v.log.operations.Load())
		}
	})
	t.Run("whose name leads to the node", func(t *testing.T) {
		for _, open := range []bool{false, true} {
			v := newTargetNode(t, open)
			report := attack(t, browser, "rebind.example", "", v)
			require.GreaterOrEqual(t, v.requests.Load(), int64(5), "the page reaches the node")
			if open {
				require.Contains(t, report["read"], "secret", "it reads")
				require.Len(t, v.log.records, 3, "it publishes")
				require.EqualValues(t, 2, v.log.operations.Load(), "it transfers leadership, and has a node leave")
				continue
			}
			for name, text := range report {
				require.Contains(t, text, " 421 ", name)
			}
			require.Len(t, v.log.records, 1)
			require.Zero(t, v.log.operations.Load())
		}
	})
}

// If the node requires a token, the page asks for it, explains what is wrong with an invalid one,
// and continues with a valid one.
func testPageAsksForAToken(t *testing.T, browser *browsertest.Page) {
	log := new(fakeLog)
	sendFrames(t, log)
	addr, _, trusted := secured(t, log, func(c *httpapi.Config) {
		c.Access.SessionKeys = func() [][]byte { return [][]byte{[]byte("key")} }
	})
	s := &tokenServer{t, "https://" + addr, nil, trusted}
	_, publisher := s.create(`{"name":"shop","can":["publish"]}`)
	page := browser.NewTab(t, s.url)
	page.Await(`document.getElementById('login').open`, "true")
	page.Screenshot("login")
	for token, says := range map[string]string{
		"nonsense": "the token is not known here, or no longer",
		publisher:  `The token "shop" can only publish. This page needs the permission read or consume.`,
	} {
		logIn(page, token)
		page.Await(`document.getElementById('login-state').textContent`, says)
	}
	logIn(page, rootToken)
	page.Await(`document.getElementById('verdict').textContent`, `1 node, n2 leads\.`)
	require.Equal(t, "false", page.Value(`document.getElementById('login').open`))
	require.Empty(t, page.Value(`document.cookie`), "scripts do not see the session")
}

func logIn(page *browsertest.Page, token string) {
	page.Fill("Token", token)
}

package httpapi_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi"
)

// ask sends one request to a node with the names n1.example:8080 and log.example.
func ask(t *testing.T, log *fakeLog, host, method, target, body string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	s, err := httpapi.New(httpapi.Config{
		Log: log, Node: "n1", Addr: "n1.example:8080", Names: []string{"log.example."}, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	r := httptest.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body))
	r.Host = host
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

func TestNamesOfANode(t *testing.T) {
	t.Parallel()
	for _, host := range []string{
		"127.0.0.1:8080", "127.0.0.1", "10.1.2.3:1", "[::1]:8080", "[::1]", "[fe80::1]:80", "localhost:8080", "LOCALHOST", "localhost.:8080",
		"n1.example:8080", "n1.example:443", "N1.Example.", "log.example", "log.example.:80", "",
	} {
		require.Equal(t, 200, ask(t, new(fakeLog), host, "GET", "/livez", "").Code, host)
	}
	for host, names := range map[string]string{
		"rebind.example:8080": "rebind.example", "n1.example.evil.example": "n1.example.evil.example", "127.0.0.1.evil.example": "127.0.0.1.evil.example",
		"example": "example", "xn1.example": "xn1.example", "localhost.evil.example.:80": "localhost.evil.example",
		"$(halt)": "", "-x": "", "::1.example": "",
	} {
		for _, request := range [][2]string{
			{"GET", "/"}, {"GET", "/events"}, {"HEAD", "/stats"}, {"OPTIONS", "/publish"}, {"POST", "/publish"}, {"GET", "/nowhere"}, {"GET", "/livez"},
		} {
			log := new(fakeLog)
			w := ask(t, log, host, request[0], request[1], good)
			require.Equal(t, 421, w.Code, host)
			require.Contains(t, w.Body.String(), `"code":"misdirected"`)
			require.Empty(t, log.records)
			hint := "; if clients use this name, add " + names + ` to APINames in the node's Config"`
			require.Equal(t, names != "", strings.Contains(w.Body.String(), hint), w.Body.String())
		}
	}
}

func TestTheNodesOwnListenerNamesTheFlagForAnUnknownHost(t *testing.T) {
	t.Parallel()
	conn := dial(t, serve(t, new(fakeLog)))
	send(t, conn, "GET /livez HTTP/1.0\r\nHost: other.example\r\n\r\n")
	response, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Contains(t, string(response), "start the node with --api-names other.example")
}

// TestOtherOriginsCannotWrite sends the headers that browsers add for web pages.
func TestOtherOriginsCannotWrite(t *testing.T) {
	t.Parallel()
	for header, status := range map[string]int{
		"Sec-Fetch-Site: cross-site": 403, "Sec-Fetch-Site: same-site": 403, "Origin: http://other.example": 403, "Origin: null": 403,
		"Origin: http://localhost:8081": 403, "Sec-Fetch-Site: same-origin": 200, "Sec-Fetch-Site: none": 200,
		"Origin: http://localhost:8080": 200, "User-Agent: curl": 200,
	} {
		for _, path := range []string{"/publish", "/cluster/transfer-leadership", "/cluster/leave"} {
			log := new(fakeLog)
			body := map[string]string{"/publish": good, "/cluster/leave": `{"node":"n3"}`}[path]
			w := ask(t, log, "localhost:8080", "POST", path, body, header, "Content-Type: application/json")
			require.Equal(t, status, w.Code, header)
			require.Equal(t, status == 403, len(log.records) == 0 && log.operations.Load() == 0)
			require.Equal(t, status == 403, strings.Contains(w.Body.String(), `"code":"cross_origin"`))
		}
		w := ask(t, new(fakeLog), "localhost:8080", "OPTIONS", "/publish", "", header, "Access-Control-Request-Method: POST")
		require.Equal(t, http.StatusNoContent, w.Code)
		for name := range w.Header() {
			require.False(t, strings.HasPrefix(name, "Access-Control-"), "a browser then sends nothing: %s", name)
		}
	}
}

// TestSecurityHeaders checks all kinds of responses, including streams and errors.
func TestSecurityHeaders(t *testing.T) {
	t.Parallel()
	url := serve(t, new(fakeLog).fill(2000, "{}"))
	for _, c := range []struct {
		method, path, body, header string
		status                     int
	}{
		{"GET", "/", "", "Accept: */*", 200},
		{"GET", "/events", "", "Accept: */*", 200},
		{"GET", "/nowhere", "", "Accept: */*", 404},
		{"GET", "/stats", "", "Accept: a/b", 406},
		{"OPTIONS", "/publish", "", "Accept: */*", 204},
		{"DELETE", "/publish", "", "Accept: */*", 405},
		{"POST", "/publish", good, "Accept: */*", 200},
		{"POST", "/publish", good, "Origin: null", 403},
		{"POST", "/publish/batch", good, asLines, 200},
		{"POST", "/publish/batch", "[" + good + "]", "Accept: */*", 200},
	} {
		h := do(t, c.method, url+c.path, c.body, c.header)
		require.Equal(t, c.status, h.StatusCode, c.path)
		require.Equal(t, []string{"nosniff"}, h.Header["X-Content-Type-Options"])
		require.Equal(t, []string{"same-origin"}, h.Header["Cross-Origin-Resource-Policy"])
		require.Equal(t, []string{"no-referrer"}, h.Header["Referrer-Policy"])
	}
}

func TestHomeNamesTheNodeNotTheRequest(t *testing.T) {
	t.Parallel()
	w := ask(t, new(fakeLog), "LOG.example:1", "GET", "/", "")
	require.Contains(t, w.Body.String(), "curl http://n1.example:8080/publish ")
	require.NotContains(t, strings.ToLower(w.Body.String()), "log.example")
}

package httpapi_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

const rootToken = "oncelog_root_test"

// secured serves a log over HTTPS, and returns its address, its log lines and the certificate.
func secured(t *testing.T, log httpapi.Log, change func(*httpapi.Config)) (addr string, lines *testlog.Buffer, trusted *x509.CertPool) {
	t.Helper()
	// httptest has a certificate for 127.0.0.1 and example.com.
	certificates := httptest.NewTLSServer(nil)
	certificates.Close()
	lines = new(testlog.Buffer)
	cfg := httpapi.Config{
		Log: log, Logger: slog.New(slog.NewTextHandler(lines, nil)), StallTimeout: time.Minute, // as in listen
		Access: httpapi.Access{
			TLS:    &tls.Config{MinVersion: tls.VersionTLS12, Certificates: certificates.TLS.Certificates},
			IsRoot: func(token string) bool { return token == rootToken },
			Tokens: new(fakeTokens),
		},
	}
	cfg.Consumers, _ = log.(httpapi.Consumers)
	cfg.Meters, _ = log.(httpapi.Meters)
	cfg.Schemas, _ = log.(httpapi.Schemas)
	cfg.OnBackupReport = func(bool) error { return nil }
	cfg.OnExportReport = func(string, bool) error { return nil }
	if change != nil {
		change(&cfg)
	}
	s, err := httpapi.New(cfg)
	require.NoError(t, err)
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 100*time.Millisecond)
		defer cancel()
		_ = s.Shutdown(ctx) // Some clients never end by themselves.
		require.NoError(t, <-done)
	})
	trusted = x509.NewCertPool()
	trusted.AddCert(certificates.Certificate())
	return l.Addr().String(), lines, trusted
}

// request sends a request and returns the status and the body.
func request(t *testing.T, trusted *x509.CertPool, method, url, token, body string) (*http.Response, string) {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: trusted}}
	defer transport.CloseIdleConnections()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	res, err := (&http.Client{Transport: transport}).Do(r)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res, string(text)
}

// Every path except these needs a token. Add new paths to this test.
func TestPathsNeedAToken(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	log := new(fakeLog).fill(1, "{}")
	addr, _, trusted := secured(t, log, nil)
	open := []string{"/", "/ui/{file}", "/openapi.json", "/livez", "/healthz", "/readyz", "/session", "/inbox/{name}"}
	server, _ := listen(t, new(fakeLog))
	for path, allow := range server.Routes() {
		method, _, _ := strings.Cut(allow, ",")
		url := "https://" + addr + path
		body := ""
		if method == http.MethodPost {
			body = good
		}
		for _, token := range []string{"", "oncelog_root_other", rootToken + "x"} {
			res, text := request(t, trusted, method, url, token, body)
			require.Equal(t, !slices.Contains(open, path), res.StatusCode == http.StatusUnauthorized, "%s: %s", path, text)
			if res.StatusCode == http.StatusUnauthorized {
				challenge := map[bool]string{true: "Bearer", false: `Bearer error="invalid_token"`}[token == ""]
				require.Equal(t, challenge, res.Header.Get("WWW-Authenticate"))
				code := `"code":"unauthenticated"`
				if path == "/v1/logs" {
					code = `"code":16`
				} else if path == "/_bulk" || strings.HasPrefix(path, "/elasticsearch") {
					code = `"type":"security_exception"`
				}
				require.Contains(t, text, code)
				require.Equal(t, token == "", strings.Contains(text, "a token is needed"), text)
			}
		}
		res, _ := request(t, trusted, method, url, rootToken, body)
		require.NotEqual(t, http.StatusUnauthorized, res.StatusCode, path)
	}
	res, _ := request(t, trusted, http.MethodGet, "https://"+addr+"/nowhere", "", "")
	require.Equal(t, http.StatusUnauthorized, res.StatusCode)
}

func TestReasonsNeedAToken(t *testing.T) {
	t.Parallel()
	addr, _, trusted := secured(t, &fakeLog{operateErr: oncelog.ErrDiskFull}, nil)
	res, text := request(t, trusted, http.MethodGet, "https://"+addr+"/readyz", "", "")
	require.Equal(t, http.StatusServiceUnavailable, res.StatusCode)
	require.NotContains(t, text, "disk")
	_, text = request(t, trusted, http.MethodGet, "https://"+addr+"/readyz", rootToken, "")
	require.Contains(t, text, "disk")
}

// A request over plain HTTP gets an error that explains what to do, and nothing is stored.
func TestPlainHTTPToAnHTTPSPort(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	addr, _, _ := secured(t, log, nil)
	for _, path := range []string{"/publish", "/livez"} {
		res, text := request(t, nil, http.MethodPost, "http://"+addr+path, rootToken, good)
		require.Equal(t, http.StatusBadRequest, res.StatusCode)
		require.Contains(t, text, `"code":"tls_needed"`)
		require.Contains(t, text, "this port speaks HTTPS: use https://")
	}
	require.Empty(t, log.records)
}

// After a cluster gets a secret, it serves old and new clients, and reports that there are old
// ones.
func TestInsecureRequestsAreCounted(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	addr, lines, trusted := secured(t, log, func(c *httpapi.Config) { c.Access.Insecure = true })
	res, _ := request(t, trusted, http.MethodGet, "https://"+addr+"/stats", rootToken, "")
	require.Equal(t, http.StatusOK, res.StatusCode)
	require.Empty(t, lines.String())
	for _, url := range []string{"http://" + addr, "https://" + addr} {
		for range 2 {
			res, text := request(t, trusted, http.MethodPost, url+"/publish", "", good)
			require.Equal(t, http.StatusOK, res.StatusCode, text)
		}
	}
	require.Equal(t, 1, strings.Count(lines.String(), "still insecure"), lines)
	require.Contains(t, lines.String(), `last_from=127.0.0.1 last="POST /publish"`)
}

// Even if a proxy in front of the node handles HTTPS, the node requires the token.
func TestTokensBehindAProxy(t *testing.T) {
	t.Parallel()
	addr, _, _ := secured(t, new(fakeLog), func(c *httpapi.Config) { c.Access.TLS = nil })
	res, _ := request(t, nil, http.MethodGet, "http://"+addr+"/stats", "", "")
	require.Equal(t, http.StatusUnauthorized, res.StatusCode)
	res, _ = request(t, nil, http.MethodGet, "http://"+addr+"/stats", rootToken, "")
	require.Equal(t, http.StatusOK, res.StatusCode)
}

// If the node requires a token, clients can use any name for it.
func TestNamesDoNotMatterWithAToken(t *testing.T) {
	t.Parallel()
	addr, _, trusted := secured(t, new(fakeLog), nil)
	conn, err := tls.Dial("tcp", addr, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: trusted, ServerName: "example.com"})
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	_, err = io.WriteString(conn, "GET /stats HTTP/1.1\r\nHost: log.example\r\nAuthorization: bearer "+rootToken+"\r\n\r\n")
	require.NoError(t, err)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, http.StatusOK, res.StatusCode)
}

// Connections that never finish the TLS handshake, or read nothing, make room for others.
func TestSilentTLSClientsMakeWay(t *testing.T) {
	t.Parallel()
	const most = 8
	addr, _, trusted := secured(t, new(fakeLog).fill(20_000, `{"x":"`+strings.Repeat("x", 1000)+`"}`), func(c *httpapi.Config) { c.MaxConnections = most })
	for i := range 4 * most {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()
		switch i % 3 {
		case 0:
			_, err = conn.Write([]byte{0x16})
		case 1:
			c := tls.Client(conn, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: trusted, ServerName: "example.com"})
			if err = c.HandshakeContext(t.Context()); err == nil {
				_, err = io.WriteString(c, "GET /events HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer "+rootToken+"\r\n\r\n")
			}
		}
		require.NoError(t, err)
	}
	began := time.Now()
	res, _ := request(t, trusted, http.MethodGet, "https://"+addr+"/livez", "", "")
	require.Equal(t, http.StatusOK, res.StatusCode)
	require.Less(t, time.Since(began), 20*time.Second)
}

// The Go client sends its token over HTTPS, and in plain text only to this machine.
func TestClientWithAToken(t *testing.T) {
	t.Parallel()
	addr, _, trusted := secured(t, new(fakeLog).fill(1, "{}"), nil)
	h := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: trusted}}}
	defer h.CloseIdleConnections()
	c, err := client.New([]string{"https://" + addr}, client.WithHTTPClient(h), client.WithToken(rootToken))
	require.NoError(t, err)
	stats, err := c.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Unique)
}

package httpapi_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/inbox"
)

const webhookSecret = "It's a Secret to Everybody"

// withInbox adds an inbox for GitHub.
func withInbox(t *testing.T) func(*httpapi.Config) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(path, []byte(webhookSecret+"\n"), 0o600))
	return func(c *httpapi.Config) {
		c.Inboxes = []httpapi.Inbox{{Name: "github", Scheme: inbox.GitHub, SecretFile: path, Topic: "github"}}
	}
}

// deliver sends a webhook like GitHub. headers adds or replaces headers.
func deliver(t *testing.T, log httpapi.Log, path string, body io.Reader, signed string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	cfg := httpapi.Config{Log: log, Logger: slog.New(slog.DiscardHandler)}
	withInbox(t)(&cfg)
	s, err := httpapi.New(cfg)
	require.NoError(t, err)
	mac := hmac.New(sha256.New, []byte(webhookSecret))
	mac.Write([]byte(signed))
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, body)
	r.Host = "hooks.example"
	r.Header = http.Header{
		"Content-Type": {"application/json"}, "X-Github-Event": {"push"}, "X-Github-Delivery": {"72d3162e"},
		"X-Hub-Signature-256": {"sha256=" + hex.EncodeToString(mac.Sum(nil))},
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	requireDescribed(t, r, w)
	return w
}

func TestWebhooks(t *testing.T) {
	t.Parallel()
	const body, path = `{"ref": "refs/heads/main"}`, "/inbox/github"
	indented := `{"a":` + strings.Repeat(" ", 2<<20) + `1}`
	for _, c := range []struct {
		name, path, body, signed string
		headers                  []string
		status                   int
		want                     string // a part of the answer
	}{
		{"good", path, body, body, nil, 200, `{"status":"stored","topic":"github.push","event_id":"72d3162e","id":1}`},
		{"with white space that is not kept", path, indented, indented, nil, 200, "stored"},
		{"asks for another answer", path, body, body, []string{"Accept: application/xml"}, 200, "stored"},
		{"from elsewhere", path, body, body, []string{"Origin: https://evil.example", "Sec-Fetch-Site: cross-site"}, 200, "stored"},
		{"changed", path, body[:len(body)-1] + " }", body, nil, 401, `"code":"bad_signature"`},
		{"not signed", path, body, body, []string{"X-Hub-Signature-256: "}, 401, "the header X-Hub-Signature-256 is missing"},
		{"to no inbox", "/inbox/gitlab", body, body, nil, 404, `inbox \"gitlab\": not found`},
		{"form", path, "payload=%7B%7D", "payload=%7B%7D", []string{"Content-Type: application/x-www-form-urlencoded"}, 415, "at GitHub"},
		{"compressed", path, body, body, []string{"Content-Encoding: gzip"}, 415, `"code":"unsupported_encoding"`},
		{"no id", path, body, body, []string{"X-GitHub-Delivery: "}, 422, `{"pointer":"/event_id","detail":"needs the header X-GitHub-Delivery"}`},
		{"no type", path, body, body, []string{"X-GitHub-Event: "}, 422, `{"pointer":"/topic","detail":"needs the header X-GitHub-Event"}`},
		{"long type", path, body, body, []string{"X-GitHub-Event: " + strings.Repeat("x", 255)}, 422, `"pointer":"/topic"`},
		{"array", path, "[]", "[]", nil, 200, "stored"},
		{"not JSON", path, "{", "{", nil, 200, "stored"},
		{"a name twice", path, `{"a":1,"a":2}`, `{"a":1,"a":2}`, nil, 200, "stored"},
		{"long payload", path, `{"a":"` + strings.Repeat("x", 1<<20) + `"}`, `{"a":"` + strings.Repeat("x", 1<<20) + `"}`, nil, 413, `"code":"too_large"`},
		{"long body", path, strings.Repeat(" ", 5<<20), "", nil, 413, `"code":"too_large"`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			log := new(fakeLog)
			w := deliver(t, log, c.path, strings.NewReader(c.body), c.signed, c.headers...)
			require.Equal(t, c.status, w.Code, w.Body)
			require.Contains(t, w.Body.String(), c.want)
			require.NotContains(t, w.Body.String(), webhookSecret)
			require.Equal(t, c.status == 200, len(log.records) == 1)
		})
	}
}

// A sender must stop when it learns that its webhook is a duplicate.
func TestWebhookSentAgain(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	for _, want := range []string{"stored", "duplicate", "duplicate"} {
		w := deliver(t, log, "/inbox/github", strings.NewReader("{}"), "{}")
		require.Equal(t, 200, w.Code)
		require.Contains(t, w.Body.String(), `"status":"`+want+`"`)
	}
	require.Len(t, log.records, 1)
	require.Equal(t, "github", log.records[0].Source)
}

// GitHub uses the same id for the webhooks of two hooks about one change. Both are kept, and each
// is stored once.
func TestWebhooksOfTwoHooks(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	for _, c := range []struct{ hook, body, want string }{
		{"1", `{"hook":1}`, `{"status":"stored","topic":"github.push","event_id":"72d3162e","id":1}`},
		{"2", `{"hook":2}`, `{"status":"stored","topic":"github.push","event_id":"72d3162e.2","id":2}`},
		{"1", `{"hook":1}`, `{"status":"duplicate","topic":"github.push","event_id":"72d3162e","id":1,"conflict":false}`},
		{"2", `{"hook":2}`, `{"status":"duplicate","topic":"github.push","event_id":"72d3162e.2","id":2,"conflict":false}`},
	} {
		w := deliver(t, log, "/inbox/github", strings.NewReader(c.body), c.body, "X-GitHub-Hook-ID: "+c.hook)
		require.Equal(t, 200, w.Code)
		require.JSONEq(t, c.want, w.Body.String())
	}
	require.Len(t, log.records, 2)
}

// Senders and proxies retry after a 503. They don't know 507, which publishers get.
func TestWebhookToAFullDisk(t *testing.T) {
	t.Parallel()
	full := func(context.Context, []oncelog.Event) error { return oncelog.ErrDiskFull }
	w := deliver(t, &fakeLog{publishErr: full}, "/inbox/github", strings.NewReader("{}"), "{}")
	require.Equal(t, 503, w.Code)
	require.Equal(t, "1", w.Header().Get("Retry-After"))
	require.Contains(t, w.Body.String(), `"code":"disk_full"`)
}

// Without a Content-Length, a body is cut off at the limit.
func TestLongWebhookWithoutALength(t *testing.T) {
	t.Parallel()
	body := io.LimitReader(neverEnding(' '), 1<<30)
	w := deliver(t, new(fakeLog), "/inbox/github", struct{ io.Reader }{body}, "")
	require.Equal(t, 413, w.Code)
	require.Contains(t, w.Body.String(), "a body of more than 4194304 bytes")
}

// neverEnding is a reader that repeats one byte forever.
type neverEnding byte

func (b neverEnding) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(b)
	}
	return len(p), nil
}

// Anyone can send requests to an inbox. An endless body uses up the memory for webhooks, but not
// the memory for publishers.
func TestWebhooksDoNotTakeThePublishersMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := servePipes(t, new(fakeLog), withInbox(t), func(c *httpapi.Config) { c.MaxBufferedBytes = 4 << 20 })
		// Webhooks have a quarter of the memory, and a body counts twice.
		send(t, server.dial(), "POST /inbox/github HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\n"+strings.Repeat(" ", 450<<10))
		synctest.Wait() // The server has read all of that.
		refused := doBy(t, server.client(), "POST", "http://x/inbox/github", strings.Repeat(" ", 200<<10))
		require.Equal(t, http.StatusTooManyRequests, refused.StatusCode)
		large := strings.Replace(good, `{"v":1}`, `{"v":"`+strings.Repeat("x", 1<<20-10)+`"}`, 1)
		require.Equal(t, 200, doBy(t, server.client(), "POST", "http://x/publish", large).StatusCode)
	})
}

func TestInboxesAreChecked(t *testing.T) {
	t.Parallel()
	_, err := httpapi.New(httpapi.Config{
		Log: new(fakeLog), Logger: slog.New(slog.DiscardHandler), Inboxes: []httpapi.Inbox{{Name: "github", Scheme: "gitlab"}},
	})
	require.ErrorContains(t, err, `inbox "github": scheme "gitlab": must be`)
}

package httpapi_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// fakeTokens keeps tokens in memory.
type fakeTokens struct {
	access.Tokens
	mu     sync.Mutex
	values map[uint32][]byte
}

func (f *fakeTokens) All(context.Context) ([]access.Token, error) { return f.List(), nil }

func (f *fakeTokens) Put(_ context.Context, id uint32, value []byte) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.values == nil {
		f.values = make(map[uint32][]byte)
	}
	f.values[id] = value
	f.Replace(f.values)
	return nil, nil
}

func (f *fakeTokens) Remove(_ context.Context, id uint32) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.values[id] == nil {
		return nil, oncelog.ErrNotFound
	}
	delete(f.values, id)
	f.Replace(f.values)
	return []string{"n3"}, nil
}

// tokenServer is a server that requires tokens.
type tokenServer struct {
	*testing.T
	url     string
	lines   *testlog.Buffer
	trusted *x509.CertPool
}

func newTokenServer(t *testing.T, log httpapi.Log) *tokenServer {
	t.Helper()
	addr, lines, trusted := secured(t, log, nil)
	return &tokenServer{t, "https://" + addr, lines, trusted}
}

// create creates a token with the given settings, which are JSON.
func (s *tokenServer) create(settings string) (id, token string) {
	s.Helper()
	res, text := request(s.T, s.trusted, http.MethodPost, s.url+"/tokens", rootToken, settings)
	require.Equal(s, http.StatusCreated, res.StatusCode, text)
	var created struct{ ID, Token string }
	require.NoError(s, json.Unmarshal([]byte(text), &created))
	return created.ID, created.Token
}

func (s *tokenServer) do(method, path, token, body string) (status int, text string) {
	s.Helper()
	res, text := request(s.T, s.trusted, method, s.url+path, token, body)
	return res.StatusCode, text
}

// A browser gets a cookie in exchange for a token. All nodes accept the cookie until the token is
// revoked.
func TestSession(t *testing.T) {
	t.Parallel()
	log, tokens, keys := new(fakeLog).fill(2, "{}"), new(fakeTokens), [][]byte{[]byte("new"), []byte("old")}
	api := func(keys ...[]byte) func(method, path, token, cookie string) *http.Response {
		s, err := httpapi.New(httpapi.Config{Log: log, Logger: slog.New(slog.DiscardHandler), Access: httpapi.Access{
			IsRoot: func(token string) bool { return token == rootToken }, Tokens: tokens, SessionKeys: func() [][]byte { return keys },
		}})
		require.NoError(t, err)
		return func(method, path, token, cookie string) *http.Response {
			r := httptest.NewRequestWithContext(t.Context(), method, path, nil)
			if token != "" {
				r.Header.Set("Authorization", "Bearer "+token)
			}
			r.Header.Set("Cookie", cookie)
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, r)
			return w.Result()
		}
	}
	before, meanwhile, after := api(keys[1]), api(keys...), api(keys[0])
	id, value, token, err := access.New(access.Settings{Name: "t", Can: []access.Right{access.Read}, Topics: []string{"order"}, Expires: time.Now().Add(time.Hour)}, time.Now())
	require.NoError(t, err)
	_, err = tokens.Put(t.Context(), id, value)
	require.NoError(t, err)
	for _, owner := range []string{token, rootToken} {
		res := before("POST", "/session", owner, "")
		require.Equal(t, 204, res.StatusCode)
		set := res.Header.Get("Set-Cookie")
		require.Regexp(t, `^__Host-oncelog=[^;]+; Path=/; Max-Age=43200; HttpOnly; Secure; SameSite=Strict$`, set)
		require.NotContains(t, set, owner)
		cookie, _, _ := strings.Cut(set, ";")
		for _, node := range []func(method, path, token, cookie string) *http.Response{before, meanwhile} {
			require.Equal(t, 200, node("GET", "/events", "", cookie).StatusCode)
			require.Equal(t, owner == rootToken, node("GET", "/stats", "", cookie).StatusCode == 200, "the session may what the token may")
		}
		for _, wrong := range []string{
			cookie + "x", cookie[:len(cookie)-1], "__Host-oncelog=", "__Host-oncelog=root", "__Host-oncelog=root.99999999999.",
			strings.Replace(cookie, "=", "=0", 1), strings.Replace(cookie, ".", ".9", 1),
		} {
			require.Equal(t, 401, before("GET", "/events", "", wrong).StatusCode, wrong)
		}
		require.Equal(t, 401, after("GET", "/events", "", cookie).StatusCode, "the old secret is not accepted any more")
		require.Equal(t, 401, before("POST", "/session", owner+"x", "").StatusCode)
		if owner == token {
			_, err = tokens.Remove(t.Context(), id)
			require.NoError(t, err)
			require.Equal(t, 401, before("GET", "/events", "", cookie).StatusCode, "the token was revoked")
		}
	}
	require.Contains(t, before("DELETE", "/session", "", "").Header.Get("Set-Cookie"), "__Host-oncelog=; Path=/; Max-Age=0")
	require.Equal(t, 404, call(t, new(fakeLog), "POST", "/session", "").Code, "without a secret there is no login")
}

func TestTokenIsMadeAndRevoked(t *testing.T) {
	t.Parallel()
	s := newTokenServer(t, new(fakeLog))
	id, token := s.create(`{"name":"shop","can":["publish"],"topics":["order","payment.*"],"rate":1000,"expires":"2099-06-30T00:00:00Z"}`)
	require.Regexp(t, "^[0-9a-f]{8}$", id)
	require.Regexp(t, "^oncelog_token_[A-Za-z0-9_-]{43}$", token)
	status, _ := s.do("POST", "/publish", token, good)
	require.Equal(t, 200, status)
	_, text := s.do("GET", "/tokens", rootToken, "")
	require.Contains(t, text, `[{"id":"`+id+`","name":"shop","can":["publish"],"topics":["order","payment.*"],"rate":1000,"expires":"2099-06-30T00:00:00Z","created":"`)
	require.NotContains(t, text, "hash")

	status, text = s.do("DELETE", "/tokens/"+id, rootToken, "")
	require.Equal(t, 200, status)
	require.JSONEq(t, `{"id":"`+id+`","pending":["n3"]}`, text)
	status, text = s.do("POST", "/publish", token, good)
	require.Equal(t, 401, status)
	require.Contains(t, text, "the token is not known here, or no longer")
	for _, unknown := range []string{id, "nothing", "5F0C21AA"} {
		status, _ = s.do("DELETE", "/tokens/"+unknown, rootToken, "")
		require.Equal(t, 404, status)
	}

	lines := s.lines.String()
	require.Contains(t, lines, `msg="token created" by=root from=127.0.0.1 token=`+id+" name=shop")
	require.Contains(t, lines, `msg="token revoked" by=root from=127.0.0.1 token=`+id)
	require.Contains(t, lines, "msg=refused from=127.0.0.1 path=/publish code=unauthenticated")
	require.NotContains(t, lines, token)
	require.NotContains(t, lines, rootToken)
}

// The owner of an expired token learns that it has expired, and the audit log names the token.
// Nobody else learns that it existed.
func TestAnEndedTokenSaysSo(t *testing.T) {
	t.Parallel()
	tokens := new(fakeTokens)
	addr, lines, trusted := secured(t, new(fakeLog), func(c *httpapi.Config) {
		c.Access.Tokens, c.Access.SessionKeys = tokens, func() [][]byte { return [][]byte{[]byte("key")} }
	})
	s := &tokenServer{t, "https://" + addr, lines, trusted}
	ended := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	id, value, token, err := access.New(access.Settings{Name: "shop", Can: []access.Right{access.Publish}, Topics: []string{"order"}, Expires: ended}, ended)
	require.NoError(t, err)
	_, err = tokens.Put(t.Context(), id, value)
	require.NoError(t, err)
	for _, path := range []string{"/publish", "/publish/batch", "/session"} {
		status, text := s.do("POST", path, token, good)
		require.Equal(t, 401, status, path)
		require.Contains(t, text, `the token \"shop\" expired on 2026-03-01`, path)
		status, text = s.do("POST", path, token+"x", good)
		require.Equal(t, 401, status, path)
		require.Contains(t, text, "the token is not known here, or no longer", path)
	}
	require.Contains(t, lines.String(), "msg=refused from=127.0.0.1 path=/publish code=unauthenticated by=shop")
	require.Contains(t, lines.String(), "msg=refused from=127.0.0.1 path=/publish code=unauthenticated by=anybody")

	status, _ := s.do("GET", "/readyz", token, "")
	require.Equal(t, 200, status, "what anybody may see")
	_, reader := s.create(`{"name":"reports","can":["read"]}`)
	status, _ = s.do("POST", "/publish", reader, good)
	require.Equal(t, 403, status)
	require.Contains(t, lines.String(), "path=/publish code=forbidden by=reports")
}

func TestTokenSettingsAreChecked(t *testing.T) {
	t.Parallel()
	s := newTokenServer(t, new(fakeLog))
	for body, says := range map[string]string{
		`{`:                                      `"code":"not_json"`,
		`[]`:                                     "must be a JSON object",
		`{}`:                                     `"pointer":"/name"`,
		`{"name":"x","can":["publish","write"]}`: `"pointer":"/can/1"`,
		`{"name":"x","can":"publish"}`:           "must be an array of strings",
		`{"name":"x","can":["read",1]}`:          "must have strings only",
		`{"name":"x","can":["read"],"topics":[""]}`:        `"pointer":"/topics/0"`,
		`{"name":"x","can":["read"],"rate":1.5}`:           "must be a whole number",
		`{"name":"x","can":["read"],"rate":-1}`:            "must be a whole number",
		`{"name":"x","can":["read"],"expires":"tomorrow"}`: `"pointer":"/expires"`,
		`{"name":"x","can":["read"],"topic":["a"]}`:        "is not a field of this request",
	} {
		status, text := s.do("POST", "/tokens", rootToken, body)
		require.Contains(t, []int{400, 422}, status, body)
		require.Contains(t, text, says, body)
	}
}

// Otherwise, a stranger could create a token before the cluster requires any.
func TestNobodyMakesTokensWithoutOne(t *testing.T) {
	t.Parallel()
	const settings = `{"name":"x","can":["admin"]}`
	addr, _, trusted := secured(t, new(fakeLog), func(c *httpapi.Config) { c.Access.Insecure = true })
	res, text := request(t, trusted, "POST", "https://"+addr+"/tokens", "", settings)
	require.Equal(t, 403, res.StatusCode, text)
	require.Contains(t, text, "this needs a token with the right admin")
	require.Equal(t, 403, call(t, new(fakeLog), "POST", "/tokens", settings).Code, "a cluster without a secret has no tokens")
}

func TestTokenReadsItsTopics(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(10, "{}") // events 1, 3, 5, 7 and 9 have the topic order
	s := newTokenServer(t, log)
	_, token := s.create(`{"name":"reports","can":["read"],"topics":["ord*"]}`)
	var ids []int
	path := "/events?limit=2"
	for path != "" {
		res, text := request(t, s.trusted, "GET", s.url+path, token, "")
		var events []struct {
			ID    int
			Topic string
		}
		require.NoError(t, json.Unmarshal([]byte(text), &events), text)
		for _, e := range events {
			ids = append(ids, e.ID)
		}
		path = nextPage(res.Header)
	}
	require.Equal(t, []int{1, 3, 5, 7, 9}, ids)
	_, text := s.do("GET", "/events?topics=log*", token, "")
	require.Equal(t, "[]", text)
	status, _ := s.do("GET", "/events/1", token, "")
	require.Equal(t, 200, status)
	status, _ = s.do("GET", "/events/2", token, "")
	require.Equal(t, 404, status, "as if there were none")
	_, text = s.do("GET", "/topics", token, "")
	require.JSONEq(t, `[{"topic":"order","count":2,"first_id":1,"last_id":2,"retained":2,"bytes":100,"keys":2}]`, text)
	_, other := s.create(`{"name":"other","can":["read"],"topics":["login"]}`)
	_, text = s.do("GET", "/topics", other, "")
	require.Equal(t, "[]", text)
	// A cursor after the last event of the token's own topics isn't ahead of the log.
	status, _ = s.do("GET", "/events?after=10&wait=1", token, "")
	require.Equal(t, 200, status)
}

// Otherwise, a sum of usage and refunds would silently lack the refunds.
func TestAReadMustNotNameATopicThatItsTokenLacks(t *testing.T) {
	t.Parallel()
	s := newTokenServer(t, usageLog())
	_, token := s.create(`{"name":"billing","can":["read"],"topics":["order"]}`)
	for selection, want := range map[string]int{
		"topic=order&topic=login": 403, "topic=never": 403, "topics=ord*&topics=login": 403,
		"topic=order": 200, "topics=ord*&topics=log*": 200, "": 200,
		// These requests don't select the other topic anyway.
		"topic=order&topic=login&topics=ord*": 200, "topic=order&topics=order&topics=login": 200,
	} {
		for _, path := range []string{"/events?", "/aggregate?"} {
			status, text := s.do("GET", path+selection, token, "")
			require.Equal(t, want, status, "%s%s: %s", path, selection, text)
		}
	}
}

// lostLogins is a log whose topic login has lost events at all times.
type lostLogins struct{ *fakeLog }

func (lostLogins) CheckRemoved(_ context.Context, q oncelog.Query) error {
	if q.Allowed == nil || q.Allowed.Match("login") {
		return oncelog.ErrTrimmed
	}
	return nil
}

func TestOnlyATokensOwnTopicsFailItsPeriod(t *testing.T) {
	t.Parallel()
	s := newTokenServer(t, lostLogins{new(fakeLog).fill(10, "{}")})
	_, narrow := s.create(`{"name":"billing","can":["read"],"topics":["order"]}`)
	for token, want := range map[string]int{narrow: 200, rootToken: 410} {
		status, text := s.do("GET", "/events?since=2026-01-01&until=2026-02-01", token, "")
		require.Equal(t, want, status, text)
	}
}

func TestTokenPublishesToItsTopics(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	s := newTokenServer(t, log)
	_, token := s.create(`{"name":"shop","can":["publish"],"topics":["order"]}`)
	bad := strings.Replace(good, `"order"`, `"payment"`, 1)
	status, text := s.do("POST", "/publish", token, bad)
	require.Equal(t, 403, status)
	require.Contains(t, text, `"detail":"/topic: the token \"shop\" may not publish to \"payment\"","code":"forbidden","errors":[{"pointer":"/topic",`)
	status, text = s.do("POST", "/publish/batch", token, "["+good+","+bad+"]")
	require.Equal(t, 403, status)
	require.Contains(t, text, `/1/topic: the token \"shop\" may not publish to \"payment\"`)
	for topic, want := range map[string][2]int{"order": {200, 204}, "payment": {403, 403}} {
		hold := `{"topic":"` + topic + `","event_id":"1","timestamp":0,"source":"s","payload":{},"holder":"h"}`
		placed, _ := s.do("POST", "/holds", token, hold)
		released, _ := s.do("DELETE", "/holds?event_id=1&holder=h&topic="+topic, token, "")
		require.Equal(t, want, [2]int{placed, released}, topic)
	}
	require.Empty(t, log.records, "nothing of the batch is stored")
	require.Equal(t, 1, strings.Count(s.lines.String(), "msg=refused from=127.0.0.1 path=/publish code=forbidden"), "one line for both")

	body := good + "\n" + bad + "\n" + strings.Replace(good, "e1", "e2", 1) + "\n"
	r, err := http.NewRequestWithContext(t.Context(), "POST", s.url+"/publish/batch", strings.NewReader(body))
	require.NoError(t, err)
	res := s.send(r, token)
	answer, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	lines := strings.Split(string(answer), "\n")
	require.Len(t, lines, 4, "%s", answer)
	require.Contains(t, lines[0], `"status":"stored"`)
	require.Contains(t, lines[1], `{"status":"invalid","line":2,"errors":[{"pointer":"/topic","detail":"the token \"shop\" may not publish to \"payment\""}]}`)
	require.Contains(t, lines[2], `"status":"stored"`)
}

// send sends a request whose body is a stream of lines. The caller must close the response's body.
func (s *tokenServer) send(r *http.Request, token string) *http.Response {
	s.Helper()
	return s.sendAs(r, token, "application/x-ndjson")
}

func (s *tokenServer) sendAs(r *http.Request, token, contentType string) *http.Response {
	s.Helper()
	r.Header.Set("Authorization", "Bearer "+token)
	if r.Body != nil {
		r.Header.Set("Content-Type", contentType)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: s.trusted}}
	s.Cleanup(transport.CloseIdleConnections)
	res, err := (&http.Client{Transport: transport}).Do(r)
	require.NoError(s, err)
	return res
}

func TestTokenHasARate(t *testing.T) {
	t.Parallel()
	s := newTokenServer(t, new(fakeLog))
	_, token := s.create(`{"name":"shop","can":["publish"],"rate":1}`)
	status, _ := s.do("POST", "/publish/batch", token, "["+strings.Repeat(good+",", 99)+good+"]")
	require.Equal(t, 200, status)
	res, text := request(t, s.trusted, "POST", s.url+"/publish", token, good)
	require.Equal(t, 429, res.StatusCode)
	require.Contains(t, text, `"detail":"the token \"shop\" is limited to 1 events/s on each node","code":"rate_limited","outcome":"not_applied","retryable":true`)
	require.Regexp(t, "^(9[0-9]|100)$", res.Header.Get("Retry-After"))
}

// A stream is only read as fast as its token may publish, and no event gets lost.
func TestStreamKeepsToTheRate(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	s := newTokenServer(t, log)
	_, token := s.create(`{"name":"shop","can":["publish"],"rate":100}`)
	var body strings.Builder
	for i := range 250 {
		body.WriteString(strings.Replace(good, "e1", fmt.Sprint(i), 1) + "\n")
	}
	began := time.Now()
	r, err := http.NewRequestWithContext(t.Context(), "POST", s.url+"/publish/batch", strings.NewReader(body.String()))
	require.NoError(t, err)
	res := s.send(r, token)
	answer, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	require.Equal(t, 250, strings.Count(string(answer), `"status":"stored"`), "%.2000s", answer)
	require.Greater(t, time.Since(began), time.Second/2)
}

// A revoked token ends an upload, a download whose client reads nothing, and a live stream.
func TestRevocationEndsStreams(t *testing.T) {
	t.Parallel()
	const events = 40_000
	s := newTokenServer(t, new(fakeLog).fill(events, `{"x":"`+strings.Repeat("x", 1000)+`"}`))
	id, token := s.create(`{"name":"all","can":["publish","read"]}`)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func(method, path, accept string, body io.Reader) io.ReadCloser {
		r, err := http.NewRequestWithContext(ctx, method, s.url+path, body)
		require.NoError(t, err)
		r.Header.Set("Accept", accept)
		res := s.send(r, token)
		require.Equal(t, 200, res.StatusCode, path)
		return res.Body
	}
	lines, client := io.Pipe()
	defer func() { _ = client.Close() }()
	go func() { _, _ = io.WriteString(client, good+"\n") }()
	upload := open("POST", "/publish/batch", "*/*", lines)
	defer func() { _ = upload.Close() }()
	download := open("GET", "/events", "*/*", nil)
	defer func() { _ = download.Close() }()
	live := open("GET", fmt.Sprintf("/events?after=%d", events+1), "text/event-stream", nil)
	defer func() { _ = live.Close() }()
	liveLines := bufio.NewReader(live)
	for line := ""; line != "event: live\n"; {
		var err error
		line, err = liveLines.ReadString('\n')
		require.NoError(t, err)
	}

	status, _ := s.do("DELETE", "/tokens/"+id, rootToken, "")
	require.Equal(t, 200, status)
	text, err := io.ReadAll(upload)
	require.NoError(t, err)
	require.Regexp(t, `(?s)^{"status":"stored".*{"status":"error","line":2,.*"code":"unauthenticated"`, string(text))
	text, err = io.ReadAll(download)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.Less(t, len(text), events*1000)
	_, _ = io.ReadAll(liveLines)
	require.NoError(t, ctx.Err(), "all of them end")
}

func TestANodeThatIsBehindRejectsNoToken(t *testing.T) {
	t.Parallel()
	id, value, token, err := access.New(access.Settings{Name: "shop", Can: []access.Right{access.Read}, Expires: time.Now().Add(time.Hour)}, time.Now())
	require.NoError(t, err)
	tokens, isCutOff := new(fakeTokens), false
	s := newServer(t, new(fakeLog), func(c *httpapi.Config) {
		c.Access.IsRoot = func(string) bool { return false }
		c.Access.Tokens = tokens
		c.Access.SessionKeys = func() [][]byte { return [][]byte{[]byte("key")} }
		c.Access.CatchUp = func(context.Context) error {
			if isCutOff {
				return oncelog.ErrUnavailable
			}
			tokens.Replace(map[uint32][]byte{id: value})
			return nil
		}
	})
	send := func(method, path, header, text string) *httptest.ResponseRecorder {
		tokens.Replace(nil)
		r, w := httptest.NewRequestWithContext(t.Context(), method, path, nil), httptest.NewRecorder()
		r.Header.Set(header, text)
		s.Handler().ServeHTTP(w, r)
		return w
	}
	cookie, _, _ := strings.Cut(send("POST", "/session", "Authorization", "Bearer "+token).Header().Get("Set-Cookie"), ";")
	require.Equal(t, 401, send("GET", "/events", "Authorization", "Bearer other").Code)
	for _, want := range []int{200, 503} {
		for _, path := range []string{"/events", "/session"} {
			require.Equal(t, want, send("GET", path, "Authorization", "Bearer "+token).Code)
			require.Equal(t, want, send("GET", path, "Cookie", cookie).Code)
		}
		isCutOff = true
	}
	require.Equal(t, 401, send("GET", "/events", "Cookie", cookie+"x").Code)
}

// An admin can save a backup and create tokens, so no list of topics could hold.
func TestAnAdminTokenHasAllTopics(t *testing.T) {
	t.Parallel()
	tokens := new(fakeTokens)
	addr, lines, trusted := secured(t, new(fakeLog), func(c *httpapi.Config) { c.Access.Tokens = tokens })
	s := &tokenServer{t, "https://" + addr, lines, trusted}
	for _, can := range []string{`"admin"`, `"read","admin"`, `"define","admin"`} {
		status, text := s.do("POST", "/tokens", rootToken, `{"name":"shop","can":[`+can+`],"topics":["shop.*"]}`)
		assert.Equal(t, http.StatusUnprocessableEntity, status, can)
		assert.Contains(t, text, "must be left out, because the right admin applies to all topics", can)
	}
	s.create(`{"name":"owner","can":["admin"]}`)
	s.create(`{"name":"owner","can":["admin"],"topics":["*"]}`)

	// Releases up to 0.14.0 have stored such tokens.
	stored := access.Settings{Name: "shop", Can: []access.Right{access.Admin}, Topics: []string{"shop.*"}, Expires: time.Now().Add(time.Hour)}
	id, value, token, err := access.New(stored, time.Now())
	require.NoError(t, err)
	_, err = tokens.Put(t.Context(), id, value)
	require.NoError(t, err)
	status, text := s.do("GET", "/tokens", token, "")
	require.Equal(t, http.StatusOK, status)
	require.Contains(t, text, `"name":"shop","can":["admin"],"topics":["*"]`)
}

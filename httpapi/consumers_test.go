package httpapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// TestConsumer covers the life of a consumer.
func TestConsumer(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(5, `{}`)
	for _, step := range []struct {
		method, path, body string
		status             int
		want               string // a part of the body
	}{
		{"GET", "/consumers", "", 200, `[]`},
		{"GET", "/consumers/mailer", "", 404, `there is no consumer \"mailer\"`},
		{"PUT", "/consumers/mailer", `{"topics":["order"],"lanes":4,"after":0}`, 201, `{"name":"mailer","topics":["order"],"key":"event_id","lanes":4,`},
		{"PUT", "/consumers/mailer", ``, 200, `"topics":["order"]`},
		{"PUT", "/consumers/mailer", `{"lanes":5}`, 409, `"code":"fixed"`},
		{"PUT", "/consumers/other", `{"after":6}`, 409, `"code":"cursor_ahead","last_id":5,"log":"c"`},
		{"PUT", "/consumers/other", `{"after":"last"}`, 201, `"done":5,"lag":0,"oldest":null,"dead":0,"claims":[],`},
		{"GET", "/consumers", "", 200, `"dead":0,"failing":0},{"name":"other",`},
		{"POST", "/consumers/mailer/claim", `{"member":"a","limit":2}`, 200, `{"claim":1,"lease_seconds":30,"through":3,"events":[{"id":1,"topic":"order",`},
		{"GET", "/consumers/mailer", "", 200, `"claims":[{"claim":1,"member":"a","lanes":[0],"through":3,"seconds_left":30}]`},
		{"POST", "/consumers/mailer/ack", `{"claim":1,"through":1}`, 200, `{"claim":1,"left":2,"lease_seconds":30}`},
		{"POST", "/consumers/mailer/ack", `{"claim":7}`, 409, `"code":"claim_lost"`},
		{"POST", "/consumers/mailer/claim", `{"member":"a","ack":{"claim":7}}`, 409, `"code":"claim_lost"`},
		{"POST", "/consumers/mailer/ack", `{"claim":1,"failed":[{"id":3,"reason":"bad","give_up":true}]}`, 200, `"left":0`},
		{"GET", "/consumers/mailer/dead", "", 200, `"attempts":1,"reason":"bad","given_up_at":"2025-12-19T06:36:16Z"}]`},
		{"DELETE", "/consumers/mailer/dead/4", "", 404, `"code":"not_found"`},
		{"DELETE", "/consumers/mailer/dead/0", "", 404, `"code":"not_found"`},
		{"DELETE", "/consumers/mailer/dead/x", "", 400, `"code":"bad_request"`},
		{"DELETE", "/consumers/mailer/dead/3", "", 204, ""},
		{"GET", "/consumers/mailer/dead", "", 200, `[]`},
		{"POST", "/consumers/mailer/seek", `{"after":6}`, 409, `"code":"cursor_ahead","last_id":5`},
		{"POST", "/consumers/mailer/seek", `{"after":"last"}`, 200, `"done":5`},
		{"POST", "/consumers/mailer/claim", `{"member":"a"}`, 200, `{"claim":0,"events":[]}`},
		{"DELETE", "/consumers/mailer", "", 204, ""},
		{"DELETE", "/consumers/mailer", "", 404, `"code":"not_found"`},
		{"POST", "/consumers/mailer/claim", `{"member":"a"}`, 404, `"code":"not_found"`},

		{"PUT", "/consumers/a%20b", `{}`, 422, `not a valid consumer name: `},
		{"PUT", "/consumers/a%2Fb", `{}`, 404, ``},
		{"PUT", "/consumers/", `{}`, 405, ``},
		{"PUT", "/consumers/other", `{"lane":1}`, 422, `"errors":[{"pointer":"/lane","detail":"is not a field of this request"}]`},
		{"PUT", "/consumers/other", `{"topics":[]}`, 422, `"pointer":"/topics"`},
		{"POST", "/consumers/other/claim", `{"member":"a","limit":0}`, 422, `"pointer":"/limit"`},
		{"POST", "/consumers/other/claim", ``, 400, `"code":"not_json"`},
		{"POST", "/consumers/other/ack", `{"claim":1,"failed":[{"id":0}]}`, 422, `"pointer":"/failed/0/id"`},
		{"POST", "/consumers/other/pause", ``, 200, `"paused_at":"2027-01-15T08:00:00Z"`},
		{"POST", "/consumers/other/resume", ``, 200, `"name":"other"`},
		{"POST", "/consumers/nobody/pause", ``, 404, `"code":"not_found"`},
		{"POST", "/consumers/other/dead/retry", `{"ids":[7]}`, 200, `{"retried":0}`},
		{"POST", "/consumers/other/dead/retry", `{}`, 422, `"pointer":"/ids"`},
		{"POST", "/consumers/other/dead/retry", `{"ids":[]}`, 422, `"pointer":"/ids"`},
		{"POST", "/consumers/other/dead/retry", `{"ids":[7],"all":true}`, 422, `"pointer":"/ids"`},
		{"PUT", "/consumers/other", `{"delay_seconds":31536001}`, 422, `"pointer":"/delay_seconds"`},
		{"PUT", "/consumers/other", `{"delay_seconds":-1}`, 422, `"pointer":"/delay_seconds"`},
		{"POST", "/consumers/other/seek", `{}`, 422, `"pointer":"/after"`},
		{"GET", "/consumers/other/claim", "", 405, ""},
		{"GET", "/consumers/other/dead?limit=0", "", 400, "limit must be"},
		{"GET", "/consumers/other/dead?order=-id", "", 400, `unknown parameter \"order\"`},
		{"GET", "/consumers/other/nothing", "", 404, ``},
		{"GET", "/consumers/other/dead/3/x", "", 404, ``},
	} {
		w := call(t, log, step.method, step.path, step.body)
		require.Equal(t, step.status, w.Code, "%s %s: %s", step.method, step.path, w.Body)
		require.Contains(t, w.Body.String(), step.want, "%s %s", step.method, step.path)
	}
}

func TestErrorsOfConsumers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err     error
		status  int
		code    wire.Code
		outcome string
	}{
		{oncelog.ErrNotReady, 503, wire.CodeNotReady, wire.OutcomeNotApplied},
		{oncelog.ErrNotApplied, 503, wire.CodeNotApplied, wire.OutcomeNotApplied},
		{oncelog.ErrOutcomeUnknown, 503, wire.CodeOutcomeUnknown, wire.OutcomeUnknown},
		{context.DeadlineExceeded, 503, wire.CodeOutcomeUnknown, wire.OutcomeUnknown},
		{&oncelog.TrimmedError{From: 1, First: 9}, 410, wire.CodeTrimmed, ""},
		{&oncelog.ValidationError{Fields: []oncelog.FieldError{{Detail: "1000 consumers"}}}, 422, wire.CodeInvalidEvent, ""},
	} {
		log := new(fakeLog)
		log.durable.err = c.err
		for path, body := range map[string]string{"claim": `{"member":"a"}`, "ack": `{"claim":1}`} {
			w := call(t, log, "POST", "/consumers/a/"+path, body)
			require.Equal(t, c.status, w.Code, w.Body.String())
			p, err := wire.DecodeProblem(w.Body.Bytes())
			require.NoError(t, err)
			require.Equal(t, c.code, p.Code)
			require.Equal(t, c.outcome, p.Outcome)
			require.Equal(t, c.status == 503, p.Retryable)
			require.Equal(t, c.status == 503, w.Header().Get("Retry-After") != "")
		}
	}
}

// claimOf sends a claim of the consumer c in the background. The channel receives the response.
func claimOf(t *testing.T, s *httpapi.Server, body string, headers ...string) (answer chan *httptest.ResponseRecorder, hangUp func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r := httptest.NewRequestWithContext(ctx, "POST", "/consumers/c/claim", strings.NewReader(body))
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	answer = make(chan *httptest.ResponseRecorder, 1)
	go func() {
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		answer <- w
	}()
	return answer, cancel
}

func newConsumer(t *testing.T, log *fakeLog) {
	t.Helper()
	_, _, err := log.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"order"}, After: oncelog.Newest})
	require.NoError(t, err)
}

const nothingClaimed = `{"claim":0,"events":[]}`

func TestClaimWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{}`)
		newConsumer(t, log)
		s, begin := newServer(t, log), time.Now()
		answer, hangUp := claimOf(t, s, `{"member":"a","wait":20}`, "Request-Timeout: 2")
		defer hangUp()
		w := <-answer
		require.Equal(t, 20*time.Second, time.Since(begin), "the timeout is for the work, not for the wait")
		require.Equal(t, 200, w.Code)
		require.JSONEq(t, nothingClaimed, w.Body.String())

		answer, hangUp = claimOf(t, s, `{"member":"a","wait":30}`)
		defer hangUp()
		time.Sleep(25 * time.Second)
		publishTo(t, log, "order")
		require.Contains(t, (<-answer).Body.String(), `{"claim":1,"lease_seconds":30,"through":4,`)
		require.Equal(t, 45*time.Second, time.Since(begin))
	})
}

func TestWaitingClaimEndsEarly(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(t *testing.T, s *httpapi.Server, hangUp func()){
		"hang up": func(_ *testing.T, _ *httpapi.Server, hangUp func()) { hangUp() },
		"stop":    func(t *testing.T, s *httpapi.Server, _ func()) { require.NoError(t, s.Shutdown(t.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				log := new(fakeLog)
				newConsumer(t, log)
				s, begin := newServer(t, log), time.Now()
				answer, hangUp := claimOf(t, s, `{"member":"a","wait":30}`)
				defer hangUp()
				synctest.Wait()
				end(t, s, hangUp)
				w := <-answer
				require.Equal(t, 200, w.Code, w.Body.String())
				require.JSONEq(t, nothingClaimed, w.Body.String())
				require.Zero(t, time.Since(begin))
			})
		})
	}
}

// The ack in a request that waits is applied first, so it counts even if the wait ends early.
func TestAckOfAWaitingClaimCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog)
		newConsumer(t, log)
		publishTo(t, log, "order")
		claimed, err := log.Claim(t.Context(), "c", wire.ClaimRequest{Member: "a"})
		require.NoError(t, err)
		body := fmt.Sprintf(`{"member":"a","wait":30,"ack":{"claim":%d,"through":%d}}`, claimed.Claim, claimed.Through)
		answer, hangUp := claimOf(t, newServer(t, log), body)
		synctest.Wait()
		hangUp()
		require.JSONEq(t, nothingClaimed, (<-answer).Body.String())
		c, err := log.Consumer(t.Context(), "c")
		require.NoError(t, err)
		require.Equal(t, claimed.Through, c.Done)
	})
}

func TestWaitingClaimsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog)
		newConsumer(t, log)
		s := newServer(t, log, func(c *httpapi.Config) { c.MaxConnections = 2 })
		answer, hangUp := claimOf(t, s, `{"member":"a","wait":30}`)
		defer hangUp()
		synctest.Wait()
		second, _ := claimOf(t, s, `{"member":"a","wait":30}`)
		w := <-second
		require.Equal(t, 429, w.Code)
		require.Contains(t, w.Body.String(), `"code":"too_many_followers"`)
		second, _ = claimOf(t, s, `{"member":"a","wait":0}`)
		require.Equal(t, 200, (<-second).Code, "it does not wait")
		hangUp()
		<-answer
	})
}

// A client that closes its sending side, as nc -N does, still gets the available events.
func TestHalfClosedClaimGetsItsEvents(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	newConsumer(t, log)
	publishTo(t, log, "order")
	s := newServer(t, log)
	ctx, closed := context.WithCancel(t.Context())
	closed()
	r := httptest.NewRequestWithContext(ctx, "POST", "/consumers/c/claim", strings.NewReader(`{"member":"a","wait":30}`))
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	require.Contains(t, w.Body.String(), `"claim":1,`)
}

func TestDeadLettersHavePages(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(60, `{"text":"`+strings.Repeat("x", 50_000)+`"}`)
	_, _, err := log.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	claimed, err := log.Claim(t.Context(), "c", wire.ClaimRequest{Member: "a"})
	require.NoError(t, err)
	ack := wire.Ack{Claim: claimed.Claim}
	for _, e := range claimed.Events {
		ack.Failed = append(ack.Failed, wire.Failure{ID: e.ID, GiveUp: true})
	}
	_, err = log.Ack(t.Context(), "c", ack)
	require.NoError(t, err)

	var sizes []int
	for target := "/consumers/c/dead?limit=25"; target != ""; {
		w := call(t, log, "GET", target, "")
		require.Equal(t, 200, w.Code)
		var page []oncelog.Record
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), &page))
		for i, r := range page {
			require.Equal(t, uint64(sum(sizes)+i+1), r.ID)
		}
		sizes = append(sizes, len(page))
		link, _, _ := strings.Cut(strings.TrimPrefix(w.Header().Get("Link"), "<"), ">")
		target = map[bool]string{true: "/consumers/c/dead" + link}[link != ""]
	}
	require.Equal(t, []int{21, 21, 18}, sizes, "an answer has about 1 MiB")
	w := call(t, log, "GET", "/consumers/c/dead?after=50&limit=10", "")
	require.Empty(t, w.Header().Get("Link"), "there are no more")
}

func sum(numbers []int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

// A token that is limited to some topics only sees consumers whose topics it may use, and can't
// create others.
func TestConsumersOfATokenWithTopics(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(2, "{}") // order and login
	s := newTokenServer(t, log)
	_, token := s.create(`{"name":"shop","can":["consume"],"topics":["order*"]}`)
	_, all := s.create(`{"name":"all","can":["consume"]}`)
	put := func(token, name, body string, want int, part string) {
		t.Helper()
		status, text := s.do("PUT", "/consumers/"+name, token, body)
		require.Equal(t, want, status, text)
		require.Contains(t, text, part)
	}
	put(token, "own", `{}`, 403, "name those of the consumer")
	put(token, "own", `{"topics":["order","login"]}`, 403, `"errors":[{"pointer":"/topics/1",`)
	put(token, "own", `{"topics":["*"]}`, 403, `"pointer":"/topics/0"`)
	put(token, "own", `{"topics":["order","order.*"]}`, 201, ``)
	put(token, "own", `{}`, 200, ``)
	put(all, "other", `{}`, 201, ``)
	put(token, "other", `{"topics":["order"]}`, 403, "has topics that the token")

	_, list := s.do("GET", "/consumers", token, "")
	require.Contains(t, list, `"name":"own"`)
	require.NotContains(t, list, `"name":"other"`)
	_, reader := s.create(`{"name":"dashboard","can":["read"],"topics":["order","order.*"]}`)
	_, readersList := s.do("GET", "/consumers", reader, "")
	require.Equal(t, list, readersList)
	_, list = s.do("GET", "/consumers", all, "")
	require.Contains(t, list, `"name":"other"`)
	for _, r := range [][3]string{
		{"GET", "", ""},
		{"POST", "/claim", `{"member":"a"}`},
		{"POST", "/ack", `{"claim":1}`},
		{"POST", "/seek", `{"after":0}`},
		{"POST", "/pause", ""},
		{"POST", "/resume", ""},
		{"POST", "/dead/retry", `{"all":true}`},
		{"GET", "/dead", ""},
		{"DELETE", "/dead/1", ""},
		{"DELETE", "", ""},
	} {
		status, text := s.do(r[0], "/consumers/other"+r[1], token, r[2])
		require.Equal(t, 403, status, "%v: %s", r, text)
		status, text = s.do(r[0], "/consumers/own"+r[1], token, r[2])
		require.NotEqual(t, 403, status, "%v: %s", r, text)
	}
	put(token, "own", `{"topics":["order"]}`, 201, ``)

	// A consumer that had other topics before still has their dead letters.
	put(all, "other", `{}`, 200, ``)
	_, _ = s.do("POST", "/consumers/other/claim", all, `{"member":"a"}`)
	status, text := s.do("POST", "/consumers/other/ack", all, `{"claim":2,"failed":[{"id":1,"give_up":true},{"id":2,"give_up":true}]}`)
	require.Equal(t, 200, status, text)
	put(all, "other", `{"topics":["order"]}`, 409, `"refused"`)
	_, _, err := log.PutConsumer(t.Context(), "other", oncelog.ConsumerSettings{Topics: []string{"order"}})
	require.NoError(t, err)
	_, text = s.do("GET", "/consumers/other/dead", token, "")
	require.Contains(t, text, `"topic":"order"`)
	require.NotContains(t, text, `"topic":"login"`)
}

func TestWaitingClaimEndsWithItsToken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log, tokens := new(fakeLog), new(fakeTokens)
		newConsumer(t, log)
		settings := access.Settings{Name: "shop", Can: []access.Right{access.Consume}, Topics: []string{"*"}, Expires: time.Now().Add(time.Hour)}
		id, value, token, err := access.New(settings, time.Now())
		require.NoError(t, err)
		_, err = tokens.Put(t.Context(), id, value)
		require.NoError(t, err)
		s := newServer(t, log, func(c *httpapi.Config) {
			c.Access = httpapi.Access{IsRoot: func(string) bool { return false }, Tokens: tokens}
		})
		begin := time.Now()
		answer, hangUp := claimOf(t, s, `{"member":"a","wait":30}`, "Authorization: Bearer "+token)
		defer hangUp()
		synctest.Wait()
		_, err = tokens.Remove(t.Context(), id)
		require.NoError(t, err)
		require.Equal(t, 401, (<-answer).Code)
		require.Zero(t, time.Since(begin))
	})
}

// A consumer may get more topics while a worker waits. If the worker's token doesn't allow them,
// the worker must not see them.
func TestWaitingClaimGetsNoOtherTopics(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	log.durable.waits = make(chan struct{})
	newConsumer(t, log)
	s := newTokenServer(t, log)
	_, token := s.create(`{"name":"shop","can":["consume"],"topics":["order"]}`)
	done := make(chan int)
	go func() {
		status, _ := s.do("POST", "/consumers/c/claim", token, `{"member":"a","wait":30}`)
		done <- status
	}()
	<-log.durable.waits
	_, _, err := log.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{Topics: oncelog.TopicPatterns{"login"}})
	require.NoError(t, err)
	publishTo(t, log, "login")
	require.Equal(t, 403, <-done)
}

// Two services that use the same name by mistake take each other's events. The node's output shows
// who changed what.
func TestOtherTopicsOfAConsumerAreLogged(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	log := new(fakeLog)
	s := newServer(t, log, func(c *httpapi.Config) { c.Logger = slog.New(slog.NewTextHandler(&out, nil)) })
	put := func(body string) {
		t.Helper()
		r := httptest.NewRequestWithContext(t.Context(), "PUT", "/consumers/mailer", strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set(wire.ChangeTopicsHeader, "true")
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		require.Less(t, w.Code, 300, w.Body.String())
	}
	put(`{"topics":["order"]}`)
	put(`{"topics":["order"]}`)
	put(`{"lease_seconds":60}`)
	require.NotContains(t, out.String(), "other events")
	put(`{"topics":["invoice"]}`)
	require.Contains(t, out.String(), "topics=[invoice] topics_before=[order]")
}

// A worker that restarts with yesterday's topics must not make its consumer skip the events of today's.
func TestNarrowingAConsumerNeedsTheHeader(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	s := newServer(t, new(fakeLog).fill(5, `{}`), func(c *httpapi.Config) { c.Logger = slog.New(slog.NewTextHandler(&out, nil)) })
	put := func(body, header string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), "PUT", "/consumers/mailer", strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Oncelog-Change-Topics", header)
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		return w
	}
	for _, step := range []struct{ body, dropped string }{
		{`{"topics":["order"],"after":3}`, ""},
		{`{"topics":["order","refund"]}`, ""},
		{`{}`, ""},
		{`{"topics":["refund","order"]}`, ""},
		{`{"topics":["order"]}`, "the topic refund"},
		{`{"topics":["ord*"]}`, ""},
		{`{"source":"shop"}`, "all sources"},
		{`{"where":["email=ann@example.com"]}`, "its topics that don't meet the new conditions"},
		{`{"where":["email=ann@example.com","email=bob@example.com"]}`, ""},
		{`{"where":["email=bob@example.com"]}`, "its current conditions"},
		{`{"where":["email=bob@example.com","n>5","n<=9","plan!=free"]}`, "its current conditions"},
		{`{"where":["n>5","n<=9","plan!=free"]}`, ""},
		{`{"where":["n>=5","n<10"]}`, ""},
		{`{"where":["n>5","n<10"]}`, "its current conditions"},
		{`{"where":["n>5","n<9"]}`, "its current conditions"},
		{`{"where":["n<6"]}`, "its current conditions"},
		{`{"where":["m<7"]}`, "its current conditions"},
		{`{"where":["m<\"8\""]}`, "its current conditions"},
	} {
		out.Reset()
		w := put(step.body, "")
		if step.dropped == "" {
			require.Less(t, w.Code, 300, w.Body.String())
			require.Empty(t, wire.WarningsOf(w.Header()), step.body)
			require.NotContains(t, out.String(), "WARN", step.body)
			continue
		}
		require.Equal(t, 409, w.Code, step.body)
		require.Contains(t, w.Body.String(), `"code":"refused"`)
		require.Contains(t, w.Body.String(), step.dropped)
		require.Equal(t, 409, put(step.body, "false").Code)
		require.NotContains(t, out.String(), "other events")

		require.Equal(t, 200, put(step.body, "true").Code)
		require.Equal(t, 200, put(step.body, "").Code, "a worker restarts with the same settings")
		require.Regexp(t, `level=WARN .*dropped_topics=.*oncelog consumers seek mailer 3`, out.String())
		require.Equal(t, step.dropped == "the topic refund", strings.Contains(out.String(), "dropped_topics=[refund]"))
		require.NotContains(t, out.String(), "ann@")
	}
}

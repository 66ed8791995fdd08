package httpapi_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A sample is a valid request about stubTopic, with every field that its route takes.
type sample struct {
	// request has the method, the target, and perhaps a body.
	request string
	// enough has the rights that allow the request, apart from admin, or "anybody".
	enough string
	// outsider is what a token for other topics gets.
	outsider treatment
}

type treatment int

const (
	// refused: the status is 403, and nothing is changed.
	refused treatment = iota
	// filtered: the response lacks the stub's topic, although it has it for other tokens.
	filtered
	// served: the request is about no topic.
	served
)

const (
	sampleEvent = `{"topic":"payroll","event_id":"e1","timestamp":"2000-01-01T00:00:00Z","source":"me","payload":{"n":1}}`
	sampleHold  = `{"topic":"payroll","event_id":"e1","timestamp":"2000-01-01T00:00:00Z","source":"me","payload":{"n":1},` +
		`"limits":{"tokens":9},"holder":"h","ttl":60}`
	sampleBulk = `{"create":{"_index":"payroll","_id":"e1"}}` + "\n" + `{"@timestamp":"2000-01-01T00:00:00Z"}` + "\n"
	sampleLogs = `{"resourceLogs":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"payroll"}}]},` +
		`"scopeLogs":[{"logRecords":[{"timeUnixNano":"1","body":{"stringValue":"x"}}]}]}]}`
)

// samples has at least one request for each route. The tests fail for a route that is missing.
var samples = []sample{
	{"GET /", "anybody", served},
	{"GET /ui/page.js", "anybody", served},
	{"GET /openapi.json", "anybody", served},
	{"GET /livez", "anybody", served},
	{"GET /healthz", "anybody", served},
	{"GET /readyz", "anybody", served},
	{"GET /session", "anybody", served},
	{"POST /session", "anybody", served},
	{"DELETE /session", "anybody", served},
	{`POST /inbox/shop {"n":1}`, "anybody", served},

	{"POST /publish " + sampleEvent, "publish", refused},
	{"POST /publish/batch [" + sampleEvent + "]", "publish", refused},
	{"GET /events", "read define", filtered},
	{"GET /events/7", "read define", filtered},
	{"GET /aggregate?by=topic", "read define", filtered},
	{"GET /topics", "read define", filtered},
	{"GET /stats?consistency=stale", "read define", refused},

	{"POST /v1/logs " + sampleLogs, "publish", filtered},
	{"POST /_bulk " + sampleBulk, "publish", filtered},
	{"PUT /_bulk " + sampleBulk, "publish", filtered},
	{"POST /elasticsearch/_bulk " + sampleBulk, "publish", filtered},
	{"PUT /elasticsearch/_bulk " + sampleBulk, "publish", filtered},
	{"POST /elasticsearch/logs/_bulk " + sampleBulk, "publish", filtered},
	{"PUT /elasticsearch/logs/_bulk " + sampleBulk, "publish", filtered},
	{"GET /elasticsearch", "publish", served},
	{"GET /elasticsearch/_license", "publish", served},
	{"POST /elasticsearch/_license", "publish", served},
	{"PUT /elasticsearch/_license", "publish", served},

	{"GET /meters", "read define", filtered},
	{"GET /meters/tokens?consistency=stale", "read define", refused},
	{
		`PUT /meters/tokens {"topics":["payroll"],"where":["n>0"],"sum":"n","by":["customer"],"window":"day","zone":"UTC",` +
			`"grants":"grant","after":3,"keep":"30d","aliases":["n=m"],"also":{"sum":["a"],"min":["b"],"max":["c"],"avg":["d"],"last":["e"]}}`,
		"define", refused,
	},
	{`PATCH /meters/tokens {"topics":["payroll"],"where":["n>0"],"aliases":["n=m"],"protected":true}`, "", refused},
	{"DELETE /meters/tokens", "", refused},
	{"GET /meters/tokens/totals?where=customer=acme", "read define", refused},
	{"DELETE /meters/tokens/totals?where=customer=acme&reason=asked", "", refused},
	{`PUT /meters/tokens/keep {"keep":"30d"}`, "", refused},
	{`PUT /meters/tokens/thresholds?new_rules=true {"notices":"notice","percent":[80],"total":["5"],"balance":[0],"of":"plan"}`, "", refused},
	{"DELETE /meters/tokens/thresholds", "", refused},
	{"GET /meters/tokens/statement?month=2000-01", "read define", refused},
	{"GET /meters/tokens/history?where=customer=acme", "read define", refused},
	{"POST /holds " + sampleHold, "publish", refused},
	{"DELETE /holds?topic=payroll&event_id=e1&holder=h", "publish", refused},
	{"POST /holds/batch [" + sampleHold + "]", "publish", refused},
	{`POST /refunds {"topic":"payroll","event_id":"e1","to":"payroll.back","dry_run":false}`, "publish+read", refused},
	{
		`POST /refunds/batch {"events":[{"topic":"payroll","event_id":"e1"},{"topic":"payroll","event_id":"e2"}],"to":"payroll.back","dry_run":false}`,
		"publish+read", refused,
	},

	{"GET /consumers", "consume read define", filtered},
	{"GET /consumers/mailer", "consume", refused},
	{
		`PUT /consumers/mailer {"topics":["payroll"],"source":"me","where":["n>0"],"key":"source","lanes":4,"after":"last",` +
			`"lease_seconds":20,"max_attempts":3,"delay_seconds":60}`,
		"consume define", refused,
	},
	{"DELETE /consumers/mailer", "consume", refused},
	{
		`POST /consumers/mailer/claim {"member":"w1","limit":5,"wait":0,"ack":{"claim":3,"through":4,"release":true},"dead":true,"after":2}`,
		"consume", refused,
	},
	{
		`POST /consumers/mailer/ack {"claim":3,"through":4,"events":[5],"failed":[{"id":6,"reason":"down","retry_seconds":7,"give_up":true}],` +
			`"release":false,"keep":[0],"member":"w1"}`,
		"consume", refused,
	},
	{`POST /consumers/mailer/seek {"after":3}`, "consume", refused},
	{"POST /consumers/mailer/pause", "consume", refused},
	{"POST /consumers/mailer/resume", "consume", refused},
	{"GET /consumers/mailer/events/3", "consume read define", refused},
	{"GET /consumers/mailer/dead", "consume", refused},
	{"DELETE /consumers/mailer/dead", "consume", refused},
	{`POST /consumers/mailer/dead/retry {"ids":[3],"all":false}`, "consume", refused},
	{"DELETE /consumers/mailer/dead/3", "consume", refused},

	{"GET /retention", "define", refused},
	{
		`PUT /retention {"topic":"payroll","max_age_seconds":60,"max_events":5,"max_bytes":900,"resting":false,"forever":false,` +
			`"literal":false,"keep_keys_seconds":120}`,
		"", refused,
	},
	{"DELETE /retention?topic=payroll", "", refused},
	{"GET /retention/cutoff?max_age_seconds=60", "define", refused},
	{"GET /retention/future?topic=payroll", "define", refused},
	{"GET /retention/keys?topic=payroll", "publish", refused},
	{"GET /schemas", "define", refused},
	{"GET /schemas?topic=payroll", "define", refused},
	{`PUT /schemas?topic=payroll {"type":"object"}`, "define", refused},
	{"DELETE /schemas?topic=payroll", "", refused},
	{"GET /erasures", "", refused},
	{`POST /erasures {"ids":[7],"expired":true,"log":"l1","reason":"asked","refused":true}`, "", refused},
	{"GET /erasures/position?topic=payroll&event_id=e1", "", refused},

	{"GET /cluster", "read define", refused},
	{"GET /metrics", "read define", refused},
	{`POST /cluster/transfer-leadership {"to":"n2"}`, "", refused},
	{`POST /cluster/leave {"node":"n2","force":true}`, "", refused},
	{`POST /cluster/unfence {"force":true}`, "", refused},
	{`POST /cluster/dismiss {"changes":["c1"]}`, "", refused},
	{"GET /audit", "", refused},
	{"GET /backup", "", refused},
	{`POST /backup/reports {"outcome":"saved"}`, "", refused},
	{`POST /export/reports {"name":"nightly","outcome":"failed"}`, "read define", served},
	{"GET /tokens", "", refused},
	{`POST /tokens {"name":"shop","can":["publish"],"topics":["payroll"],"rate":5,"expires":"2099-06-30"}`, "", refused},
	{"DELETE /tokens/0000002a", "", refused},
	{"GET /test/clock", "", refused},
	{`POST /test/clock {"by":"31d"}`, "", refused},
	{`POST /test/clock {"to":"2030-02-01"}`, "", refused},
	{`POST /test/lose-next-reply {"topic":"other"}`, "", refused},
}

func (s sample) parts() (method, target, body string) {
	method, rest, _ := strings.Cut(s.request, " ")
	target, body, _ = strings.Cut(rest, " ")
	return method, target, body
}

// respond returns a handler's response. Each header has the form "Name: value". The status 0 means a closed connection.
func respond(t *testing.T, h http.Handler, token, method, target, body string, headers ...string) (w *httptest.ResponseRecorder) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	signature := hmac.New(sha256.New, []byte(stubSecret))
	_, err := io.WriteString(signature, body)
	require.NoError(t, err)
	r.Header.Set("X-Hub-Signature-256", "sha256="+hex.EncodeToString(signature.Sum(nil)))
	r.Header.Set("X-GitHub-Delivery", "d1")
	r.Header.Set("X-GitHub-Event", "push")
	r.Header.Set("Oncelog-Change-Topics", "true")
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ":")
		r.Header.Set(name, strings.TrimSpace(value))
	}
	w = httptest.NewRecorder()
	defer func() {
		if reason := recover(); reason != nil {
			require.Equal(t, http.ErrAbortHandler, reason)
			w.Code = 0
		}
	}()
	h.ServeHTTP(w, r)
	return w
}

func TestEachRouteHasASample(t *testing.T) {
	t.Parallel()
	sampled := make(map[string]bool)
	for _, s := range samples {
		method, target, _ := s.parts()
		path, _, _ := strings.Cut(target, "?")
		sampled[method+" "+pathInDocument(path)] = true
	}
	for path, allow := range newServer(t, new(fakeLog)).Routes() {
		for method := range strings.SplitSeq(allow, ", ") {
			isImplied := method == http.MethodHead || method == http.MethodOptions
			require.True(t, isImplied || sampled[method+" "+path], "add %s %s to samples", method, path)
		}
	}
}

package httpapi_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
)

// These tests pin the bytes that nodes and Go's client exchange, and what each side makes of them. Programs of other
// versions depend on them. After an intended change, set UPDATE_GOLDEN=1, and read the diff in testdata.

// random matches what differs from run to run.
var random = regexp.MustCompile(`oncelog_token_[\w-]+|(?:"id":"|ID:"|Subject:"|(?:token|subject)=)[0-9a-f]{8}\b|instance(?:=|":")\w+|Member:"[^w"][^"]*|"member":"[^w"][^"]*`)

func requireGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	got = random.ReplaceAllString(got, "…")
	if os.Getenv("UPDATE_GOLDEN") != "" {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	if got == string(want) {
		return
	}
	for i, line := range strings.Split(string(want), "\n") {
		first, rest, _ := strings.Cut(got, "\n")
		require.Equal(t, line, first, "%s:%d; to accept the change, set UPDATE_GOLDEN=1", path, i+1)
		got = rest
	}
	require.Empty(t, got, "%s is too short; to accept the change, set UPDATE_GOLDEN=1", path)
}

// exchange returns the calls that a request causes, and its response. It leaves out the headers that all responses have.
func exchange(t *testing.T, node *stub, h http.Handler, method, target, body string, headers ...string) string {
	t.Helper()
	w := respond(t, h, rootToken, method, target, body, headers...)
	text := fmt.Sprint(w.Code)
	for _, name := range slices.Sorted(maps.Keys(w.Header())) {
		if !slices.Contains(usualHeaders, name+": "+w.Header().Get(name)) {
			text += fmt.Sprintf(" | %s: %s", name, strings.Join(w.Header()[name], ", "))
		}
	}
	lines := append(node.takeCalls(), text+" | "+strings.ReplaceAll(w.Body.String(), "\n", `\n`))
	return "\t" + strings.Join(lines, "\n\t") + "\n"
}

var usualHeaders = []string{
	"Cache-Control: no-store", "X-Content-Type-Options: nosniff", "Cross-Origin-Resource-Policy: same-origin", "Referrer-Policy: no-referrer",
}

// outcomes lists the variants of a request that have the same outcome together.
type outcomes struct {
	order    []string
	variants map[string][]string
}

func (o *outcomes) add(variant, outcome string) {
	outcome = random.ReplaceAllString(outcome, "…")
	if o.variants[outcome] == nil {
		o.order = append(o.order, outcome)
	}
	o.variants[outcome] = append(o.variants[outcome], variant)
}

func (o *outcomes) writeTo(w io.Writer) {
	for _, outcome := range o.order {
		_, _ = fmt.Fprintf(w, "%s\n%s", strings.Join(o.variants[outcome], "; "), outcome)
	}
}

// isFile reports whether a target returns a text that changes with the manual or the web page.
func isFile(target string) bool {
	return slices.Contains([]string{"/", "/ui/page.js", "/openapi.json"}, target)
}

func TestTheBytesOfResponses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got strings.Builder
		node := new(stub)
		h := node.handler(t)
		for _, s := range samples {
			method, target, body := s.parts()
			if isFile(target) {
				continue
			}
			all := outcomes{variants: make(map[string][]string)}
			try := func(variant, method, target, body string, headers ...string) {
				all.add(variant, exchange(t, node, h, method, target, body, headers...))
			}
			try("valid", method, target, body)
			for _, err := range []error{oncelog.ErrOutcomeUnknown, oncelog.ErrNotFound, context.DeadlineExceeded, errors.New("a bug")} {
				node.err = err
				try("fails with "+err.Error(), method, target, body)
			}
			node.err = nil
			node.isBlank = true
			try("blank result", method, target, body)
			for _, header := range []string{
				"Accept: text/event-stream", "Accept: text/csv", "Content-Type: text/plain", "Content-Type:", "Request-Timeout: soon", "Authorization:",
			} {
				if target != "/events" || header != "Accept: text/event-stream" { // that stream has no end
					try(header, method, target, body, header)
				}
			}
			path, query, _ := strings.Cut(target, "?")
			try("no parameters", method, path, body)
			try("unknown parameter", method, path+"?unknown=1&"+query, body)
			try("OPTIONS", http.MethodOptions, target, "")
			try("TRACE", http.MethodTrace, target, "")
			node.isBlank = false
			if target == "/cluster" {
				try("stream", method, target, "", "Accept: text/event-stream")
			}
			_, _ = fmt.Fprintf(&got, "\n# %s\n", strings.ReplaceAll(s.request, "\n", `\n`))
			all.writeTo(&got)
		}
		requireGolden(t, "responses.golden", got.String())
	})
}

// wrongValues replace each value of a sample's body in turn.
var wrongValues = []string{"null", "true", "0", "-1", "1.5", "99999999999", `""`, `"last"`, "[]", "{}"}

// foreignFields are added to each object of a sample's body in turn.
var foreignFields = []string{`"unknown":1`, `"name":"x"`, `"Topic":"x"`}

// variantsOf yields a body with one value replaced or one field added, for each of its places.
func variantsOf(t *testing.T, body string, yield func(variant, body string)) {
	t.Helper()
	in := jsontext.NewDecoder(strings.NewReader(body))
	for {
		token, err := in.ReadToken()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		end, at := int(in.InputOffset()), string(in.StackPointer())
		switch kind := token.Kind(); {
		case kind == jsontext.KindEndObject:
			for _, field := range foreignFields {
				yield(at+" with "+field, body[:end-1]+","+field+body[end-1:])
			}
		case body[end-1] == '[' || end < len(body) && body[end] == ':':
			// A value follows. It's a member's, or an array's first element.
			if kind == jsontext.KindBeginArray {
				at += "/0"
			} else {
				end++
			}
			value, err := jsontext.NewDecoder(strings.NewReader(body[end:])).ReadValue()
			require.NoError(t, err)
			for _, wrong := range wrongValues {
				yield(at+"="+wrong, body[:end]+wrong+body[end+len(value):])
			}
		}
	}
}

func TestTheBytesOfResponsesToOtherBodies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got strings.Builder
		// The calls show how a body was decoded, and an error keeps their response short.
		node := &stub{err: oncelog.ErrNotFound}
		h := node.handler(t)
		// Events have tests of their own, as do the formats of other programs.
		hasEvents := regexp.MustCompile(`^/(publish|holds|inbox|v1)|_bulk`)
		for _, s := range samples {
			method, target, body := s.parts()
			if body == "" || hasEvents.MatchString(target) {
				continue
			}
			all := outcomes{variants: make(map[string][]string)}
			try := func(variant, body string) { all.add(variant, exchange(t, node, h, method, target, body)) }
			for _, other := range []string{
				"", "{}", "[]", "null", "{", `{"a":1,"a":2}`, "{} {}", "\xef\xbb\xbf{}", "{\"\xff\":1}",
				`{"sum":1,"by":1,"keep":1,"also":{"p50":1,"p99":1},"window":1,"zone":1,"grants":1,"after":-1}`,
			} {
				try(fmt.Sprintf("%q", other), other)
			}
			try("each field twice", body[:len(body)-1]+","+body[1:])
			variantsOf(t, body, try)
			_, _ = fmt.Fprintf(&got, "\n# %s\n", s.request)
			all.writeTo(&got)
		}
		requireGolden(t, "bodies.golden", got.String())
	})
}

// tap passes requests to a handler, and writes them to a transcript.
type tap struct {
	handler    http.Handler
	transcript io.Writer
}

func (p tap) RoundTrip(r *http.Request) (*http.Response, error) {
	var body bytes.Buffer
	if r.Body != nil {
		if _, err := body.ReadFrom(r.Body); err != nil {
			return nil, err
		}
	}
	served := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), bytes.NewReader(body.Bytes()))
	served.Header = r.Header.Clone()
	shown := r.Header.Clone()
	shown.Del("Authorization")
	_, _ = fmt.Fprintf(p.transcript, "\t%s %s %v %s\n", r.Method, r.URL.RequestURI(), shown, &body)
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, served)
	response := w.Result()
	response.Request = r
	return response, nil
}

// clientCalls returns the name and the arguments of a call for each method of the client that sends a request.
func clientCalls() [][]any {
	key, stale := oncelog.Key{Topic: stubTopic, EventID: "e1"}, oncelog.Stale
	event := filled[oncelog.Event]()
	hold := oncelog.Hold{Event: event, Holder: "h", TTL: time.Minute}
	hold.Limits = oncelog.Limits{"tokens": "9"}
	meter := oncelog.Meter{
		Name: "tokens", Topics: []string{stubTopic}, Where: []string{"n>0"}, Sum: "n", By: []string{"customer"}, Window: "day",
		Zone: "UTC", Also: filled[oncelog.MeterFunctions](), Keep: "30d", Aliases: []string{"n=m"},
	}
	balance := oncelog.Meter{Name: "wallet", Topics: []string{stubTopic}, Sum: "n", Grants: "grant", After: new(uint64)}
	settings := oncelog.ConsumerSettings{
		Topics: []string{stubTopic}, Source: "me", Where: []string{"n>0"}, Key: "source", Lanes: 4, After: 3,
		Lease: time.Minute, MaxAttempts: 3, Delay: time.Hour,
	}
	special := oncelog.ConsumerSettings{Where: []string{}, After: oncelog.Newest, MaxAttempts: oncelog.NoLimit, Delay: oncelog.NoDelay}
	rule := oncelog.RetentionRule{Topic: stubTopic, MaxAge: time.Hour, MaxEvents: 5, MaxBytes: 900, Resting: true, KeepKeys: 2 * time.Hour}
	token := access.Settings{Name: "shop", Can: []access.Right{access.Read}, Topics: []string{stubTopic}, Rate: 5, Expires: stubTime.AddDate(1, 0, 0)}
	return [][]any{
		{"Publish", event},
		{"PublishBatch", []oncelog.Event{event, event}},
		{"Events", oncelog.Query{Topics: []string{stubTopic}, Limit: 1}, stale},
		{"Event", uint64(7)},
		{"EventByKey", key},
		{"Page", oncelog.Query{Limit: 5}, "", stale},
		{"Aggregate", oncelog.Aggregation{By: []string{"topic"}}, stale},
		{"Stats", stale},
		{"Topics"},
		{"Cluster"},
		{"Watch"},
		{"Audit"},
		{"Ready"},
		{"Rights"},
		{"AllowedTopics"},
		{"TransferLeadership", "n2"},
		{"TransferLeadership", ""},
		{"Leave", "n2", true},
		{"Leave", "n2", false},
		{"Unfence", true},
		{"Unfence", false},
		{"Dismiss", []string{"c1"}},
		{"CreateToken", token},
		{"CreateToken", access.Settings{Name: "shop", Can: token.Can}},
		{"Tokens"},
		{"RevokeToken", "0000002a"},
		{"Retention"},
		{"SetRetention", rule},
		{"SetRetention", oncelog.RetentionRule{Forever: true}},
		{"RemoveRetention", stubTopic},
		{"RetentionCutoff", time.Hour},
		{"KeepKeys", stubTopic},
		{"FutureDates", stubTopic},
		{"ReportBackup", true},
		{"ReportBackup", false},
		{"ReportExport", "nightly", true},
		{"Schemas"},
		{"Schema", stubTopic},
		{"SetSchema", filled[oncelog.Schema]()},
		{"RemoveSchema", stubTopic},
		{"Erase", filled[oncelog.Erasure]()},
		{"Erase", oncelog.Erasure{Expired: true}},
		{"Erasures"},
		{"ErasedPosition", key},
		{"CreateMeter", meter},
		{"CreateMeter", balance},
		{"Meters", stale},
		{"Meter", "tokens", stale},
		{"RemoveMeter", "tokens"},
		{"ChangeMeter", "tokens", oncelog.MeterChange{Topics: meter.Topics, Where: []string{}, Aliases: meter.Aliases, Protected: new(false)}},
		{"ChangeMeter", "tokens", oncelog.MeterChange{}},
		{"PreviewMeter", balance},
		{"PreviewMeterChange", "tokens", oncelog.MeterChange{Topics: meter.Topics}},
		{"SetMeterKeep", "tokens", "30d"},
		{"SetThresholds", "tokens", filled[oncelog.Thresholds]()},
		{"SetThresholdsWithNewRules", "tokens", oncelog.Thresholds{}},
		{"RemoveThresholds", "tokens"},
		{"Forget", oncelog.Forgetting{Meter: "tokens", Where: []string{"customer=acme"}, Reason: "asked"}},
		{"MeterTotals", "tokens", oncelog.MeterQuery{Where: []string{"customer=acme"}}, stale},
		{"MeterStatement", "tokens", oncelog.StatementQuery{Month: "2000-01"}, stale},
		{"MeterHistory", "tokens", oncelog.HistoryQuery{Where: []string{"customer=acme"}}, stale},
		{"Hold", hold},
		{"Release", key, "h"},
		{"Refund", oncelog.Refund{Key: key}},
		{"Refund", oncelog.Refund{Key: key, To: "back", DryRun: true}},
		{"RefundBatch", oncelog.RefundBatch{Keys: []oncelog.Key{key, {}}, To: "back", DryRun: true}},
		{"Consumer", "mailer", settings},
		{"Consumer", "mailer", settings, client.ChangeTopics()},
		{"Consumer", "mailer", special},
		{"Consumer", "mailer", oncelog.ConsumerSettings{}},
		{"Consumers"},
		{"ConsumerState", "mailer"},
		{"RemoveConsumer", "mailer"},
		{"PauseConsumer", "mailer"},
		{"ResumeConsumer", "mailer"},
		{"SeekConsumer", "mailer", uint64(0)},
		{"SeekConsumer", "mailer", oncelog.Newest},
		{"DeadLetters", "mailer"},
		{"RemoveDeadLetter", "mailer", uint64(3)},
		{"RetryDeadLetters", "mailer", uint64(3)},
		{"RetryAllDeadLetters", "mailer"},
	}
}

// describeResult is describe, but it takes the first element of a sequence.
func describeResult(v reflect.Value) string {
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return "nil"
	}
	if v.Kind() != reflect.Func {
		return describe(v.Interface())
	}
	for element, err := range v.Seq2() {
		return describe(element.Interface()) + " " + describe(err.Interface())
	}
	return "nothing"
}

func TestTheBytesOfTheClientsRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got strings.Builder
		node := new(stub)
		transport := tap{node.handler(t), &got}
		c, err := client.New([]string{"https://localhost"}, client.WithToken(rootToken), client.WithHTTPClient(&http.Client{Transport: transport}))
		require.NoError(t, err)
		defer c.Close()
		ctx := client.OnWarning(t.Context(), func(w oncelog.Warning) { _, _ = fmt.Fprintf(&got, "\twarning %s\n", describe(w)) })
		for _, call := range clientCalls() {
			args := []reflect.Value{reflect.ValueOf(ctx)}
			for _, arg := range call[1:] {
				args = append(args, reflect.ValueOf(arg))
			}
			_, _ = fmt.Fprintf(&got, "\n# %s\n", describe(call))
			for _, node.isBlank = range []bool{false, true} {
				for _, result := range reflect.ValueOf(c).MethodByName(call[0].(string)).Call(args) {
					_, _ = fmt.Fprintf(&got, "\treturns %s\n", describeResult(result))
				}
			}
		}

		got.WriteString("\n# a worker whose job fails\n")
		node.isBlank = false
		consumer, err := c.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(ctx)
		require.NoError(t, consumer.Run(ctx, func(_ context.Context, d client.Delivery) error {
			_, _ = fmt.Fprintf(&got, "\thandles %s\n", describe(d))
			stop()
			return oncelog.RetryAfter(errors.New("down"), time.Minute)
		}))
		requireGolden(t, "requests.golden", got.String())
	})
}

package httpapi_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// shipped is a log record, for a request in either protocol. Empty fields are left out.
type shipped struct {
	topic, id, text string
	at              time.Time
}

// shipper writes requests in one protocol. All requests are JSON.
type shipper struct {
	path string
	body func(records ...shipped) string
}

var shipperHeaders = []string{"Content-Type: application/json", "User-Agent: test"}

func (s shipper) send(t *testing.T, log *fakeLog, records ...shipped) *httptest.ResponseRecorder {
	t.Helper()
	return call(t, log, "POST", s.path, s.body(records...), shipperHeaders...)
}

var (
	otlpShipper = shipper{"/v1/logs", func(records ...shipped) string {
		var all []string
		for _, r := range records {
			all = append(all, fmt.Sprintf(
				`{"eventName":%q,"attributes":[{"key":"log.record.uid","value":{"stringValue":%q}}],`+
					`"body":{"stringValue":%q},"timeUnixNano":"%d"}`,
				r.topic, r.id, r.text, map[bool]int64{false: r.at.UnixNano()}[r.at.IsZero()]))
		}
		return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[` + strings.Join(all, ",") + `]}]}]}`
	}}
	bulkShipper = shipper{"/elasticsearch/_bulk", func(records ...shipped) string {
		var body strings.Builder
		for _, r := range records {
			fmt.Fprintf(&body, `{"create":{"_index":%q,"_id":%q}}`+"\n"+`{"message":%q,"@timestamp":%q}`+"\n",
				r.topic, r.id, r.text, r.at.Format(time.RFC3339Nano))
		}
		return body.String()
	}}
)

func eachShipper(t *testing.T, test func(*testing.T, shipper)) {
	t.Parallel()
	t.Run("otlp", func(t *testing.T) { test(t, otlpShipper) })
	t.Run("bulk", func(t *testing.T) { test(t, bulkShipper) })
}

func TestShippedRetriesAreRecognizedOnlyWithAFineClock(t *testing.T) {
	eachShipper(t, func(t *testing.T, s shipper) {
		const ms, none = time.Millisecond, -1
		for _, c := range []struct {
			times   []time.Duration
			derived bool
		}{
			{[]time.Duration{time.Microsecond, time.Microsecond}, true},
			{[]time.Duration{none, 1}, true},
			{[]time.Duration{0, ms}, true},
			{[]time.Duration{ms, ms}, false},
			{[]time.Duration{none, ms}, false},
			{[]time.Duration{0, time.Second}, false},
			{[]time.Duration{none, none}, false},
		} {
			records := make([]shipped, len(c.times))
			for i, d := range c.times {
				if d != none {
					records[i].at = time.Unix(1766126176, 0).Add(d)
				}
			}
			log, body := new(fakeLog), s.body(records...)
			require.Equal(t, 200, s.send(t, log, records...).Code)
			for _, encoding := range []string{"gzip", "zstd"} {
				retry := compressed(t, encoding, func(w io.Writer) { _, _ = io.WriteString(w, body) })
				w := call(t, log, "POST", s.path, retry, append(shipperHeaders, "Content-Encoding: "+encoding)...)
				require.Equal(t, 200, w.Code)
				require.NotRegexp(t, `"errors":true|partialSuccess`, w.Body.String())
			}
			if !c.derived {
				require.Len(t, log.records, 6, c.times)
				continue
			}
			require.Len(t, log.records, 2, c.times)
			hash := sha256.Sum256([]byte(body))
			require.Equal(t, fmt.Sprintf("%x-1", hash[:16]), log.records[1].EventID,
				"nodes of all versions must derive the same id")
		}
	})
}

func TestBulkResponse(t *testing.T) {
	t.Parallel()
	log, body := new(fakeLog), bulkShipper.body(shipped{id: "1"}, shipped{id: "1"})
	for path, media := range map[string]string{
		"/_bulk": "application/x-ndjson",
		"/elasticsearch/_bulk?refresh=false&filter_path=items": "application/json; charset=utf-8",
		"/elasticsearch/logs-2026.12.25/_bulk":                 "application/vnd.elasticsearch+x-ndjson; compatible-with=8",
	} {
		for _, method := range []string{"POST", "PUT"} {
			w := call(t, new(fakeLog), method, path, body, "Content-Type: "+media, "Accept: text/html")
			require.Regexp(t, `^\{"took":\d+,"errors":false,"items":\[\{"create":\{[^}]*"status":201\}\},`+
				`\{"create":\{"_index":"logs","_id":"1",[^}]*"status":200\}\}\]\}$`, w.Body.String())
			require.Equal(t, "Elasticsearch", w.Header().Get("X-Elastic-Product"))
		}
	}
	for _, media := range []string{
		"text/plain", "text/json", "application/x-www-form-urlencoded", "multipart/form-data",
	} {
		w := call(t, log, "POST", "/_bulk", body, "Content-Type: "+media)
		require.Equal(t, 415, w.Code)
		require.Equal(t, "Elasticsearch", w.Header().Get("X-Elastic-Product"))
	}
	require.Empty(t, log.records)
	require.Contains(t, call(t, log, "GET", "/elasticsearch", "").Body.String(), `"version"`)
	require.Equal(t, 200, call(t, log, "GET", "/elasticsearch/_license", "").Code)
	require.Equal(t, 400, call(t, log, "POST", "/elasticsearch/_search", "{}").Code)
}

func TestOTLPRespondsInTheEncodingOfTheRequest(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		media, body string
		status      int
		want        string
	}{
		{"application/x-protobuf", "", 200, ""},
		{"application/json", "{}", 200, "{}"},
		{"application/x-protobuf", "\x0a\x05", 400, "\x08\x03\x12\x2athe request is malformed: invalid protobuf"},
		{"application/json", "{", 400, `{"code":3,"message":"the request is malformed: invalid JSON near byte 1"}`},
	} {
		w := call(t, new(fakeLog), "POST", "/v1/logs", c.body, "Content-Type: "+c.media)
		require.Equal(t, []any{c.status, c.media, c.want},
			[]any{w.Code, w.Header().Get("Content-Type"), w.Body.String()})
	}
	require.Equal(t, 415, call(t, new(fakeLog), "POST", "/v1/logs", "{}", "Content-Type: text/plain").Code)
}

func TestShippersCanFixTheTopic(t *testing.T) {
	eachShipper(t, func(t *testing.T, s shipper) {
		log, body := new(fakeLog), s.body(shipped{topic: "own"}, shipped{topic: "\n"})
		call(t, log, "POST", s.path+"?topic=a-2026.12.25&unknown=1", body, shipperHeaders...)
		call(t, log, "POST", s.path, body, append(shipperHeaders, "Oncelog-Topic: b")...)
		require.Equal(t, 400, call(t, log, "POST", s.path+"?topic=%ff", body, shipperHeaders...).Code)
		require.Len(t, log.records, 4)
		for i, want := range []string{"a-2026.12.25", "a-2026.12.25", "b", "b"} {
			require.Equal(t, want, log.records[i].Topic)
		}
	})
}

// rejecting returns a log that rejects events like a node: it names only the first 100.
func rejecting(pointer string, isBad func(oncelog.Event) bool) *fakeLog {
	return &fakeLog{publishErr: func(_ context.Context, events []oncelog.Event) error {
		var faults []oncelog.FieldError
		for i, e := range events {
			if isBad(e) && len(faults) < 100 {
				faults = append(faults, oncelog.FieldError{
					Pointer: fmt.Sprintf("/%d/%s", i, pointer), Detail: "is not allowed",
				})
			}
		}
		if faults == nil {
			return nil
		}
		return &oncelog.ValidationError{Fields: faults}
	}}
}

func TestRecordsThatTheLogRejectsAreCountedAndLogged(t *testing.T) {
	eachShipper(t, func(t *testing.T, s shipper) {
		for pointer, isBad := range map[string]func(oncelog.Event) bool{
			"topic":     func(e oncelog.Event) bool { return e.Topic == "mixed" },
			"payload/a": func(e oncelog.Event) bool { return strings.Contains(string(e.Payload), "secret") },
		} {
			log, output, invalid := rejecting(pointer, isBad), new(testlog.Buffer), 0
			server := newServer(t, log, func(c *httpapi.Config) {
				c.Logger, c.OnInvalid = slog.New(slog.NewTextHandler(output, nil)), func() { invalid++ }
			})
			records := append([]shipped{{id: "1"}},
				slices.Repeat([]shipped{{topic: "mixed", id: "secret", text: "secret"}}, 250)...)
			records = append(records, shipped{id: "1", text: "conflict"}, shipped{topic: "mixed", id: "2"})
			r := httptest.NewRequest("POST", s.path, strings.NewReader(s.body(records...)))
			r.Header.Set("Content-Type", "application/json")
			w := httptest.NewRecorder()
			server.Handler().ServeHTTP(w, r)
			requireDescribed(t, r, w)

			want := map[string]int{"topic": 251, "payload/a": 250}[pointer]
			require.Equal(t, want, invalid, "a conflict isn't invalid")
			require.Len(t, log.records, len(records)-want-1)
			if s.path == otlpShipper.path {
				require.JSONEq(t, fmt.Sprintf(`{"partialSuccess":{"rejectedLogRecords":"%d",`+
					`"errorMessage":"record 2: %s is not allowed"}}`, want+1, pointer), w.Body.String())
			} else {
				require.Contains(t, w.Body.String(), `"errors":true`)
				require.Equal(t, want+1, strings.Count(w.Body.String(), `"status":400`))
			}
			require.Equal(t, 1, strings.Count(output.String(), "an event was rejected"))
			require.Contains(t, output.String(), `at="record 2" error="`+map[string]string{
				"topic": "topic is not allowed", "payload/a": "the payload doesn't match its schema",
			}[pointer])
			require.NotContains(t, output.String(), "secret")
		}
	})
}

var temporaryFailures = map[error]int{
	oncelog.ErrQueueFull: 429, oncelog.ErrNotApplied: 503, oncelog.ErrOutcomeUnknown: 503,
	oncelog.ErrDiskFull: 503, errors.New("a bug"): 503,
}

func failingWith(err error) *fakeLog {
	return &fakeLog{publishErr: func(context.Context, []oncelog.Event) error { return err }}
}

func TestShippersAreToldToRetryAfterATemporaryFailure(t *testing.T) {
	eachShipper(t, func(t *testing.T, s shipper) {
		for err, status := range temporaryFailures {
			w := s.send(t, failingWith(err), shipped{}, shipped{id: "\n"})
			require.Equal(t, status, w.Code, err)
			require.Equal(t, "1", w.Header().Get("Retry-After"))
		}
		r, w := httptest.NewRequest("POST", s.path, iotest.ErrReader(os.ErrDeadlineExceeded)), httptest.NewRecorder()
		r.Header.Set("User-Agent", "test")
		newServer(t, new(fakeLog)).Handler().ServeHTTP(w, r)
		require.Equal(t, 503, w.Code, "the body has stalled")

		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			w := s.send(t, &fakeLog{publishErr: func(ctx context.Context, _ []oncelog.Event) error {
				<-ctx.Done()
				return ctx.Err()
			}}, shipped{})
			require.Equal(t, 503, w.Code)
			require.Equal(t, 5*time.Second, time.Since(begin))
		})
	})
}

func TestRsyslogGetsAClosedConnectionAfterATemporaryFailure(t *testing.T) {
	t.Parallel()
	post := func(url, body string) (int, error) {
		r, err := http.NewRequestWithContext(t.Context(), "POST", url, strings.NewReader(body))
		require.NoError(t, err)
		r.Header, r.Close = http.Header{"User-Agent": {""}, "Content-Type": {"application/json"}}, true
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			return 0, err
		}
		return res.StatusCode, res.Body.Close()
	}
	for failure, want := range temporaryFailures {
		url := serve(t, failingWith(failure))
		_, err := post(url+"/_bulk", bulkShipper.body(shipped{}))
		require.ErrorIs(t, err, io.EOF)
		status, err := post(url+"/_bulk", "no action")
		require.NoError(t, err)
		require.Equal(t, 400, status, "a retry wouldn't help")
		status, err = post(url+"/v1/logs", otlpShipper.body(shipped{}))
		require.NoError(t, err)
		require.Equal(t, want, status)
	}
}

func TestShippersAndTokens(t *testing.T) {
	testenv.SkipShort(t)
	eachShipper(t, func(t *testing.T, s shipper) {
		log := rejecting("topic", func(e oncelog.Event) bool { return e.Topic == "app.toomany" })
		server := newTokenServer(t, log)
		_, token := server.create(`{"name":"app","can":["publish"],"topics":["app*"]}`)
		_, reader := server.create(`{"name":"reader","can":["read"]}`)
		_, slow := server.create(`{"name":"slow","can":["publish"],"rate":1}`)
		transport := &http.Transport{
			TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: server.trusted},
		}
		defer transport.CloseIdleConnections()
		send := func(method, path, authorization, body string) int {
			r, err := http.NewRequestWithContext(t.Context(), method, server.url+path, strings.NewReader(body))
			require.NoError(t, err)
			r.Header = http.Header{"Authorization": {authorization}, "Content-Type": {"application/json"}}
			res, err := transport.RoundTrip(r)
			require.NoError(t, err)
			require.NoError(t, res.Body.Close())
			require.NotContains(t, res.Header.Get("Www-Authenticate"), "Basic")
			return res.StatusCode
		}
		encoded := func(pair string) string { return base64.StdEncoding.EncodeToString([]byte(pair)) }
		body := s.body(shipped{topic: "forbidden"}, shipped{topic: "app"})
		for i, form := range []string{
			"Bearer " + token, "Basic " + encoded("me:"+token), "basic " + encoded(":"+token),
			"ApiKey " + token, "ApiKey " + encoded("a:b:"+token),
		} {
			require.Equal(t, 200, send("POST", s.path, form, body), form)
			require.Len(t, log.records, i+1)
			require.Equal(t, "app", log.records[i].Topic)
			require.Equal(t, 200, send("GET", "/elasticsearch/", form, ""))
			if i > 0 {
				require.Equal(t, 401, send("POST", "/publish", form, good), "other paths accept only Bearer")
			}
		}
		for _, form := range []string{"", "Basic " + encoded(token+":wrong"), "Basic", "ApiKey wrong"} {
			require.Equal(t, 401, send("POST", s.path, form, body), form)
			require.Equal(t, 401, send("GET", "/elasticsearch/_license", form, ""), form)
		}
		require.Equal(t, 403, send("POST", s.path, "ApiKey "+reader, body))

		// The attempt that the log rejects must not use up the rate, or no retry would ever succeed.
		body = s.body(append(make([]shipped, 600), shipped{topic: "app.toomany"})...)
		require.Equal(t, 200, send("POST", s.path, "ApiKey "+slow, body))
		require.Equal(t, 429, send("POST", s.path, "ApiKey "+slow, body))
	})
}

func TestWebPagesCannotShipLogs(t *testing.T) {
	eachShipper(t, func(t *testing.T, s shipper) {
		log := new(fakeLog)
		require.Equal(t, 403, call(t, log, "POST", s.path, s.body(shipped{}),
			append(shipperHeaders, "Origin: https://other.example")...).Code)
		require.Equal(t, 421, call(t, log, "POST", "http://other.example"+s.path, s.body(shipped{}),
			shipperHeaders...).Code)
		require.Empty(t, log.records)
	})
}

func TestEachStatusThatDropsLogsIsLogged(t *testing.T) {
	t.Parallel()
	const warning = "a request with logs was rejected"
	start := func(log *fakeLog) (*httpapi.Server, *testlog.Buffer) {
		output := new(testlog.Buffer)
		logger := slog.New(slog.NewTextHandler(output, nil))
		return newServer(t, log, func(c *httpapi.Config) { c.Logger = logger }), output
	}
	// One status doesn't hide another, but each is logged only once a minute.
	shared, sharedOutput := start(new(fakeLog))
	statuses := make(map[int]bool)
	for _, m := range []struct {
		target, header string
		status         int
	}{
		{"/v1/logs", "Content-Encoding: gzip", 400},
		{"/_bulk", "Origin: https://other.example", 403},
		{"/v1/logs", "Content-Encoding: snappy", 415},
		{"/_bulk", "Content-Encoding: zlib", 415},
		{"http://other.example/v1/logs", "A: b", 421},
		{"http://other.example/elasticsearch/_bulk", "A: b", 421},
		{"/v1/logs/v1/logs", "A: b", 404},
		{"/shop/_bulk", "A: b", 404},
		{"/elasticsearch/shop/_doc", "A: b", 404},
		{"/", "Content-Type: application/x-protobuf", 405},
	} {
		s, output := start(new(fakeLog))
		require.Equal(t, m.status, shipTo(s, m.target, "{}", m.header).Code, m)
		require.Regexp(t, fmt.Sprintf(`%s.* status=%d error=`, warning, m.status), output.String(), m)
		shipTo(shared, m.target, "{}", m.header)
		statuses[m.status] = true
	}
	require.Equal(t, len(statuses), strings.Count(sharedOutput.String(), warning))

	s, output := start(failingWith(oncelog.ErrQueueFull))
	require.Equal(t, 429, shipTo(s, "/_bulk", bulkShipper.body(shipped{})).Code)
	require.Equal(t, 404, shipTo(s, "/pubilsh", good).Code)
	require.NotContains(t, output.String(), warning)
}

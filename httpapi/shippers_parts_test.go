package httpapi_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// wideRecords is how many records with a resource of 100 kB exceed a batch.
const wideRecords = 350

// wideRequest returns an OTLP request whose events are far larger than its body. Its records have no
// ids, and their bodies count from 0. extra follows them.
func wideRequest(records int, extra string) string {
	all := make([]string, records)
	for i := range all {
		all[i] = fmt.Sprintf(`{"timeUnixNano":"1766126176000000001","body":{"intValue":%d}}`, i)
	}
	return `{"resourceLogs":[{"resource":{"attributes":[{"key":"` + strings.Repeat("x", 100_000) + `"}]},` +
		`"scopeLogs":[{"logRecords":[` + strings.Join(all, ",") + extra + `]}]}]}`
}

// failingAt returns a log whose n-th publication fails.
func failingAt(n int, err error) *fakeLog {
	return &fakeLog{publishErr: func(context.Context, []oncelog.Event) error {
		if n--; n == 0 {
			return err
		}
		return nil
	}}
}

func TestARetryCompletesARequestThatFailedBetweenTwoParts(t *testing.T) {
	t.Parallel()
	// The JSON decoder must not take the EOF for the end of its text, or the shipper would get a 400.
	log := failingAt(3, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, io.EOF))
	body := wideRequest(wideRecords, "")
	w := call(t, log, "POST", "/v1/logs", body, shipperHeaders...)
	require.Equal(t, 503, w.Code, w.Body.String())
	require.Len(t, log.calls, 2)
	require.Contains(t, w.Body.String(), fmt.Sprintf("after the first %d of %d records", len(log.records), wideRecords))

	w = call(t, log, "POST", "/v1/logs", body, shipperHeaders...)
	require.Equal(t, []any{200, "{}"}, []any{w.Code, w.Body.String()})
	require.Len(t, log.records, wideRecords)
	hash := sha256.Sum256([]byte(body))
	for i, r := range log.records {
		require.Equal(t, fmt.Sprintf("%x-%d", hash[:16], i), r.EventID)
		require.Contains(t, string(r.Payload[:20]), fmt.Sprintf(`{"body":%d,`, i))
	}
}

func TestNoPartOfAMalformedRequestIsStored(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	require.Equal(t, 400, call(t, log, "POST", "/v1/logs", wideRequest(wideRecords, ",{"), shipperHeaders...).Code)
	require.Empty(t, log.records)
}

// Fluentd's default chunk has this many short lines.
func TestEachItemOfARequestInPartsHasItsOwnResult(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const records = 110_000
	// The decoder rejects one kind of record, the log another, and the third is a duplicate.
	odd := map[int][2]string{
		0: {`"_id":"a"`, `[]`}, 1: {`"_index":"closed"`, `{}`}, 20_001: {`"_id":"b"`, `[]`},
		50_000: {`"_index":"closed"`, `{}`}, 100_500: {`"_id":"2"`, `{}`}, records - 1: {`"_id":"c"`, `[]`},
	}
	var body strings.Builder
	for i := range records {
		record, ok := odd[i]
		if !ok {
			record = [2]string{fmt.Sprintf(`"_id":"%d"`, i), `{}`}
		}
		body.WriteString(`{"index":{` + record[0] + "}}\n" + record[1] + "\n")
	}
	log := rejecting("topic", func(e oncelog.Event) bool { return e.Topic == "closed" })
	w := shipTo(newServer(t, log), "/_bulk", body.String())
	require.Equal(t, 200, w.Code)
	require.Len(t, log.records, records-len(odd))
	items := strings.Split(w.Body.String(), `{"index":`)[1:]
	require.Len(t, items, records)
	for i, item := range items {
		want := fmt.Sprintf(`"_id":"%d","result":"created"`, i)
		if _, ok := odd[i]; ok {
			want = map[bool]string{true: `"_id":"2","result":"noop"`, false: `"status":400`}[i == 100_500]
		}
		if !strings.Contains(item, want) {
			require.Contains(t, item, want)
		}
	}
}

// shipTo sends a request with JSON. Unlike call, it doesn't check the response, which may be long.
func shipTo(s *httpapi.Server, target, body string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodPost, target, strings.NewReader(body)), httptest.NewRecorder()
	for _, h := range append(shipperHeaders[:2:2], headers...) {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	s.Handler().ServeHTTP(w, r)
	return w
}

// A retry starts over, so a request must be able to reach its last part in one attempt.
func TestLaterPartsWaitForASlowLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		attempts := 0
		log := &fakeLog{publishErr: func(ctx context.Context, _ []oncelog.Event) error {
			time.Sleep(time.Second)
			if attempts++; attempts%2 == 0 {
				return oncelog.ErrQueueFull
			}
			return ctx.Err()
		}}
		body := wideRequest(wideRecords, "")
		require.Equal(t, 200, shipTo(newServer(t, log), "/v1/logs", body).Code)
		require.Len(t, log.records, wideRecords)

		attempts = 0
		require.Equal(t, 503, shipTo(newServer(t, log), "/v1/logs", body, "Request-Timeout: 2.5").Code)
	})
}

func TestOnlyTheNextRequestWaitsForTheRateOfAToken(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	server := newTokenServer(t, log)
	_, token := server.create(`{"name":"slow","can":["publish"],"rate":1}`)
	status, text := server.do("POST", "/v1/logs", token, wideRequest(wideRecords, ""))
	require.Equal(t, 200, status, text)
	res, _ := request(t, server.trusted, "POST", server.url+"/v1/logs", token, wideRequest(1, ""))
	require.Equal(t, 429, res.StatusCode)
	wait, err := time.ParseDuration(res.Header.Get("Retry-After") + "s")
	require.NoError(t, err)
	require.Greater(t, wait, wideRecords/2*time.Second, "all parts count")
}

// watchedLog calls a function before each publication, and stores nothing.
type watchedLog struct {
	nullLog
	before func()
}

func (l *watchedLog) Publish(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	l.before()
	return l.nullLog.Publish(ctx, events)
}

// The test measures the heap, so it doesn't run in parallel with others.
func TestARequestInPartsKeepsOnePartInMemory(t *testing.T) {
	testenv.Slow(t)
	var most int64
	log := &watchedLog{before: func() { most = max(most, heapInUse()) }}
	s, err := httpapi.New(httpapi.Config{
		Log: log, Names: []string{"example.com"}, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	body, before := wideRequest(2*wideRecords, ""), heapInUse()
	require.Equal(t, 200, shipTo(s, "/v1/logs", body).Code)
	require.Less(t, most-before, int64(4<<20))
}

// The body of a request in parts is needed until its last part, although other requests arrive.
func TestRequestsBetweenTwoPartsDoNotChangeTheBody(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	s := newServer(t, log)
	log.publishErr = func(context.Context, []oncelog.Event) error {
		require.Equal(t, 400, shipTo(s, "/v1/logs", strings.Repeat("?", 120_000)).Code)
		return nil
	}
	require.Equal(t, 200, shipTo(s, "/v1/logs", wideRequest(wideRecords, "")).Code)
	require.Len(t, log.records, wideRecords)
}

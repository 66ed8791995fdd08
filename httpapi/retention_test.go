package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestRetentionRules(t *testing.T) {
	t.Parallel()
	log := new(fakeLog)
	require.JSONEq(t, `[]`, call(t, log, "GET", "/retention", "").Body.String())
	const sensor = `{"topic":"a/b","max_age_seconds":604800,"max_events":1000000,"max_bytes":10737418240}`
	w := call(t, log, "PUT", "/retention", sensor)
	require.Equal(t, 200, w.Code)
	require.JSONEq(t, sensor, w.Body.String())
	require.Equal(t, 200, call(t, log, "PUT", "/retention", `{"max_events":1}`).Code)
	require.Equal(t, map[string]oncelog.RetentionRule{
		"":    {MaxEvents: 1},
		"a/b": {Topic: "a/b", MaxAge: 7 * 24 * time.Hour, MaxEvents: 1e6, MaxBytes: 10 << 30},
	}, log.rules)
	require.JSONEq(t, `[{"max_events":1},`+sensor+`]`, call(t, log, "GET", "/retention", "").Body.String())
	require.Equal(t, 204, call(t, log, "DELETE", "/retention", "").Code)
	require.Equal(t, 404, call(t, log, "DELETE", "/retention", "").Code)
	require.Equal(t, 204, call(t, log, "DELETE", "/retention?topic=a%2Fb", "").Code)
	require.Equal(t, 400, call(t, log, "DELETE", "/retention?topic=", "").Code)
	require.Equal(t, 400, call(t, log, "DELETE", "/retention?topic=a&topic=b", "").Code)
	require.Equal(t, 405, call(t, log, "POST", "/retention", sensor).Code)
	require.Empty(t, log.rules)
}

func TestBadRetentionRulesAreRefused(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`[]`:                                `{"pointer":"","detail":"must be a JSON object"}`,
		`{}`:                                `{"pointer":"","detail":"must have max_age_seconds, max_events, max_bytes or forever"}`,
		`{"topic":"a"}`:                     `{"pointer":"","detail":"must have max_age_seconds, max_events, max_bytes or forever"}`,
		`{"max_events":0}`:                  `{"pointer":"/max_events","detail":"must be a whole number from 1 to`,
		`{"max_events":-1}`:                 `{"pointer":"/max_events","detail":"must be a whole number`,
		`{"max_bytes":1.5}`:                 `{"pointer":"/max_bytes","detail":"must be a whole number`,
		`{"max_bytes":"1"}`:                 `{"pointer":"/max_bytes","detail":"must be a whole number"}`,
		`{"max_age":"7d"}`:                  `{"pointer":"/max_age","detail":"is not a field of this request"}`,
		`{"max_events":1,"resting":true}`:   `{"pointer":"/resting","detail":"can't be set`,
		`{"topic":7}`:                       `{"pointer":"/topic","detail":"must be a string"}`,
		`{"topic":"\u0000","max_events":1}`: `{"pointer":"/topic","detail":"has the control character U+0000`,
		`{"topic":"","max_events":1}`:       `{"pointer":"/topic","detail":"must not be empty`,
		`{"max_age_seconds":9223372036854775807}`:   `{"pointer":"/max_age_seconds","detail":"must be a whole number from 1 to 9223372036"}`,
		`{"max_events":99999999999999999999999999}`: `{"pointer":"/max_events","detail":"must be a whole number from 1 to 18446744073709551615"}`,
	} {
		log := new(fakeLog)
		w := call(t, log, "PUT", "/retention", body)
		require.Equal(t, 422, w.Code, body)
		require.Contains(t, w.Body.String(), want, body)
		require.Empty(t, log.rules)
	}
}

func TestReadersAreToldOfRemovedEvents(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(10, `{}`)
	log.remove(6)
	const gone = `"detail":"removed by retention: events from %d on are missing; from 7 on, none is","code":"trimmed","from":%d,"first_id":7}`
	for target, want := range map[string]int{
		"/events?after=3":                 4,
		"/events?after=0":                 1,
		"/events?after=5&limit=2":         6,
		"/events?after=2&order=-id":       3,
		"/events?after=2&order=timestamp": 3,
		"/events?after=4&wait=1":          5,
		"/events/6":                       6,
		"/events/1":                       1,
	} {
		w := call(t, log, "GET", target, "")
		require.Equal(t, http.StatusGone, w.Code, target)
		require.Contains(t, w.Body.String(), fmt.Sprintf(gone, want, want), target)
	}
	for target, want := range map[string]int{
		"/events": 4, "/events?after=6": 4, "/events?after=8": 2, "/events?before=5": 0, "/events?order=-id": 4, "/events?wait=1": 4, "/events/7": 1,
	} {
		w := call(t, log, "GET", target, "")
		require.Equal(t, http.StatusOK, w.Code, target)
		require.Equal(t, want, strings.Count(w.Body.String(), `"processed_at"`), target)
	}
	require.Equal(t, 404, call(t, log, "GET", "/events/11", "").Code)
	log.remove(10)
	require.Equal(t, 200, call(t, log, "GET", "/events?after=10&wait=1", "").Code, "the cursor is not ahead, though no event is left")
}

// A client that starts with the remaining events follows the links. It gets no error for events
// that were removed before, but it does for events that are removed later.
func TestPagesAfterRemovedEvents(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(20, `{}`)
	log.kept = 2 // an event of another topic
	log.remove(10)
	w := call(t, log, "GET", "/events?limit=2", "")
	require.Equal(t, "11", w.Header().Get("Oncelog-Whole"))
	require.Equal(t, `<?after=11&limit=2>; rel="next"`, w.Header().Get("Link"))
	w = call(t, log, "GET", "/events?limit=1", "")
	require.Equal(t, `<?after=2&limit=1&whole=11>; rel="next"`, w.Header().Get("Link"))
	w = call(t, log, "GET", "/events?after=2&limit=1&whole=11", "")
	require.Equal(t, 200, w.Code)
	require.Equal(t, `<?after=11&limit=1>; rel="next"`, w.Header().Get("Link"))
	log.remove(12)
	require.Equal(t, 410, call(t, log, "GET", "/events?after=2&limit=1&whole=11", "").Code)
	require.Equal(t, 410, call(t, log, "GET", "/events?after=11&limit=1", "").Code)
	require.Equal(t, 400, call(t, log, "GET", "/events?whole=0", "").Code)
}

// Retention removes events after the first part of a large page was read, and before the rest is
// read.
func TestALargePageIsOvertaken(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(10, `{"x":"`+strings.Repeat("x", 300_000)+`"}`)
	log.afterRead = func() { log.afterRead = nil; log.remove(7) }
	w := call(t, log, "GET", "/events?limit=100", "")
	require.Equal(t, 3, strings.Count(w.Body.String(), `"processed_at"`), "the answer has begun anew")
	require.Equal(t, "8", w.Header().Get("Oncelog-Whole"))
	log = new(fakeLog).fill(10, `{"x":"`+strings.Repeat("x", 300_000)+`"}`)
	log.afterRead = func() { log.afterRead = nil; log.remove(7) }
	require.Equal(t, 410, call(t, log, "GET", "/events?limit=100&after=1", "").Code)
}

// More events are removed while a client is told about the first gap.
func TestASecondGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(10, `{}`)
		log.remove(4)
		log.afterGap = func() { log.remove(8) }
		f := follow(t, log, "/events", "2")
		text := f.next()
		require.Contains(t, text, `{"from":3,"first_id":5}`)
		require.Contains(t, text, `{"from":5,"first_id":9}`)
		f.leave()
		<-f.ended
	})
}

func TestLiveStreamsTellOfGaps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(10, `{}`)
		log.remove(6)
		fresh := follow(t, log, "/events", "")
		resumed := follow(t, log, "/events", "3")
		whole := follow(t, log, "/events?after=6", "")
		for f, want := range map[*follower]string{fresh: "", resumed: "event: gap\ndata: {\"from\":4,\"first_id\":7}\n\n", whole: ""} {
			text := f.next()
			require.Regexp(t, retryLine+want+`id: 7\ndata: `, text)
			require.Equal(t, 4, strings.Count(text, `"processed_at"`))
			require.Equal(t, strings.Count(want, "gap"), strings.Count(text, "event: gap"))
		}
		// Retention overtakes all of them while they wait: a new event is removed before they read
		// it.
		log.mu.Lock()
		log.removed = 11
		log.mu.Unlock()
		publishTo(t, log, "a")
		publishTo(t, log, "a")
		for _, f := range []*follower{fresh, resumed, whole} {
			text := f.next()
			require.Contains(t, text, "event: gap\ndata: {\"from\":11,\"first_id\":12}\n\nid: 12\ndata: ")
			f.leave()
			<-f.ended
		}
	})
}

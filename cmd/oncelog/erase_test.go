package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// publishSignups publishes events whose user.id is 1, 2, 3, 1 and so on.
func publishSignups(t *testing.T, log *client.Client, n int) {
	t.Helper()
	events := make([]oncelog.Event, n)
	for i := range events {
		events[i] = oncelog.Event{Topic: "signup", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(1, 0), Payload: fmt.Appendf(nil, `{"user":{"id":%d}}`, i%3+1)}
	}
	_, err := log.PublishBatch(t.Context(), events)
	require.NoError(t, err)
}

func TestEraseCommand(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	address := node.err.find(t, `n1 serves (http://[0-9.:]+);`)
	log, err := client.New([]string{address})
	require.NoError(t, err)
	defer log.Close()
	target := "--targets=" + address
	publishSignups(t, log, 6)
	for _, args := range [][]string{
		{},
		{""},
		{"0"},
		{"--topic="},
		{"--topic=,"},
		{"--topic=signup", "--where="},
		{"--where=user.id="},
		{"--where=user.id!="},
		{"--where=user.id~"},
		{"--where=user.id>="},
		{"--search="},
		{"--search= "},
		{"--search=1", "--search="},
		{"--source="},
		{"--since="},
		{"--after=0"},
		{"--before=0"},
		{"--where=user.id=="},
		{`--where=user.id=""`},
		{`--where=user.id!=""`},
		{"--where=/payload/a~1b!="},
		{"--zone=UTC"},
		{"--wait"},
		{"1", "--topic=signup"},
		{"--expired", "--topic=signup"},
		{"1", "--log="},
		{"1", "--reason", strings.Repeat("x", 256)},
	} {
		require.Equal(t, exitUsage, do(t, "", append([]string{"erase", "--yes", target}, args...)...).status, "%q", args)
	}
	r := do(t, "y\n", "erase", "1", target)
	require.Equal(t, exitUsage, r.status)
	require.Contains(t, r.err, "add --yes")
	require.Contains(t, do(t, "", "erase", "1", "7", "--yes", target).err, "there is no event 7")
	require.Equal(t, exitFailed, do(t, "", "erase", "1", "--yes", "--log=c80b05c2-971a-42cf-a8b3-a7119553e87b", target).status)
	require.Regexp(t, `(?s)\n +2 +signup.*\n +5 +signup.*would erase 2 events`, good(t, "", "erase", "--where=user.id=2", "--dry-run", "--yes", target))
	require.Contains(t, good(t, "", "erase", "--where=user.id", "--where=!name", "--dry-run", target), "would erase 6 events")
	all, err := log.Erasures(t.Context())
	require.NoError(t, err)
	require.Empty(t, all.Recent, "nothing was sent so far")
	require.Equal(t, "No events were erased.\n", good(t, "", "erasures", target))

	require.JSONEq(t, `{"erased":2,"pending":[]}`, good(t, "", "erase", "--topic=signup", "--where=user.id=2", "--reason=ticket 4711", "--yes", "--wait", "--json", target))
	all, err = log.Erasures(t.Context())
	require.NoError(t, err)
	require.Empty(t, all.Pending)
	require.Equal(t, "ticket 4711", all.Recent[0].Reason)
	require.Regexp(t, `Z +2 +\(none\) +ticket 4711\nErased in total: 2 events. No node's files contain erased events.\n$`,
		good(t, "", "erasures", target))
	require.Contains(t, good(t, "", "erasures", "--output=json", target), `"ticket 4711"`)
	node.err.find(t, `events erased.*audit.*erased=2.*ticket 4711`)
	require.WithinDuration(t, time.Now(), all.Recent[0].At, time.Hour)
	require.Contains(t, do(t, "", "get", "2", target).err, "event 2 was erased")
	require.Regexp(t, `(?s)already erased.*erased 1 event\n`, good(t, "", "erase", "2", "1", "1", "--yes", target))
	require.Equal(t, "erased 0 events\n", good(t, "", "erase", "--where=user.id=2", target))
	good(t, "", "erase", "--expired", "--yes", target)
}

func TestEraseSendsManyPositionsInSeveralRequests(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	publishSignups(t, log, oncelog.MaxErasureIDs+2)
	r := do(t, "", "erase", "--after=1", "--yes", "--targets="+address)
	require.Contains(t, r.out, "erased 10,001 events", r.err)
	require.Contains(t, r.err, "and 9,981 more")
	stats, err := log.Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Retained)
}

// inMemory is a transport that calls a handler. Unlike a connection, it works in virtual time.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), nil
}

func TestBackupSaveOutlastsAPurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 10 * time.Second
		purged := time.Now().Add(5 * timeout)
		purging := inMemory(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/erasures":
				_, _ = fmt.Fprint(w, `{"erased":1,"pending":["n1"],"recent":[{"count":1}]}`)
			case time.Now().Before(purged):
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusServiceUnavailable)
				_, _ = fmt.Fprint(w, `{"status":503,"code":"unavailable"}`)
			default:
				_, _ = fmt.Fprint(w, "the backup")
			}
		})
		log, err := client.New([]string{"http://n1.test"},
			client.WithHTTPClient(&http.Client{Transport: purging}), client.WithTimeout(timeout))
		require.NoError(t, err)
		defer log.Close()
		var said strings.Builder
		content, _, err := beginBackup(t.Context(), &console.Console{Err: &said}, log, oncelog.Linearizable)
		require.NoError(t, err)
		received, err := io.ReadAll(content)
		require.NoError(t, errors.Join(err, content.Close()))
		require.Equal(t, "the backup", string(received))
		require.Contains(t, said.String(), "delays the backup: n1")
	})
}

func TestRetentionDryRun(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	try := func(args ...string) string {
		return good(t, "", append([]string{"retention", "set", "--dry-run", "--json", "--targets=" + address}, args...)...)
	}
	const none = `{"dry_run":true,"topics":[]}`
	publishSignups(t, log, 10)
	require.JSONEq(t, `{"dry_run":true,"topics":[{"topic":"signup","retained":10,"would_remove":6}]}`, try("--max-events=4"))
	require.JSONEq(t, none, try("--max-age=1d", "--max-bytes=1GB"))
	require.JSONEq(t, none, try("other", "--max-events=4"))
	await(t, exitGood, `signup +10 +10`, "retention", "set", "signup", "--max-age=1s", "--dry-run", "--targets="+address)
	rules, err := log.Retention(t.Context())
	require.NoError(t, err)
	require.Empty(t, rules)

	require.NoError(t, log.SetRetention(t.Context(), oncelog.RetentionRule{Topic: "signup", MaxEvents: 100}))
	require.JSONEq(t, none, try("--max-events=4"), "the topic has a rule of its own")

	between := time.Now()
	publishSignups(t, log, 15)
	young, err := firstStoredSince(t.Context(), log, between, 15)
	require.NoError(t, err)
	require.EqualValues(t, 11, young)
}

// clientOfHandler returns a client with a timeout of 10 s for a node that works in virtual time.
func clientOfHandler(t *testing.T, node inMemory) *client.Client {
	t.Helper()
	log, err := client.New([]string{"http://n1.test"},
		client.WithHTTPClient(&http.Client{Transport: node}), client.WithTimeout(10*time.Second))
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	return log
}

func TestEraseContinuesWithSmallerRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got []uint64
		hasQuorum, largest := true, 0
		log := clientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
			var e struct{ IDs []uint64 }
			if r.Method == http.MethodPost {
				_ = json.NewDecoder(r.Body).Decode(&e) // a failure shows in got
			}
			isBusy := len(got) < 5000
			if !hasQuorum || isBusy && len(e.IDs) > 3000 {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusServiceUnavailable)
				_, _ = fmt.Fprint(w, `{"status":503,"code":"unavailable"}`)
				return
			}
			got = append(got, e.IDs...)
			largest = max(largest, len(e.IDs))
			_, _ = fmt.Fprintf(w, `{"erased":%d}`, len(e.IDs))
		})
		var e oncelog.Erasure
		for i := range uint64(40_001) {
			e.IDs = append(e.IDs, i+1)
		}
		c := &console.Console{Err: io.Discard}
		erased, err := eraseAll(t.Context(), c, log, e, 10*time.Second)
		require.NoError(t, err)
		require.Equal(t, e.IDs, got)
		require.EqualValues(t, 40_001, erased.Count)
		require.Equal(t, oncelog.MaxErasureIDs, largest, "the requests grow again")

		hasQuorum = false
		begun := time.Now()
		_, err = eraseAll(t.Context(), c, log, e, 10*time.Second)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.LessOrEqual(t, time.Since(begun), 20*time.Second)
	})
}

func TestEraseDoesNotTakeOtherErrorsForSlowness(t *testing.T) {
	t.Parallel()
	for status, code := range map[int]string{429: "rate_limited", 500: "internal", 503: "not_ready", 507: "disk_full"} {
		synctest.Test(t, func(t *testing.T) {
			log := clientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPost {
					_, _ = fmt.Fprint(w, `{}`)
					return
				}
				w.WriteHeader(status)
				_, _ = fmt.Fprintf(w, `{"status":%d,"code":%q,"detail":"the real reason"}`, status, code)
			})
			var said strings.Builder
			e := oncelog.Erasure{IDs: []uint64{1, 2}}
			_, err := eraseAll(t.Context(), &console.Console{Err: &said}, log, e, 10*time.Second)
			require.ErrorContains(t, err, "the real reason")
			require.Empty(t, said.String(), code)
		})
	}
}

func TestEraseShowsTheProgressOfItsSearch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := clientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/events" || r.URL.Query().Has("after") {
				return
			}
			time.Sleep(progressInterval)
			_, _ = fmt.Fprintln(w, `{"id":7000,"topic":"a","event_id":"1","source":"test","payload":{},`+
				`"timestamp":"2026-01-01T00:00:00Z","processed_at":"2026-01-01T00:00:00Z"}`)
		})
		var said strings.Builder
		c := &console.Console{Out: io.Discard, Err: &said}
		o := eraseOptions{selects: true}
		require.NoError(t, o.preview(o.startWarning(t.Context(), c), c, log))
		require.Contains(t, said.String(), "found 1 event up to position 7,000")
	})
}

func TestEraseShowsTheProgressOfThePurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		log := clientOfHandler(t, func(w http.ResponseWriter, _ *http.Request) {
			seconds := int(time.Since(begun).Seconds())
			if seconds > 100 {
				_, _ = fmt.Fprint(w, `{"pending":[]}`)
				return
			}
			_, _ = fmt.Fprintf(w, `{"pending":["n1","n2"],"purging":{"n1":%d}}`, 1000*min(seconds, 60))
		})
		var said strings.Builder
		require.NoError(t, awaitPurge(t.Context(), &console.Console{Err: &said}, log, []string{"n1", "n2"}))
		require.Regexp(t, `(?s)n1 at position 5,000, n2\n.*n1 at position 60,000, n2\nstill waiting`, said.String())
		require.Equal(t, 1, strings.Count(said.String(), "still waiting"))
	})
}

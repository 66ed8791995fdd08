package httpapi_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// storedLog is a log whose events are in a real store.
type storedLog struct {
	fakeLog
	store *store.Store
	all   []oncelog.Record
}

func (l *storedLog) Events(ctx context.Context, q oncelog.Query, _ oncelog.Consistency) iter.Seq2[oncelog.Record, error] {
	return l.store.Events(ctx, q)
}

func (l *storedLog) Await(ctx context.Context, q oncelog.Query, after uint64) (uint64, error) {
	last, _ := l.store.Await(ctx, q.Topics, after)
	return last, nil
}

// append stores an event of a topic. Its timestamp can be earlier than those of the events before
// it.
func (l *storedLog) append(t require.TestingT, topic string, second int) {
	id := len(l.all) + 1
	e := oncelog.Event{Topic: topic, EventID: fmt.Sprint(id), Source: "test", Timestamp: time.Unix(int64(second), 0).UTC(), Payload: []byte("{}")}
	require.NoError(t, l.store.Write(store.RaftPosition{Index: uint64(id), Term: 1}, []store.Step{{
		Records: store.AppendRecord(nil, &e), ProcessedAt: int64(id), IDs: new(store.Range), Outcomes: new([]store.Outcome),
	}}, func() map[string][]byte { return nil }))
	l.all = append(l.all, oncelog.Record{ID: uint64(id), Event: e})
}

// allowedIDs returns the ids of all events that patterns and a query select, in the query's order.
func (l *storedLog) allowedIDs(patterns []string, query url.Values) []uint64 {
	asked, topics := query["topics"], query["topic"]
	events := slices.DeleteFunc(slices.Clone(l.all), func(r oncelog.Record) bool {
		match := func(pattern string) bool { ok, _ := path.Match(pattern, r.Topic); return ok }
		return !slices.ContainsFunc(patterns, match) || len(asked) > 0 && !slices.ContainsFunc(asked, match) || len(topics) > 0 && !slices.Contains(topics, r.Topic)
	})
	slices.SortStableFunc(events, func(a, b oncelog.Record) int {
		switch query.Get("order") {
		case "-id":
			return cmp.Compare(b.ID, a.ID)
		case "timestamp":
			return a.Timestamp.Compare(b.Timestamp)
		case "-timestamp":
			return b.Timestamp.Compare(a.Timestamp)
		}
		return 0
	})
	ids := []uint64{}
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids
}

// A reader with a token gets the same events as from a filter over the whole log, page by page,
// while new events and topics arrive.
func TestPagesOfATokenAgainstAFilter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s, err := store.Open("data", store.Options{FS: vfs.NewMem(), MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		log, tokens := &storedLog{store: s}, new(fakeTokens)
		api, err := httpapi.New(httpapi.Config{Log: log, Logger: slog.New(slog.DiscardHandler), Access: httpapi.Access{
			IsRoot: func(string) bool { return false }, Tokens: tokens,
		}})
		require.NoError(t, err)
		topic := rapid.SampledFrom([]string{"a", "ab", "b", "b.x", "b.y", "c"})
		grow := func(most int) {
			for range rapid.IntRange(0, most).Draw(t, "more") {
				log.append(t, topic.Draw(t, "topic"), rapid.IntRange(0, 9).Draw(t, "second"))
			}
		}
		grow(40)
		for range 4 {
			pattern := rapid.SampledFrom([]string{"a", "a*", "ab", "b", "b.*", "b.x", "c*", "none", "*"})
			patterns := rapid.SliceOfN(pattern, 1, 3).Draw(t, "patterns")
			id, value, token, err := access.New(access.Settings{Name: "t", Can: []access.Right{access.Read}, Topics: patterns, Expires: time.Now().Add(time.Hour)}, time.Now())
			require.NoError(t, err)
			_, err = tokens.Put(context.Background(), id, value)
			require.NoError(t, err)
			get := func(target string) *httptest.ResponseRecorder {
				r := httptest.NewRequestWithContext(context.Background(), http.MethodGet, target, nil)
				r.Header.Set("Authorization", "Bearer "+token)
				w := httptest.NewRecorder()
				api.Handler().ServeHTTP(w, r)
				return w
			}
			order := rapid.SampledFrom([]string{"id", "-id", "timestamp", "-timestamp"}).Draw(t, "order")
			topics := rapid.SliceOfN(topic, 0, 2).Draw(t, "topics")
			asked := rapid.SliceOfN(pattern, 0, 2).Draw(t, "asked")
			query := url.Values{"order": {order}, "topic": topics, "topics": asked, "limit": {fmt.Sprint(rapid.IntRange(1, 9).Draw(t, "limit"))}}
			if namesOtherTopic(patterns, topics, asked) {
				require.Equal(t, http.StatusForbidden, get("/events?"+query.Encode()).Code)
				continue
			}
			want, got := log.allowedIDs(patterns, query), []uint64{}
			for pages, next := 0, "/events?"+query.Encode(); next != ""; pages++ {
				if order == "id" {
					want = log.allowedIDs(patterns, query) // a page contains everything that was stored before it
				}
				w := get(next)
				require.Equal(t, http.StatusOK, w.Code, w.Body)
				var page []struct{ ID uint64 }
				require.NoError(t, json.Unmarshal(w.Body.Bytes(), &page))
				for _, e := range page {
					got = append(got, e.ID)
				}
				next = nextPage(w.Header())
				if pages < 5 {
					grow(3)
				}
			}
			require.Equal(t, want, got, "%v %v", patterns, query)
			if len(log.all) > 0 {
				one := rapid.SampledFrom(log.all).Draw(t, "event")
				visible := slices.Contains(log.allowedIDs(patterns, nil), one.ID)
				require.Equal(t, visible, get(fmt.Sprintf("/events/%d", one.ID)).Code == http.StatusOK)
			}
		}
	})
}

// namesOtherTopic reports whether the parameters topic and topics select a topic by its whole name, which a token lacks.
func namesOtherTopic(token oncelog.TopicPatterns, topics []string, asked oncelog.TopicPatterns) bool {
	for _, name := range []string{"a", "ab", "b", "b.x", "b.y", "c", "none"} {
		isNamed := slices.Contains(topics, name) || slices.Contains(asked, name)
		isSelected := (len(topics) == 0 || slices.Contains(topics, name)) && (len(asked) == 0 || asked.Match(name))
		if isNamed && isSelected && !token.Match(name) {
			return true
		}
	}
	return false
}

package httpapi_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// follower reads a live stream, in a synctest bubble.
type follower struct {
	mu     sync.Mutex
	header http.Header
	status int
	text   bytes.Buffer
	// flushed is how much of text the server has flushed. net/http may keep the rest.
	flushed int
	link
	// ended is closed at the end of the response. aborted is set if the connection was closed.
	ended   chan struct{}
	aborted bool
	leave   context.CancelFunc
}

// link is the connection of a follower.
type link struct {
	// room is the number of bytes after which the connection breaks, or 0 for never. Each write
	// takes lag.
	room int
	lag  time.Duration
}

// follow starts to read a live stream. The bubble must end it.
func follow(t *testing.T, log *fakeLog, target, lastEventID string) *follower {
	t.Helper()
	return followAt(t, newServer(t, log), target, lastEventID, link{})
}

func followAt(t *testing.T, s *httpapi.Server, target, lastEventID string, l link) *follower {
	t.Helper()
	// An hour of the bubble's time passes immediately. It ends a stream that should have ended by
	// itself.
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	f := &follower{header: make(http.Header), status: http.StatusOK, link: l, ended: make(chan struct{}), leave: cancel}
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, target, http.NoBody)
	r.Header.Set("Accept", "text/event-stream")
	r.Header.Set("Last-Event-ID", lastEventID)
	go func() {
		defer close(f.ended)
		defer func() { _ = f.FlushError() }()
		defer func() {
			reason := recover()
			if err, _ := reason.(error); errors.Is(err, http.ErrAbortHandler) {
				f.aborted = true
			} else if reason != nil {
				panic(reason)
			}
		}()
		s.Handler().ServeHTTP(f, r)
	}()
	return f
}

func (f *follower) Header() http.Header    { return f.header }
func (f *follower) WriteHeader(status int) { f.status = status }

func (f *follower) FlushError() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.flushed = f.text.Len()
	return nil
}

func (f *follower) Write(text []byte) (int, error) {
	time.Sleep(f.lag)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.room > 0 && f.text.Len()+len(text) > f.room {
		text = text[:f.room-f.text.Len()]
		f.text.Write(text)
		return len(text), io.ErrClosedPipe
	}
	return f.text.Write(text)
}

// next returns everything that has arrived since the last call, once the server waits.
func (f *follower) next() string {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	text := string(f.text.Next(f.flushed))
	f.flushed = 0
	return text
}

// retryLine matches the beginning of every live stream.
const retryLine = `^retry: (\d{3,4})\n`

func publishTo(t *testing.T, log *fakeLog, topic string) {
	t.Helper()
	_, err := log.Publish(t.Context(), []oncelog.Event{{
		Topic: topic, EventID: fmt.Sprint("new ", log.received), Source: "test", Timestamp: time.Unix(0, 0).UTC(), Payload: []byte(`{}`),
	}})
	require.NoError(t, err)
}

func TestLiveStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{"n":1}`)
		f := follow(t, log, "/events?topic=order", "1")
		require.Regexp(t, retryLine+`id: 3\ndata: {"id":3,"topic":"order",.*}\n\nevent: live\nid: 3\ndata: {"last_id":3}\n\n$`, f.next())
		require.Equal(t, "text/event-stream", f.header.Get("Content-Type"))
		require.Equal(t, "no-store", f.header.Get("Cache-Control"))
		require.Equal(t, "no", f.header.Get("X-Accel-Buffering"))

		publishTo(t, log, "login")
		require.Empty(t, f.next())
		time.Sleep(15 * time.Second)
		require.Equal(t, "event: position\nid: 4\ndata: {\"last_id\":4}\n\n", f.next(), "the position moves though nothing matches")
		time.Sleep(10 * time.Second)
		publishTo(t, log, "order")
		require.Regexp(t, `^id: 5\ndata: {"id":5,.*}\n\n$`, f.next())
		time.Sleep(10 * time.Second)
		require.Empty(t, f.next(), "the last event was 10 s ago")
		time.Sleep(5 * time.Second)
		require.Equal(t, ":\n", f.next(), "and stays, so no library sees anything")

		f.leave()
		<-f.ended
		require.False(t, f.aborted)
	})
}

func TestLongEventsArriveCompletely(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog)
		f := follow(t, log, "/events", "")
		f.next()
		long := oncelog.Event{Topic: "a", EventID: "1", Source: "test", Timestamp: time.Unix(0, 0), Payload: []byte(`"` + strings.Repeat("x", 100_000) + `"`)}
		_, err := log.Publish(t.Context(), []oncelog.Event{long})
		require.NoError(t, err)
		require.True(t, strings.HasSuffix(f.next(), "}\n\n"))
		f.leave()
		<-f.ended
	})
}

func TestLiveStreamHasItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `{}`)
		f := follow(t, log, "/events?topic=order&before=6", "")
		require.Contains(t, f.next(), "event: live\nid: 3\n")
		publishTo(t, log, "login")
		require.Empty(t, f.next())
		publishTo(t, log, "login")
		require.Equal(t, "event: position\nid: 5\ndata: {\"last_id\":5}\n\n", f.next())
		<-f.ended
		again := follow(t, log, "/events?topic=order&before=6", "5")
		<-again.ended
		require.Equal(t, http.StatusNoContent, again.status)

		f = follow(t, log, "/events?limit=2", "1")
		<-f.ended
		require.Regexp(t, retryLine+`id: 2\n.*\n\nid: 3\n.*\n\n$`, f.next())
	})
}

// unavailable matches a stream that ends without sending anything else.
const unavailable = `^event: unavailable\nretry: \d+\ndata: .*"status":503.*\n\n$`

func TestASlowLiveStreamConfirmsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(3, `"`+strings.Repeat("x", 100_000)+`"`)
		f := followAt(t, newServer(t, log), "/events", "", link{lag: 600 * time.Millisecond})
		time.Sleep(100 * time.Millisecond)
		log.noQuorum.Store(true)
		<-f.ended
		text := f.next()
		require.NotContains(t, text, "id: 3\n")
		require.Contains(t, text, "event: unavailable\n")
	})
}

// A node that is behind may get the first events long after it has asked the leader how far to catch up.
// These events may have been erased by then.
func TestALiveStreamConfirmsAfterCatchingUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(1, `{}`)
		log.afterRead = func() { log.noQuorum.Store(true) }
		f := follow(t, log, "/events?whole=1&limit=1", "")
		<-f.ended
		require.NotContains(t, f.next(), "id: 1\n")
	})
}

func TestLiveStreamWithoutAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(1, `{}`)
		log.noQuorum.Store(true)
		f := follow(t, log, "/events", "")
		<-f.ended
		require.Regexp(t, unavailable, f.next(), "what the node has may be erased")
		f = follow(t, log, "/events?consistency=stale&limit=1", "")
		<-f.ended
		require.Contains(t, f.next(), "id: 1\n")

		log.noQuorum.Store(false)
		f = follow(t, log, "/events", "")
		require.Contains(t, f.next(), "event: live\nid: 1\n")
		log.noQuorum.Store(true)
		publishTo(t, log, "order")
		<-f.ended
		require.Regexp(t, unavailable, f.next(), "the node has fallen behind since the stream began")

		log.noQuorum.Store(false)
		log.awaitErr = oncelog.ErrUnavailable
		f = follow(t, log, "/events", "")
		<-f.ended
		require.True(t, f.aborted, "the node has heard of no leader")
		require.Contains(t, f.next(), "id: 1\n")
	})
}

func TestAReconnectLosesNoEventToARelativeStart(t *testing.T) {
	t.Parallel()
	log := new(fakeLog).fill(3, `{}`) // one event a second, from 2025-12-19T00:00:00Z
	later := func(c *httpapi.Config) {
		c.Clock = func() time.Time { return time.Date(2027, 1, 1, 1, 0, 0, 0, time.UTC) }
	}
	eventsAfter := func(since, lastEventID string) (events int) {
		synctest.Test(t, func(t *testing.T) {
			f := followAt(t, newServer(t, log, later), "/events?before=4&since="+since, lastEventID, link{})
			<-f.ended
			require.Empty(t, f.header.Get(wire.WarningsHeader))
			events = strings.Count(f.next(), `"event_id"`)
		})
		return events
	}
	for _, since := range []string{"now", "2s", "today", "this-year"} {
		require.Zero(t, eventsAfter(since, ""), "the first request starts at %s", since)
		require.Equal(t, 2, eventsAfter(since, "1"), since)
	}
	require.Equal(t, 1, eventsAfter("2025-12-19T00:00:02Z", "1"), "an absolute time still applies")
}

// After an error status, a browser would never reconnect.
func TestALiveStreamOfNewEventsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(1, `{}`)
		log.noQuorum.Store(true)
		f := follow(t, log, "/events?after=last", "")
		<-f.ended
		require.Regexp(t, unavailable, f.next())

		f = follow(t, log, "/events?after=last&consistency=stale", "")
		require.Contains(t, f.next(), "event: live\nid: 1\n")
		publishTo(t, log, "order")
		require.Contains(t, f.next(), "id: 2\n")

		require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?after=last", "").Code)
		// At its own position, a node that lags would return events from before the call.
		for _, read := range []string{"", "&wait=1"} {
			require.Equal(t, http.StatusServiceUnavailable, call(t, log, "GET", "/events?after=last&consistency=stale"+read, "").Code)
		}
	})
}

// A stale read may reach a node that isn't up to date.
func TestStaleReadersMayBeAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(1, `{}`)
		f := follow(t, log, "/events?consistency=stale", "2")
		require.Contains(t, f.next(), "event: live\nid: 2\n")
		time.AfterFunc(time.Second, func() {
			publishTo(t, log, "order")
			publishTo(t, log, "order")
		})
		body, next, _ := get(t, log, "/events?consistency=stale&after=2&wait=5")
		require.Contains(t, body, `[{"id":3,`)
		require.Equal(t, "/events?after=3&consistency=stale&wait=5", next)
		require.Regexp(t, `^id: 3\n.*\n\n$`, f.next())
		f.leave()
		<-f.ended
	})
}

func TestFollowersAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, new(fakeLog), func(c *httpapi.Config) { c.MaxConnections = 2 })
		f := followAt(t, s, "/events", "", link{})
		require.Contains(t, f.next(), "event: live")
		second := followAt(t, s, "/events", "", link{})
		<-second.ended
		require.Regexp(t, `^event: unavailable\nretry: 5000\ndata: {.*"code":"too_many_followers".*}\n\n$`, second.next())
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/events?wait=1", http.NoBody))
		require.Equal(t, http.StatusTooManyRequests, w.Code)
		require.Equal(t, "5", w.Header().Get("Retry-After"))
		require.Contains(t, w.Body.String(), `"code":"too_many_followers"`)

		require.NoError(t, s.Shutdown(t.Context()))
		<-f.ended
		require.False(t, f.aborted, "a node that stops ends its streams")
	})
}

// TestRareMatches has a filter that matches none of so many events that reading them takes minutes.
// The position still advances during that time.
func TestRareMatches(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(fakeLog).fill(150_000, `{}`)
		log.slow = 20 * time.Second
		f := follow(t, log, "/events?topic=rare", "")
		time.Sleep(time.Minute + time.Second)
		require.Regexp(t, retryLine+`event: position\nid: 65536\n.*\n\nevent: position\nid: 131072\n.*\n\nevent: position\nid: 150000\n.*\n\nevent: live\n`, f.next())
		f.leave()
		<-f.ended

		body, next, took := get(t, log, "/events?topic=rare&wait=30")
		require.JSONEq(t, "[]", body)
		require.Equal(t, "/events?after=131072&topic=rare&wait=30", next)
		require.Equal(t, time.Minute, took, "two reads, and that of the answer")
	})
}

// browser reads live streams like a browser: an id counts once the empty line after it has arrived.
type browser struct {
	lastID string
	// events has the ids of the events received. positions has the number of events received before
	// each id.
	events    []uint64
	positions map[uint64]int
}

func (b *browser) read(t *testing.T, text string) {
	t.Helper()
	for {
		block, rest, whole := strings.Cut(text, "\n\n")
		if !whole {
			return
		}
		text = rest
		var id uint64
		var name, data string
		for line := range strings.SplitSeq(block, "\n") {
			field, value, _ := strings.Cut(line, ": ")
			switch field {
			case "id":
				b.lastID = value
				_, err := fmt.Sscan(value, &id)
				require.NoError(t, err)
			case "event":
				name = value
			case "data":
				data = value
			}
		}
		require.NotEmpty(t, data, "many libraries take each block for an event: %q", block)
		if name == "" {
			require.Contains(t, data, fmt.Sprintf(`{"id":%d,`, id))
			b.events = append(b.events, id)
		}
		if id > 0 {
			b.positions[id] = len(b.events)
		}
	}
}

// cutStep publishes events while a client reads a stream that breaks after some bytes.
type cutStep struct {
	topics []string
	pause  time.Duration
	link
}

// TestLiveStreamIsCut publishes at random times and cuts the connection at random bytes. The client
// reconnects with the last id that it knows. It must get each event that matches exactly once and
// in order, and no id may be ahead of an event that hasn't arrived yet.
func TestLiveStreamIsCut(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		target := rapid.SampledFrom([]string{
			"/events", "/events?topic=a", "/events?topic=a&topic=b", "/events?limit=2", "/events?topic=b&limit=1&consistency=stale",
		}).Draw(r, "target")
		steps := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) cutStep {
			return cutStep{
				topics: rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c", "c"}), 0, 5).Draw(r, "topics"),
				pause:  rapid.SampledFrom([]time.Duration{0, 0, time.Millisecond, 16 * time.Second}).Draw(r, "pause"),
				link: link{
					room: rapid.IntRange(1, 800).Draw(r, "room"),
					lag:  rapid.SampledFrom([]time.Duration{0, 0, 16 * time.Second}).Draw(r, "lag"),
				},
			}
		}), 1, 20).Draw(r, "steps")
		b := &browser{positions: make(map[uint64]int)}
		var want []uint64
		synctest.Test(t, func(t *testing.T) {
			log := new(fakeLog)
			s := newServer(t, log)
			for _, step := range steps {
				f := followAt(t, s, target, b.lastID, step.link)
				for _, topic := range step.topics {
					publishTo(t, log, topic)
					time.Sleep(step.pause)
				}
				f.leave()
				<-f.ended
				b.read(t, f.next())
			}
			parsed := httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, http.NoBody).URL.Query()
			for _, record := range log.records {
				if matches(&oncelog.Query{Topics: parsed["topic"]}, &record) {
					want = append(want, record.ID)
				}
			}
			for range len(want) + 1 { // as many as streams that end after one event
				f := followAt(t, s, target, b.lastID, link{})
				text := f.next()
				f.leave()
				<-f.ended
				b.read(t, text)
			}
		})
		require.Equal(r, want, b.events)
		for id, count := range b.positions {
			require.Equal(r, count, countUpTo(want, id), "events up to %d", id)
		}
	})
}

func countUpTo(ids []uint64, last uint64) (count int) {
	for _, id := range ids {
		if id <= last {
			count++
		}
	}
	return count
}

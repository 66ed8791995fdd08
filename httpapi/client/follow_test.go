package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// A liveScript is what a node sends in one live stream: text, pauses, and then the end.
type liveScript []any

// liveNodes is a transport to nodes with live streams. Each request gets the next script.
type liveNodes struct {
	scripts []liveScript
	// whole is the Oncelog-Whole header of each response. log is the Oncelog-Log header, unless it
	// is "".
	whole, log string

	mu       sync.Mutex
	requests []string
	logs     []string // the header Oncelog-Log of each request
	at       []time.Time
}

func (n *liveNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/readyz" { // a check isn't part of the scripts
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	i := len(n.requests)
	n.requests = append(n.requests, r.URL.Host+"?"+r.URL.RawQuery)
	n.logs = append(n.logs, r.Header.Get("Oncelog-Log"))
	n.at = append(n.at, time.Now())
	res := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: r}
	if n.whole != "" {
		res.Header.Set("Oncelog-Whole", n.whole)
	}
	if n.log != "" {
		res.Header.Set("Oncelog-Log", n.log)
	}
	if i >= len(n.scripts) {
		res.StatusCode = http.StatusNoContent
		return res, nil
	}
	if err, failed := n.scripts[i][0].(error); failed {
		return nil, err
	}
	body, w := io.Pipe()
	res.Body = body
	context.AfterFunc(r.Context(), func() { _ = w.CloseWithError(r.Context().Err()) })
	go func() {
		for _, step := range n.scripts[i] {
			switch step := step.(type) {
			case string:
				if _, err := io.WriteString(w, step); err != nil {
					return
				}
			case time.Duration:
				select {
				case <-time.After(step):
				case <-r.Context().Done():
				}
			}
		}
		_ = w.Close()
	}()
	return res, nil
}

func (n *liveNodes) client(t *testing.T, targets []string, options ...client.Option) *client.Client {
	t.Helper()
	return newClient(t, targets, append(options, client.WithHTTPClient(&http.Client{Transport: n}))...)
}

// sse returns events in the format of a live stream.
func sse(ids ...uint64) (text string) {
	for _, id := range ids {
		record := wire.AppendRecord(nil, &oncelog.Record{ID: id, Event: event(fmt.Sprint(id)), ProcessedAt: time.Unix(1, 0).UTC()})
		text += fmt.Sprintf("id: %d\ndata: %s\n\n", id, record)
	}
	return text
}

func position(id uint64) string { return fmt.Sprintf(": %d\nid: %d\n\n", id, id) }

func liveAt(id uint64) string {
	return fmt.Sprintf("event: live\nid: %d\ndata: {\"last_id\":%d}\n\n", id, id)
}

// follow returns the ids of the events, and the error that ended the sequence.
func follow(ctx context.Context, c *client.Client, q oncelog.Query) (ids []uint64, err error) {
	for record, err := range c.Follow(ctx, q) {
		if err != nil {
			return ids, err
		}
		ids = append(ids, record.ID)
	}
	return ids, nil
}

func TestFollowGoesOnAtAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &liveNodes{scripts: []liveScript{
			{"retry: 2000\n\n" + sse(1, 2) + sse(4)[:20]},
			{errCut},
			{"retry: 700\n\n", sse(4), liveAt(9), 15 * time.Second, position(20), 15 * time.Second, sse(21), position(22)},
			{sse(23), time.Minute}, // the node is silent for so long that the client continues at the next one
			{liveAt(30), sse(31)},
		}}
		c := n.client(t, []string{"a", "b", "c"})
		ids, err := follow(t.Context(), c, oncelog.Query{Topics: []string{"order"}})
		require.NoError(t, err, "204 means that there is nothing left")
		require.Equal(t, []uint64{1, 2, 4, 21, 23, 31}, ids)
		require.Equal(t, []string{
			"a?topic=order", "b?after=2&topic=order", "c?after=2&topic=order", "a?after=22&topic=order", "b?after=23&topic=order", "c?after=31&topic=order",
		}, n.requests)
		require.Less(t, n.at[2].Sub(n.at[0]), 100*time.Millisecond, "the other nodes are asked at once")
		require.GreaterOrEqual(t, n.at[4].Sub(n.at[3]), 45*time.Second)
		require.Less(t, n.at[4].Sub(n.at[3]), 46*time.Second)
	})
}

// A reader of new events keeps the position where it started, even if the log was empty.
func TestFollowOnlyNewEvents(t *testing.T) {
	t.Parallel()
	for start, resumed := range map[uint64]string{0: "b?", 9: "b?after=9"} {
		synctest.Test(t, func(t *testing.T) {
			n := &liveNodes{scripts: []liveScript{{"retry: 700\n", liveAt(start)}, {liveAt(11), sse(12)}}}
			ids, err := follow(t.Context(), n.client(t, []string{"a", "b"}), oncelog.Query{After: oncelog.Newest})
			require.NoError(t, err)
			require.Equal(t, []uint64{12}, ids)
			require.Equal(t, []string{"a?after=last", resumed, "a?after=12"}, n.requests)
		})
	}
}

// Events that retention removed before the first response aren't a gap when the reader continues at
// another node.
func TestReadersKnowWhatWasRemovedBefore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &liveNodes{whole: "20", scripts: []liveScript{{sse(1, 2)}, {sse(25)}}}
		ids, err := follow(t.Context(), n.client(t, []string{"a", "b", "c"}), oncelog.Query{})
		require.NoError(t, err)
		require.Equal(t, []uint64{1, 2, 25}, ids)
		require.Equal(t, []string{"a?", "b?after=2&whole=20", "c?after=25"}, n.requests)
	})
}

// Readers send the id of the log that they read. If a node has another log, for example after a
// restore, its error contains the position where the reader can continue.
func TestReadersSayWhichLogTheyRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &liveNodes{log: "new", scripts: []liveScript{{sse(1, 2)}, {sse(3)}}}
		_, err := follow(t.Context(), n.client(t, []string{"a", "b"}), oncelog.Query{Log: "old"})
		require.NoError(t, err)
		require.Equal(t, []string{"old", "new", "new"}, n.logs)
	})
	refused := &wire.Problem{Status: http.StatusConflict, Code: wire.CodeCursorAhead, Detail: "restored", LastID: 7, Log: "new"}
	c := newClient(t, []string{"a"}, client.WithHTTPClient(&http.Client{Transport: answering(func() (int, []byte) {
		return refused.Status, wire.AppendProblem(nil, refused)
	})}))
	_, followed := follow(t.Context(), c, oncelog.Query{After: 9, Log: "old"})
	var read error
	for _, err := range c.Events(t.Context(), oncelog.Query{After: 9, Log: "old"}, oncelog.Linearizable) {
		read = err
	}
	for _, err := range []error{followed, read} {
		require.ErrorIs(t, err, oncelog.ErrCursorAhead)
		var ahead *oncelog.CursorAheadError
		require.ErrorAs(t, err, &ahead)
		require.Equal(t, oncelog.CursorAheadError{Last: 7, Log: "new"}, *ahead)
	}
}

// answering is a transport to nodes that always send the same response.
type answering func() (status int, body []byte)

func (a answering) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body := a()
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(body)), Request: r}, nil
}

// Nodes tell readers when to reconnect, for example if they have too many followers.
func TestFollowWaitsAsLongAsTheNodesAsk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		full := liveScript{"retry: 5000\n\n"}
		n := &liveNodes{scripts: []liveScript{full, full, {sse(1)}}}
		ids, err := follow(t.Context(), n.client(t, []string{"a", "b"}), oncelog.Query{Limit: 1})
		require.NoError(t, err)
		require.Equal(t, []uint64{1}, ids)
		require.Less(t, n.at[1].Sub(n.at[0]), 100*time.Millisecond)
		require.GreaterOrEqual(t, n.at[2].Sub(n.at[1]), 5*time.Second)
	})
}

func TestFollowEnds(t *testing.T) {
	t.Parallel()
	quiet := liveScript{sse(1, 2, 3), liveAt(3), time.Hour}
	for name, c := range map[string]struct {
		query  oncelog.Query
		script liveScript
		want   []uint64
	}{
		"with its context":             {oncelog.Query{}, liveScript{sse(1, 2, 3), liveAt(3), 30 * time.Second, position(3), time.Hour}, []uint64{1, 2, 3}},
		"after its limit":              {oncelog.Query{Limit: 2}, quiet, []uint64{1, 2}},
		"with the last event it wants": {oncelog.Query{Before: 4}, quiet, []uint64{1, 2, 3}},
		"without a topic":              {oncelog.Query{Allowed: oncelog.TopicPatterns{}}, liveScript{sse(1)}, nil},
		"with an id without an event":  {oncelog.Query{Before: 6}, liveScript{sse(1, 2), "id: 5\n\n", time.Hour}, []uint64{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := &liveNodes{scripts: []liveScript{c.script}}
				ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
				defer cancel()
				start := time.Now()
				ids, err := follow(ctx, n.client(t, []string{"a"}), c.query)
				require.NoError(t, err)
				require.Equal(t, c.want, ids)
				if c.want != nil {
					require.Len(t, n.requests, 1)
				}
				if c.query.Limit+int(c.query.Before) > 0 {
					require.Zero(t, time.Since(start), "it does not wait for the end of the stream")
				}
			})
		})
	}
}

func TestFollowEndsInAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		gap := "event: gap\nid: 40060\ndata: {\"from\":3,\"first_id\":40061}\n\n"
		n := &liveNodes{scripts: []liveScript{{sse(1, 2), gap, sse(40061)}}}
		ids, err := follow(t.Context(), n.client(t, []string{"a"}), oncelog.Query{})
		require.Equal(t, []uint64{1, 2}, ids)
		rest := oncelog.Query{After: 2, Whole: 40061}
		require.Equal(t, &oncelog.TrimmedError{From: 3, First: 40061, Rest: &rest}, err)
		n = &liveNodes{scripts: []liveScript{{sse(40061)}}}
		ids, err = follow(t.Context(), n.client(t, []string{"a"}), rest)
		require.NoError(t, err)
		require.Equal(t, []uint64{40061}, ids)
		require.Equal(t, "a?after=2&whole=40061", n.requests[0])

		for text, want := range map[string]string{
			"id: 1\ndata: {}\n\n":      "without all its fields",
			"id: one\n\n":              `parsing "one"`,
			"event: gap\ndata: {}\n\n": "without its end",
		} {
			n := &liveNodes{scripts: []liveScript{{text}}}
			_, err := follow(t.Context(), n.client(t, []string{"a"}), oncelog.Query{})
			require.ErrorIs(t, err, wire.ErrAnswer)
			require.ErrorContains(t, err, want)
		}

		n = &liveNodes{scripts: []liveScript{{sse(1)}}}
		ids, err = follow(t.Context(), n.client(t, []string{"a"}, client.WithoutRetries()), oncelog.Query{})
		require.Equal(t, []uint64{1}, ids)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)

		refusing := newNode(t, fails(oncelog.ErrRefused))
		_, err = follow(t.Context(), newClient(t, []string{refusing.URL}), oncelog.Query{})
		require.ErrorIs(t, err, oncelog.ErrRefused)
		_, err = follow(t.Context(), newClient(t, []string{nowhere()}, client.WithoutAwaitingNodes()), oncelog.Query{})
		require.ErrorAs(t, err, new(*client.NotListeningError))
	})
}

// One node has a fault, and the others work.
func TestFollowOutlivesAServerError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		broken := newNode(t, fails(errors.New("a fault")))
		n := newNode(t, says(sse(1)))
		ids, err := follow(t.Context(), newClient(t, []string{broken.URL, n.URL}), oncelog.Query{Limit: 1})
		require.NoError(t, err)
		require.Equal(t, []uint64{1}, ids)

		plain := newNode(t, status(http.StatusInternalServerError), status(http.StatusInternalServerError), says(sse(1)))
		ids, err = follow(t.Context(), newClient(t, []string{plain.URL}), oncelog.Query{Limit: 1})
		require.NoError(t, err)
		require.Equal(t, []uint64{1}, ids)
	})
}

// A reader that stops closes the stream. Otherwise, this test would not end.
func TestFollowCanBeStopped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Accept") == "text/event-stream" {
				_, _ = io.WriteString(w, sse(1, 2))
			}
			_ = http.NewResponseController(w).Flush()
			silent(w, r)
		})
		for record, err := range newClient(t, []string{n.URL}).Follow(t.Context(), oncelog.Query{}) {
			require.NoError(t, err)
			require.EqualValues(t, 1, record.ID)
			break
		}
	})
}

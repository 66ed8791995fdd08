package client_test

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// lists returns a step that responds with events of the log "abc", and adds the request's parameters to asked.
func lists(asked *[]string, link string, positions ...uint64) step {
	return func(w http.ResponseWriter, r *http.Request) {
		*asked = append(*asked, r.URL.RawQuery)
		w.Header().Set("Oncelog-Log", "abc")
		w.Header().Set("Link", link)
		body := []byte("[")
		for i, id := range positions {
			if i > 0 {
				body = append(body, ',')
			}
			body = wire.AppendRecord(body, &oncelog.Record{ID: id, Event: event("a"), ProcessedAt: time.Unix(1e9, 0)})
		}
		_, _ = io.WriteString(w, string(body)+"]")
	}
}

func TestAPageOnlyTakesThePlaceFromItsLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var asked []string
		n := newNode(t,
			lists(&asked, `<?before=10&cursor=5_7&limit=2&log=abc&order=-timestamp&topic=other>; rel="next"`, 9, 7),
			lists(&asked, "", 3))
		c := newClient(t, []string{n.URL})
		q := oncelog.Query{Topics: []string{"order"}, Order: oncelog.ByTimeDescending, Limit: 2}
		first, err := c.Page(t.Context(), q, "", oncelog.Linearizable)
		require.NoError(t, err)
		require.Len(t, first.Events, 2)
		last, err := c.Page(t.Context(), q, first.Cursor, oncelog.Linearizable)
		require.NoError(t, err)
		require.Len(t, last.Events, 1)
		require.Empty(t, last.Cursor)
		require.Equal(t, "before=10&cursor=5_7&limit=2&log=abc&order=-timestamp&topic=order", asked[1])
	})
}

// The client then reads without a limit, so the response has no link to a next page.
func TestAPageContinuesAfterItsSearchHasTimedOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var asked []string
		n := newNode(t, fails(oncelog.ErrUnavailable), lists(&asked, "", 9, 7, 3), lists(&asked, "", 3))
		c := newClient(t, []string{n.URL})
		q := oncelog.Query{Since: time.Unix(1e9, 0), Order: oncelog.ByIDDescending, Limit: 2}
		first, err := c.Page(t.Context(), q, "", oncelog.Linearizable)
		require.NoError(t, err)
		require.Len(t, first.Events, 2)
		require.NotContains(t, asked[0], "limit")
		_, err = c.Page(t.Context(), q, first.Cursor, oncelog.Linearizable)
		require.NoError(t, err)
		require.Contains(t, asked[1], "before=7&limit=2&log=abc")
	})
}

func TestPagesThatNeedNoRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var asked []string
		c := newClient(t, []string{newNode(t, lists(&asked, "", 1)).URL})
		for _, q := range []oncelog.Query{
			{}, {Limit: 1, After: oncelog.Newest}, {Limit: 1, Order: oncelog.ByTime, From: oncelog.Moment{Timestamp: time.Unix(1, 0), ID: 1}},
		} {
			_, err := c.Page(t.Context(), q, "", oncelog.Linearizable)
			require.ErrorIs(t, err, oncelog.ErrInvalidQuery)
		}
		page, err := c.Page(t.Context(), oncelog.Query{Allowed: oncelog.TopicPatterns{}, Limit: 1}, "", oncelog.Linearizable)
		require.NoError(t, err)
		require.Zero(t, page)
		require.Empty(t, asked)
	})
}

// A node rejects a new read with a field that looks misspelled. The parameter log shows that the read isn't new.
func TestAListThatBreaksOffContinuesWithItsLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var asked []string
		breaksOff := func(w http.ResponseWriter, r *http.Request) {
			whole := httptest.NewRecorder()
			lists(&asked, "", 9, 7)(whole, r)
			maps.Copy(w.Header(), whole.Header())
			_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()-10])
		}
		c := newClient(t, []string{newNode(t, breaksOff, lists(&asked, "", 7)).URL})
		for _, err := range c.Events(t.Context(), oncelog.Query{Order: oncelog.ByIDDescending}, oncelog.Linearizable) {
			require.NoError(t, err)
		}
		require.Equal(t, []string{"order=-id", "before=9&log=abc&order=-id"}, asked)
	})
}

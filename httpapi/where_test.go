package httpapi_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func positionsIn(t *testing.T, text string) (positions []uint64) {
	t.Helper()
	var events []struct{ ID uint64 }
	require.NoError(t, json.Unmarshal([]byte(text), &events), text)
	for _, e := range events {
		positions = append(positions, e.ID)
	}
	return positions
}

func TestFiltersInEveryForm(t *testing.T) {
	t.Parallel()
	log := newScanner(`{"s":500,"m":"Timeout"}`, `{"s":200}`, `{"s":503,"m":"no route"}`, `{"s":500}`)
	for parameters, want := range map[string][]uint64{
		"where=s>=500":                  {1, 3, 4},
		"where=s=200&where=s=503":       {2, 3},
		"where=s>=500&search=timeout":   {1},
		"where=!m&order=-id":            {4, 2},
		"where=m&order=-timestamp":      {3, 1},
		"where=s=500&wait=1&after=1":    {4},
		"where=s=500&limit=1":           {1},
		"where=s=500&topic=login&zone=": {4},
	} {
		w := log.get(t, "/events?"+parameters)
		require.Equal(t, http.StatusOK, w.Code, w.Body.String())
		require.Equal(t, want, positionsIn(t, w.Body.String()), parameters)
	}
	live := log.get(t, "/events?search=ROUTE&before=5", "Accept: text/event-stream").Body.String()
	require.Regexp(t, `^retry: \d+\nid: 3\ndata: .*\n\nevent: position\nid: 4\n`, live)
	require.Equal(t, `<?after=1&limit=1&log=new&search=o&where=s%3E1&where=m>; rel="next"`,
		log.get(t, "/events?where=s>1&where=m&search=o&limit=1").Header().Get("Link"))

	for _, media := range []string{"application/json", "text/event-stream"} {
		w := log.get(t, "/events?where=m=~out", "Accept: "+media)
		require.Equal(t, http.StatusBadRequest, w.Code)
		require.Contains(t, w.Body.String(), `"code":"invalid_query"`)
	}
}

func TestLinksHaveAbsoluteTimes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // where it's midnight on 2000-01-01
		for parameters, want := range map[string]string{
			"since=1h":                                      "1999-12-31T23:00:00Z",
			"since=today&zone=Asia/Tokyo":                   "1999-12-31T15:00:00Z",
			"since=last+month":                              "1999-12-01T00:00:00Z",
			"since=7d&zone=Asia/Tokyo":                      "1999-12-25T00:00:00Z",
			"since=0":                                       "1970-01-01T00:00:00Z",
			"since=1700000000&zone=Asia/Tokyo":              "2023-11-14T22:13:20Z",
			"since=2025-12-01&zone=Europe/Berlin":           "2025-11-30T23:00:00Z",
			"since=20251201T120000&zone=Europe/Berlin":      "2025-12-01T11:00:00Z",
			"since=Mon+Dec++1+12:00:00+2025&zone=Etc/GMT-1": "2025-12-01T11:00:00Z",
			"since=2025-12-01T00:00Z&zone=Europe/Berlin":    "2025-12-01T00:00:00Z",
			"since=2025-12-01T00:00+02:00&zone=Asia/Tokyo":  "2025-11-30T22:00:00Z",
			"since=2025-10-26+02:30&zone=Europe/Berlin":     "2025-10-26T00:30:00Z", // occurs twice
			"since=2025-03-30T02:30&zone=Europe/Berlin":     "2025-03-30T01:00:00Z", // is skipped
		} {
			next, err := url.Parse(nextPage(newScanner(numbered(2)...).get(t, "/events?limit=1&"+parameters).Header()))
			require.NoError(t, err)
			require.Equal(t, url.Values{"after": {"1"}, "limit": {"1"}, "log": {"new"}, "since": {want}}, next.Query(), parameters)
		}
		for _, parameters := range []string{"zone=Local", "zone=Mars", "since=1mo", "since=60", "until=soon"} {
			require.Equal(t, http.StatusBadRequest, newScanner().get(t, "/events?"+parameters).Code, parameters)
		}
	})
}

// Examining all events takes 100 s, but a request only has 10 s.
func TestRareMatchesAreFoundThroughLinks(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"order=id", "order=-id", "order=timestamp", "order=-timestamp", "wait=1&before=101"} {
		synctest.Test(t, func(t *testing.T) {
			log := newScanner(numbered(100)...)
			log.pace = time.Second
			var found []uint64
			empty := 0
			for next := "/events?where=n=5&where=n=50&where=n=96&limit=2&" + form; next != ""; {
				begun := time.Now()
				w := log.get(t, next)
				require.Equal(t, http.StatusOK, w.Code, "%s: %s", next, w.Body)
				require.LessOrEqual(t, time.Since(begun), 15*time.Second, next)
				page := positionsIn(t, w.Body.String())
				if len(page) == 0 {
					empty++
				}
				found, next = append(found, page...), nextPage(w.Header())
			}
			if form[len("order=")] == '-' {
				slices.Reverse(found)
			}
			require.Equal(t, []uint64{5, 50, 96}, found, form)
			require.Positive(t, empty, form)
		})
	}
}

// The Go client finds rare matches, although that takes much longer than its timeout.
func TestTheClientFindsRareMatches(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := newScanner(numbered(1000)...)
		log.pace = 100 * time.Millisecond
		c := servePipes(t, log.fakeLog, log.serves).goClient(client.WithTimeout(time.Second), client.WithoutRetries())
		rare := oncelog.Query{Where: []string{"n=50", "n=500", "n=960"}}
		for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending} {
			for limit, count := range map[int]int{0: 3, 2: 2, 10: 3} {
				q, want := rare, []uint64{50, 500, 960}
				q.Order, q.Limit = order, limit
				if order == oncelog.ByIDDescending || order == oncelog.ByTimeDescending {
					slices.Reverse(want)
				}
				var found []uint64
				for r, err := range c.Events(t.Context(), q, oncelog.Linearizable) {
					require.NoError(t, err, "%v, limit %d", order, limit)
					found = append(found, r.ID)
				}
				require.Equal(t, want[:count], found, "%v, limit %d", order, limit)
			}
		}

		// A live stream sends a match soon, not when it has examined everything.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var found []uint64
		for r, err := range c.Follow(ctx, rare) {
			require.NoError(t, err)
			found = append(found, r.ID)
		}
		require.Equal(t, []uint64{50, 500}, found)
	})
}

func TestOtherWebsitesCannotStartScans(t *testing.T) {
	t.Parallel()
	log := newScanner(`{"n":1}`)
	const foreign = "Sec-Fetch-Site: cross-site"
	for name, c := range map[string]struct {
		headers []string
		status  int
	}{
		"a program":        {nil, 200},
		"the node's page":  {[]string{"Sec-Fetch-Site: same-origin", "Sec-Fetch-Mode: cors"}, 200},
		"a link":           {[]string{foreign, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document"}, 200},
		"a frame":          {[]string{foreign, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: iframe"}, 403},
		"an image":         {[]string{foreign, "Sec-Fetch-Mode: no-cors", "Sec-Fetch-Dest: image"}, 403},
		"another port":     {[]string{"Sec-Fetch-Site: same-site", "Sec-Fetch-Mode: no-cors"}, 403},
		"only with Origin": {[]string{"Origin: http://other.example"}, 403},
	} {
		for _, target := range []string{"/aggregate", "/events?where=n", "/events?search=1"} {
			require.Equal(t, c.status, log.get(t, target, c.headers...).Code, "%s: %s", name, target)
		}
		require.Equal(t, http.StatusOK, log.get(t, "/events", c.headers...).Code, name)
	}
}

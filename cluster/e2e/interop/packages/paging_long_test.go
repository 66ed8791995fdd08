//go:build long

package packages

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

var marchFirst = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// pagingExample returns the code for pages in a package's README.
func pagingExample(t *testing.T, readme, language string) string {
	t.Helper()
	_, section, found := strings.Cut(document(t, readme), "## Pages")
	require.True(t, found, "%s has no example of pages", readme)
	code, _ := codeOf(t, section, language)
	return code
}

// storeEqualTimestamps stores 40 events each of the scene's customer and another one. They are in no order, with many equal
// timestamps, and some that only differ by a nanosecond.
func (s *scene) storeEqualTimestamps(prefix string) {
	s.Helper()
	offsets := []time.Duration{0, time.Second, -1, 0, 1, time.Millisecond, 0}
	var events []oncelog.Event
	for i := range 40 {
		for _, owner := range []string{s.name, "other"} {
			events = append(events, oncelog.Event{
				Topic: s.name, EventID: fmt.Sprint(prefix, owner, "/", i), Source: "test", Payload: fmt.Appendf(nil, `{"customer":%q}`, owner),
				Timestamp: marchFirst.Add(offsets[i%len(offsets)]),
			})
		}
	}
	_, err := s.nodes.log.PublishBatch(s.Context(), events)
	require.NoError(s, err)
}

// ownEvents selects the events of the scene's customer.
func (s *scene) ownEvents(order oncelog.Order, limit int) oncelog.Query {
	return oncelog.Query{Topics: []string{s.name}, Where: []string{"customer=" + s.name}, Order: order, Limit: limit}
}

// positions returns the positions of all events that match, whatever the query's limit is.
func (s *scene) positions(q oncelog.Query) []uint64 {
	s.Helper()
	q.Limit = 0
	records, err := collect(s.nodes.log.Events(s.Context(), q, oncelog.Linearizable))
	require.NoError(s, err)
	return positionsOf(records)
}

func positionsOf(records []oncelog.Record) (positions []uint64) {
	for _, record := range records {
		positions = append(positions, record.ID)
	}
	return positions
}

// page reads a page of [scene.ownEvents] with the scene's client and with the Go client, which must agree.
func (s *scene) page(q oncelog.Query, cursor string) (positions []uint64, next string) {
	s.Helper()
	options := with{"topics": s.name, "where": q.Where, "order": q.Order.String(), "limit": q.Limit, "cursor": cursor}
	if q.Where == nil {
		delete(options, "where")
	}
	if q.After > 0 {
		maps.Copy(options, with{"after": q.After, "before": q.Before})
	}
	if !q.Since.IsZero() {
		maps.Copy(options, with{"since": q.Since, "until": q.Until})
	}
	page := decode[struct {
		Events []struct{ ID uint64 }
		Cursor string
	}](s.T, s.log.call("page", options).ok().Result)
	for _, e := range page.Events {
		positions = append(positions, e.ID)
	}
	inGo, err := s.nodes.log.Page(s.Context(), q, cursor, oncelog.Linearizable)
	require.NoError(s, err)
	require.Equal(s, positions, positionsOf(inGo.Events))
	require.Equal(s, page.Cursor == "", inGo.Cursor == "")
	if len(page.Events) > 0 && page.Events[0].ID%2 == 0 { // Each client also gets the other's cursors.
		return positions, inGo.Cursor
	}
	return positions, page.Cursor
}

var orders = []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending}

func TestPagesHaveEachEventOnce(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("")
		for _, order := range orders {
			for limit, pages := range map[int]int{7: 6, 20: 2} {
				q := s.ownEvents(order, limit)
				got, cursor := s.page(q, "")
				for range pages - 1 {
					require.Regexp(s, `^[\w.-]+$`, cursor)
					var more []uint64
					more, cursor = s.page(q, cursor)
					got = append(got, more...)
				}
				require.Empty(s, cursor)
				require.Len(s, got, 40)
				require.Equal(s, s.positions(q), got, "%v", order)
			}
		}
	})
}

func TestNewEventsStayOutOfLaterPagesByTimestamp(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("")
		q := s.ownEvents(oncelog.ByTimeDescending, 20)
		want := s.positions(q)
		_, cursor := s.page(q, "")
		s.storeEqualTimestamps("late/")
		second, cursor := s.page(q, cursor)
		require.Equal(s, want[20:], second)
		require.Empty(s, cursor)
	})
}

func TestACursorNeverWidensItsQuery(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("")
		all := s.positions(s.ownEvents(oncelog.ByID, 0))
		for _, order := range orders {
			narrow := s.ownEvents(order, 100)
			narrow.After, narrow.Before = all[9], all[30]
			narrow.Since, narrow.Until = marchFirst, marchFirst.Add(time.Millisecond)
			_, ofWiderQuery := s.page(s.ownEvents(order, 1), "")
			got, _ := s.page(narrow, ofWiderQuery)
			require.NotEmpty(s, got)
			require.Equal(s, s.positions(narrow), got, "%v", order)
			got, _ = s.page(narrow, text("0.%d...", all[39]+1))
			require.Equal(s, s.positions(narrow), got, "%v", order)
			narrow.Where = nil // A node reads such a query in another way.
			got, _ = s.page(narrow, ofWiderQuery)
			require.Equal(s, s.positions(narrow), got, "%v", order)
		}
		for _, cursor := range []string{"next", "topic=other", "1....&topic=other", "1....\n", "last....", "٣....", "...1_1."} {
			s.log.call("page", with{"topics": s.name, "cursor": cursor}).fails("Invalid", "cursor")
			_, err := s.nodes.log.Page(s.Context(), s.ownEvents(oncelog.ByID, 1), cursor, oncelog.Linearizable)
			require.ErrorIs(s, err, oncelog.ErrInvalidQuery, cursor)
		}
		s.log.call("page", with{"topics": []string{}}).fails("Invalid", "topics is empty")
	})
}

func TestPagesReportRemovedEvents(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("old/")
		q := s.ownEvents(oncelog.ByID, 3)
		_, cursor := s.page(q, "")
		s.storeEqualTimestamps("")
		s.keepOnly(80)
		left := s.positions(q)

		options := with{"topics": s.name, "where": obj{"customer": s.name}, "limit": 3, "cursor": cursor}
		options["whole"] = s.log.call("page", options).firstID()
		s.log.call("page", options).returns(text(`{"events":[{"id":%d},{},{}]}`, left[0]))
		_, err := s.nodes.log.Page(s.Context(), q, cursor, oncelog.Linearizable)
		require.ErrorIs(s, err, oncelog.ErrTrimmed)

		_, cursor = s.page(q, "")
		second, _ := s.page(q, cursor)
		require.Equal(s, left[3:6], second)
	})
}

// keepOnly makes retention remove all but the last events of the scene's topic. They must have been published together.
func (s *scene) keepOnly(events int) {
	s.Helper()
	require.NoError(s, s.nodes.log.SetRetention(s.Context(), oncelog.RetentionRule{Topic: s.name, MaxEvents: uint64(events)}))
	s.await("retention", func() bool {
		left, err := collect(s.nodes.log.Events(s.Context(), oncelog.Query{Topics: []string{s.name}}, oncelog.Linearizable))
		return err == nil && len(left) == events
	})
}

// firstID requires the error for removed events, and returns the position where the complete log begins.
func (o outcome) firstID() uint64 {
	o.of.t.Helper()
	return decode[struct {
		FirstID uint64 `json:"first_id"`
	}](o.of.t, o.fails("Trimmed", "").Result).FirstID
}

// The test of the TypeScript package compiles the other README's example.
func TestThePythonReadmesPagesRun(t *testing.T) {
	t.Parallel()
	s := newScene(t, drivers[0], sharedNodes(t))
	s.storeEqualTimestamps("")
	code := "import oncelog, sys\nlog = oncelog.Client(timeout=60)\n" + pagingExample(t, "httpapi/python/README.md", "python") + `
first = history(sys.argv[1])
print(len({event["id"] for event in first.events + history(sys.argv[1], first.cursor).events}))`
	require.Equal(t, "40\n", run(t, "", environment(s.nodes.targets()), program(t, "python"), "-c", code, s.name))
}

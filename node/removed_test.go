package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func ofMarch(day int) time.Time { return time.Date(2026, time.March, day, 0, 0, 0, 0, time.UTC) }

// publishDays publishes one event for each of some days of March. Its event_id is the day.
func publishDays(t *testing.T, log *client.Client, days ...int) {
	t.Helper()
	for _, day := range days {
		_, err := log.Publish(t.Context(), usageAt(ofMarch(day).Add(time.Hour), fmt.Sprint(day), "acme", 1))
		require.NoError(t, err)
	}
}

func keepUsage(t *testing.T, n *Node, events uint64) {
	t.Helper()
	removeEvents(t, n, oncelog.RetentionRule{Topic: "usage", MaxEvents: events})
	require.NoError(t, n.service().RemoveRetention(t.Context(), "usage"))
}

// afterRetention returns a node on March 10, which has an event for each day from March 3 to March 5. Retention has removed those of
// March 1 and 2.
func afterRetention(t *testing.T) (*Node, *client.Client) {
	t.Helper()
	config, _, _ := noonNode(t)
	n, log := startMetered(t, config)
	publishDays(t, log, 1, 2, 3, 4, 5)
	keepUsage(t, n, 3)
	return n, log
}

// windowsOf returns the day and the count of each row.
func windowsOf(totals oncelog.Totals) (rows []string) {
	for _, row := range totals.Rows {
		rows = append(rows, fmt.Sprintf("%d:%d", row.Window.Day(), row.Count))
	}
	return rows
}

func TestAListOfAPeriodIsCompleteOrFails(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := afterRetention(t)
		c := caller{t, n}
		const month = "GET /events?since=2026-03-01&until=2026-04-01"
		for _, order := range []string{"id", "-id", "timestamp", "-timestamp"} {
			c.want(month+"&where=customer=acme&order="+order, "", 410, `\"usage\" is only complete from 2026-03-02T01:00:01Z on`)
			c.want(month+"&partial=true&order="+order, "", 200, `"event_id":"3"`)
		}
		for _, read := range []string{
			"GET /events?since=2026-03-01", "GET /events?until=2026-04-01", "GET /events?since=2026-03-02T01:00:01Z&until=2026-04-01",
			"GET /events?after=1&partial=true", month + "&whole=3", month + "&after=2", month + "&event_id=3", month + "&wait=1",
		} {
			c.want(read, "", 200, `"event_id":"3"`)
		}

		// A list that has begun continues with what is left.
		for _, order := range []oncelog.Order{oncelog.ByIDDescending, oncelog.ByTimeDescending} {
			q := oncelog.Query{Since: ofMarch(1), Until: ofMarch(31), Order: order, Limit: 2, Partial: true}
			first, err := log.Page(t.Context(), q, "", oncelog.Linearizable)
			require.NoError(t, err)
			q.Partial = false
			second, err := log.Page(t.Context(), q, first.Cursor, oncelog.Linearizable)
			require.NoError(t, err)
			require.Len(t, second.Events, 1)
		}
		q := oncelog.Query{Since: ofMarch(1), Until: ofMarch(31), Limit: 1, Partial: true}
		first, err := log.Page(t.Context(), q, "", oncelog.Linearizable)
		require.NoError(t, err)
		keepUsage(t, n, 1)
		second, err := log.Page(t.Context(), q, first.Cursor, oncelog.Linearizable)
		require.NoError(t, err, "Partial also accepts later removals")
		require.Equal(t, "5", second.Events[0].EventID)
	})
}

func TestAScanNeverShowsAWindowThatHasLostEvents(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := afterRetention(t)
		c := caller{t, n}
		c.want("GET /aggregate?window=day&since=2026-03-01&until=2026-04-01", "", 410, `"code":"trimmed"`)
		c.want("GET /aggregate?window=day&since=2026-03-03&until=2026-04-01", "", 200, `"count":3`, noWarnings)
		c.want("GET /aggregate?window=month&since=2026-03-03", "", 200, `"count":3`, noWarnings)
		c.want("GET /aggregate?window=day&zone=Asia/Tokyo", "", 200, `"value":"2026-03-03T00:00:00+09:00"`)

		days := []string{"3:1", "4:1", "5:1"}
		for _, read := range []struct {
			a      oncelog.Aggregation
			rows   []string
			begins string
		}{
			{oncelog.Aggregation{Window: "day"}, days, "2026-03-03T00:00:00Z"},
			{oncelog.Aggregation{Window: "day", Empty: true}, days, "2026-03-03T00:00:00Z"},
			{
				oncelog.Aggregation{Window: "day", Empty: true, Query: oncelog.Query{Since: ofMarch(1)}, EmptyUntil: ofMarch(7)},
				[]string{"3:1", "4:1", "5:1", "6:0"},
				"2026-03-03T00:00:00Z",
			},
			{oncelog.Aggregation{Window: "month"}, nil, "2026-04-01T00:00:00Z"},
			{oncelog.Aggregation{Window: "month", Query: oncelog.Query{Until: ofMarch(5)}}, nil, "2026-04-01T00:00:00Z"},
			{oncelog.Aggregation{Window: "month", Query: oncelog.Query{Partial: true}}, []string{"1:3"}, ""},
		} {
			totals, err := log.Aggregate(t.Context(), read.a, oncelog.Linearizable)
			require.NoError(t, err)
			require.Equal(t, read.rows, windowsOf(totals), "%+v", read.a)
			require.Len(t, totals.Warnings, 1)
			require.Equal(t, oncelog.WarnRemoved, totals.Warnings[0].Code)
			require.Equal(t, read.begins, totals.Warnings[0].Value)

			again, err := wire.ReadTotals(strings.NewReader(c.want("GET /aggregate"+totals.Permalink, "", 200)), &read.a)
			require.NoError(t, err)
			require.Equal(t, read.rows, windowsOf(again), totals.Permalink)
		}
	})
}

func TestANewMeterNeverShowsAWindowThatHasLostEvents(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := afterRetention(t)
		c := caller{t, n}
		c.want("PUT /meters/daily", `{"topics":["usage"],"window":"day"}`, 201)
		awaitMeter(t, n, "daily")
		keepUsage(t, n, 1) // The meter has counted these events.
		read := func(q oncelog.MeterQuery) []string {
			totals, err := log.MeterTotals(t.Context(), "daily", q, oncelog.Linearizable)
			require.NoError(t, err)
			return windowsOf(totals)
		}
		require.Equal(t, []string{"3:1", "4:1", "5:1", "6:0"}, read(oncelog.MeterQuery{Since: ofMarch(1), Empty: true})[:4])
		require.Empty(t, read(oncelog.MeterQuery{Window: "month"}))
		require.Equal(t, []string{"1:3"}, read(oncelog.MeterQuery{Window: "month", Partial: true}))
		require.Equal(t, []string{"3:1"}, read(oncelog.MeterQuery{Since: ofMarch(3), Until: ofMarch(4)}))
		c.want("GET /meters/daily/totals?since=2026-03-01&until=2026-04-01", "", 410, "only complete from 2026-03-03T00:00:00Z on")
		c.want("GET /meters/daily/totals?at=2026-03-02", "", 410, `"code":"trimmed"`)
		c.want("GET /meters/tokens/totals", "", 200, `"count":5`, noWarnings)
	})
}

func TestAWrongDateHidesNoLaterWindow(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		config, _, clock := noonNode(t)
		n, log := startMetered(t, config)
		publishDays(t, log, 9)
		_, err := log.Publish(t.Context(), usageAt(ofMarch(1).AddDate(73, 0, 0), "wrong", "acme", 1))
		require.NoError(t, err)
		clock.Add(int64(10 * 24 * time.Hour))
		publishDays(t, log, 15, 20)
		keepUsage(t, n, 2)
		c := caller{t, n}
		c.want("PUT /meters/daily", `{"topics":["usage"],"window":"day"}`, 201)
		awaitMeter(t, n, "daily")
		check := func(c caller) {
			for _, read := range []string{"GET /aggregate?window=day&", "GET /meters/daily/totals?"} {
				c.want(read, "", 200, `"count":2`, `"value":"2026-03-11T00:00:00Z"`)
				c.want(read+"since=2026-03-11&until=2026-03-16", "", 200, `"count":1`)
			}
		}
		check(c)
		check(caller{t, restoredFrom(t, n, log)})
	})
}

func TestAViewWithAStartOnlyFailsIfItsRangeHasLostEvents(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := afterRetention(t)
		requireFails := func(q oncelog.Query) {
			require.ErrorIs(t, client.NewView(log, q, addKey).Read(t.Context(), nil), oncelog.ErrTrimmed, "%+v", q)
		}
		requireFails(oncelog.Query{Since: ofMarch(2)})
		requireFails(oncelog.Query{Since: ofMarch(2), Until: ofMarch(5)})
		requireShows(t, client.NewView(log, oncelog.Query{Since: ofMarch(2), Until: ofMarch(5), Partial: true}, addKey), "3", "4")
		requireShows(t, client.NewView(log, oncelog.Query{Since: ofMarch(2), Where: []string{"topic!=usage"}}, addKey))
		view := client.NewView(log, oncelog.Query{Since: ofMarch(8)}, addKey)
		requireShows(t, view)

		// Retention overtakes the running view, first before its range, and then within it.
		publishDays(t, log, 6, 7, 8)
		keepUsage(t, n, 1)
		requireShows(t, view, "8")
		publishDays(t, log, 9, 10)
		keepUsage(t, n, 1)
		require.ErrorIs(t, view.Read(t.Context(), nil), oncelog.ErrTrimmed)
	})
}

func TestAnEmptyListOfTopicsSelectsNothing(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n, log := embed(t, testNode(t, "alone"))
		publishNew(t, n, "a")
		for _, c := range []struct {
			topics []string
			want   []string
		}{{[]string{}, nil}, {nil, []string{"a"}}} {
			q := oncelog.Query{Topics: c.topics}
			requireShows(t, client.NewView(log, q, addKey), c.want...)
			totals, err := log.Aggregate(t.Context(), oncelog.Aggregation{Query: q}, oncelog.Linearizable)
			require.NoError(t, err)
			require.EqualValues(t, len(c.want), totals.Count)
			var listed []string
			for r, err := range log.Events(t.Context(), q, oncelog.Linearizable) {
				require.NoError(t, err)
				listed = append(listed, r.EventID)
			}
			require.Equal(t, c.want, listed)
			q.Limit = 10
			page, err := log.Page(t.Context(), q, "", oncelog.Linearizable)
			require.NoError(t, err)
			require.Len(t, page.Events, len(c.want))
		}
	})
}

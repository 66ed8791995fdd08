package query_test

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

func TestAFieldInAListNeverGetsQuotes(t *testing.T) {
	t.Parallel()
	check := func(where string) error { return query.CheckSelection([]string{where}, time.Time{}, time.Time{}) }
	require.NoError(t, check("items[].gift?=yes"))
	require.ErrorContains(t, check("gift?=yes"), `the ? is part of the field's name`)
	require.ErrorContains(t, check("gift?=yes"), `write "gift?"=yes`)
	err := check("items[].sku^=A")
	require.ErrorContains(t, err, "the ^ is part of the field's name")
	require.NotContains(t, err.Error(), "write")

	saved := []string{"price$>5", "items[].price$>5", "items[].size=None"}
	require.Equal(t, []string{`"price$">5`, "items[].price$>5", `items[].size="None"`}, query.Literal(saved))
}

func TestAnExclamationMarkInANameNeverJoinsTheOperator(t *testing.T) {
	t.Parallel()
	saved := []string{"Done! =yes", `Done! ="yes"`, "Done!=yes"}
	require.Equal(t, []string{"Done! = yes", `Done! = "yes"`, "Done!=yes"}, query.Canonical(saved))
	require.Equal(t, []string{`"Done!"=yes`, `"Done!"="yes"`, "Done!=yes"}, query.Literal(saved))
}

func logOf(count int, payload string) *memoryLog {
	l := new(memoryLog)
	l.addMany(count, payload)
	return l
}

func (l *memoryLog) addMany(count int, payload string) {
	for range count {
		l.add("usage", "2026-03-01T00:00:00Z", payload)
	}
}

func where(condition string) oncelog.Aggregation {
	return oncelog.Aggregation{Query: oncelog.Query{Where: []string{condition}}}
}

func sumOf(field string) oncelog.Aggregation {
	return oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of(field)}}
}

// verdict returns "refused", "warned" or "served".
func verdict(t *testing.T, l *memoryLog, a oncelog.Aggregation, purpose query.Purpose) string {
	t.Helper()
	warnings, err := query.Review(t.Context(), l, a, nil, purpose)
	switch {
	case err != nil:
		require.ErrorIs(t, err, oncelog.ErrInvalidQuery)
		return "refused"
	case len(warnings) > 0:
		return "warned"
	}
	return "served"
}

func TestOnlyAProvenMistakeIsRefused(t *testing.T) {
	t.Parallel()
	l := logOf(20, `{"tokens":5,"status":200,"host":"a","user":{"country":"DE"},"tags":["eu"],"items":[{"sku":"A"}]}`)
	l.addMany(1, `{"errors":1,"discounts":1,"tokn":1}`)
	l.listed = []string{"host", "cost"}
	for want, queries := range map[string][]oncelog.Aggregation{
		"refused": {
			sumOf("tokns"), sumOf("user.contry"), sumOf("$.tokens"), sumOf("tokens,status"), where("staus!=500"), where("staus=500"),
			where("topc=usage"), where("tags=eu"), where("user=7"), where("items.sku=A"),
		},
		"warned": {
			where("!error"), where("staus"), where("!staus"), sumOf("discount"), sumOf("cost"), sumOf("country"), where("id>2"),
			where("date>2026"), where("status>tokens"), sumOf(`"tokns"`), sumOf(`"$.tokens"`), sumOf("/payload/tokns"), where(`"staus"!=500`),
		},
		"served": {sumOf("tokens"), sumOf(`"user.country"`), where("errors=1"), where("tags[]=eu")},
	} {
		for _, a := range queries {
			assert.Equal(t, want, verdict(t, l, a, query.ForTotal), "%v %v", a.Where, a.Functions)
			assert.NotEqual(t, "refused", verdict(t, l, a, query.ForContinuing))
		}
	}
	assert.Equal(t, "refused", verdict(t, l, where("staus!=500"), query.ForList))
	assert.Equal(t, "warned", verdict(t, l, where("staus=500"), query.ForList), "its reader sees an empty list")
}

func TestOneEventAnywhereInTheTopicsClearsAField(t *testing.T) {
	t.Parallel()
	// The positions are far enough apart that only a search of all events finds the field.
	for _, position := range []uint64{1, 299_999, 300_000, 300_001, 500_002, 500_003, 500_004, 900_000} {
		l := logOf(4, `{"text":"hello"}`)
		for i := range l.records {
			l.records[i].ID = 400_000 + uint64(i)
		}
		a := where("test!=true")
		a.Before = 400_004
		require.Equal(t, "refused", verdict(t, l, a, query.ForTotal))
		l.records = append(l.records, oncelog.Record{ID: position, Event: oncelog.Event{Topic: "usage", Payload: []byte(`{"test":true}`)}})
		slices.SortFunc(l.records, func(a, b oncelog.Record) int { return cmp.Compare(a.ID, b.ID) })
		assert.NotEqual(t, "refused", verdict(t, l, a, query.ForTotal), position)
		assert.NotEqual(t, "refused", verdict(t, l, a, query.ForList), position)
	}
}

func TestABusyNodeNeverAcceptsATypoInSilence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := logOf(3000, `{"status":200}`)
		l.perEvent = time.Millisecond
		assert.Equal(t, "refused", verdict(t, l, where("staus!=500"), query.ForTotal), "a total waits for the proof")

		begun := time.Now()
		warnings, err := query.Review(t.Context(), l, where("staus!=500"), nil, query.ForList)
		require.NoError(t, err)
		require.Len(t, warnings, 1)
		assert.Equal(t, `no recent event has the field "staus"; did you mean "status"?`, warnings[0].Detail)
		assert.Less(t, time.Since(begun), 2200*time.Millisecond, "a second for the samples, and one for the searches")

		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err = query.Review(ctx, l, where("staus!=500"), nil, query.ForTotal)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.ErrorContains(t, err, `write "staus"!=500`)
	})
}

func TestOneListAmongOldTextsBlocksNoTotal(t *testing.T) {
	t.Parallel()
	l := logOf(500, `{"coupon":"SAVE"}`)
	l.addMany(70, `{}`)
	l.addMany(1, `{"coupon":["A"]}`)
	assert.Equal(t, "warned", verdict(t, l, where(`coupon="SAVE"`), query.ForTotal))
	l.records = l.records[500:]
	assert.Equal(t, "refused", verdict(t, l, where(`coupon="SAVE"`), query.ForTotal))
}

func TestOnlyTheLastTwoDaysOfAMonthExcuseItsMissingLastDay(t *testing.T) {
	t.Parallel()
	tokyo := must(query.LoadZone("Asia/Tokyo"))
	at := func(text string) time.Time { return must(query.ParseTime(text, tokyo, time.Time{})) }
	since, until := at("2030-10-01"), at("2030-10-31")
	require.Len(t, query.LastDayWarnings(since, until, "2030-10-31", tokyo), 1)
	for now, isRefused := range map[string]bool{
		"2029-01-01": true, "2030-10-29T23:59:59": true, "2030-10-30": false, "2030-10-31T23:59:59": false, "2030-11-01": true,
	} {
		assert.Equal(t, isRefused, query.CheckLastDay(since, until, "2030-10-31", tokyo, at(now)) != nil, now)
	}
}

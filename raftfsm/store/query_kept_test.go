package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The subtests share the store's count of visits, so they don't run in parallel.
func TestATopicThatStaysMakesNoReadWalkTheRemovedEvents(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const events, recent = 20_000, 100
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	fillLone(t, s, events)
	kept := slices.DeleteFunc(collect(t, s, oncelog.Query{}), func(r oncelog.Record) bool {
		return r.Topic != "rare" && r.ID <= events-recent
	})
	trim(t, s, "most", Keep{From: events - recent + 1})
	trim(t, s, "some", Keep{From: events - recent + 1})
	check := func(state string, orders ...oncelog.Order) {
		for name, q := range map[string]oncelog.Query{
			"all events":    {},
			"older events":  {After: 3000, Before: events - recent},
			"two topics":    {Topics: []string{"most", "rare"}},
			"a pattern":     {Allowed: oncelog.TopicPatterns{"*"}},
			"a source":      {Source: "test-most"},
			"a long period": {Since: loneTime(500)},
		} {
			const most = events / 10
			for _, order := range orders {
				t.Run(fmt.Sprint(state, ", ", name, " by ", order), func(t *testing.T) {
					q := q
					q.Order = order
					want := ids(naive(kept, q))
					require.Less(t, visitsOf(s, func() { require.Equal(t, want, ids(collect(t, s, q))) }), most)
					q.Limit = 10
					require.Less(t, visitsOf(s, func() { require.Equal(t, want[:10], ids(collect(t, s, q))) }), most)
					require.Equal(t, want, pagedIDs(t, s, q))
				})
			}
			// The time index lists removed events until their blocks are shrunk.
			if q.Since.IsZero() || state == "shrunk" {
				t.Run(fmt.Sprint(state, ", ", name, " as a total"), func(t *testing.T) {
					require.Less(t, visitsOf(s, func() { require.Equal(t, ids(naive(kept, q)), totalIDs(t, s, q)) }), most)
				})
			}
		}
	}
	check("trimmed", oncelog.ByID, oncelog.ByIDDescending)
	shrinkAll(t, s)
	check("shrunk", allOrders...)
}

// Topics come and go, so a jump can end at the first or the last event of one, in the middle of a block.
func TestJumpsOverRemovedEventsAgainstTheModel(t *testing.T) {
	t.Parallel()
	random := testenv.NewRand(t)
	s := openStore(t, vfs.NewMem())
	s.stopBackground()
	var entries []entry
	for block := range 2000 {
		var batch []*oncelog.Event
		for i := range 1 + random.IntN(3) {
			e := event("short", fmt.Sprint(block, ".", i), `{}`)
			e.Timestamp = loneTime(block)
			if random.IntN(30) == 0 {
				e.Topic = fmt.Sprint("long", block/200+random.IntN(3))
			}
			batch = append(batch, e)
		}
		entries = append(entries, entry{records: records(batch...)})
	}
	apply(t, s, 1, entries...)
	kept := collect(t, s, oncelog.Query{})
	for topic, keep := range map[string]Keep{"short": {Events: 20}, "long3": {Events: 1}, "long5": {From: s.LastID()}} {
		last := trim(t, s, topic, keep).Last
		kept = slices.DeleteFunc(kept, func(r oncelog.Record) bool { return r.Topic == topic && r.ID <= last })
	}
	for i := range 200 {
		if i == 100 {
			shrinkAll(t, s)
		}
		q := oncelog.Query{Order: allOrders[i%2], After: random.Uint64N(s.LastID() / 2), Limit: random.IntN(3) * 7}
		q.Before = q.After + 1 + random.Uint64N(s.LastID())
		if random.IntN(3) == 0 {
			q.Since = loneTime(random.IntN(1000))
		}
		all := q
		all.Limit = 0
		require.Equal(t, ids(naive(kept, all)), pagedIDs(t, s, q), "%+v", q)
	}
}

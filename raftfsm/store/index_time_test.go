package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// callsByClock returns a store with 20,000 events in blocks of 10, and those events. One in 500 is from the customer
// "small", and the others are from "large". The last 100 have no file.
func callsByClock(t *testing.T, secondOf func(n int) int) (*Store, []oncelog.Record) {
	const events, blockEvents = 20_000, 10
	s := openIndexed(t, vfs.NewMem(), 2000, "customer")
	entries := make([]entry, events/blockEvents)
	for n := range events {
		e := event("call", fmt.Sprint(n), `{"customer":"large"}`)
		if n%500 == 450 {
			e.Payload = []byte(`{"customer":"small"}`)
		}
		e.Timestamp = time.Unix(int64(secondOf(n)), 0)
		entries[n/blockEvents].records = AppendRecord(entries[n/blockEvents].records, e)
	}
	apply(t, s, 1, entries[:len(entries)-10]...)
	updateIndex(t, s)
	apply(t, s, s.Applied().Index+1, entries[len(entries)-10:]...)
	return s, collect(t, s, oncelog.Query{})
}

func TestAListByTimestampUsesTheIndexForASmallCustomer(t *testing.T) {
	t.Parallel()
	for name, secondOf := range map[string]func(n int) int{
		"sorted":        func(n int) int { return n },
		"one timestamp": func(int) int { return 1 },
		"late events": func(n int) int {
			if n%1500 == 450 {
				return n / 10
			}
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, all := callsByClock(t, secondOf)
			var small []oncelog.Record
			for n := 450; n < len(all); n += 500 {
				small = append(small, all[n])
			}
			q := oncelog.Query{Where: []string{"customer=small"}, Limit: 7}
			for _, q.Order = range []oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending} {
				require.Equal(t, ids(naive(small, oncelog.Query{Order: q.Order})), pagedIDs(t, s, q))
			}
			// The time index would lead through 350 blocks.
			require.Less(t, visitsOf(s, func() { collect(t, s, q) }), 70)
		})
	}
}

func TestALargeCustomersListByTimestampStillReadsFewBlocks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s, all := callsByClock(t, func(n int) int { return n })
	q := oncelog.Query{Where: []string{"customer=large"}, Order: oncelog.ByTimeDescending, Limit: 30}
	var got []oncelog.Record
	visits := visitsOf(s, func() { got = collect(t, s, q) })
	require.Equal(t, ids(naive(all, oncelog.Query{Order: q.Order, Limit: q.Limit})), ids(got))
	require.Less(t, visits, 100, "a file has 200 blocks")
}

// With a late event in each file, even the shortest span overlaps them all.
func TestANarrowListByTimestampSkipsFilesWithLateEvents(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := openIndexed(t, vfs.NewMem(), 100, "customer")
	for range 200 {
		late := event("call", fmt.Sprint("late", s.LastID()), `{"customer":7}`)
		late.Timestamp = time.Unix(0, 0)
		publish(t, s, late)
		publishCalls(t, s, 99, 1)
	}
	updateIndex(t, s)
	q := oncelog.Query{Where: customer7.Where, Order: oncelog.ByTime, Since: time.Unix(100, 0), Until: time.Unix(200, 0), Limit: 1000}
	var got []oncelog.Record
	require.Less(t, visitsOf(s, func() { got = collect(t, s, q) }), 100)
	require.Equal(t, []uint64{106}, ids(got))
}

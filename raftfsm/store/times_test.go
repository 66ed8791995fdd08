package store

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const day = int64(24 * time.Hour)

// timeShapes are different relations between timestamps and the order of arrival. Each function
// returns the timestamp of event number k.
func timeShapes() map[string]func(k uint64) int64 {
	base := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	const interval = 100_000 // 10,000 events per second
	random := rand.New(rand.NewPCG(3, 4))
	late := make([]int64, 1<<20)
	for i := range late {
		late[i] = random.Int64N(int64(200 * time.Millisecond))
		if random.IntN(100) == 0 {
			late[i] = random.Int64N(day)
		}
	}
	scattered := func(over uint64) func(uint64) int64 {
		return func(k uint64) int64 { return base - int64((k+1)*0x9e3779b97f4a7c15%over) }
	}
	return map[string]func(k uint64) int64{
		"in order":             func(k uint64) int64 { return base + int64(k)*interval },
		"many equal":           func(k uint64) int64 { return int64(k/3000) * 1e9 },
		"1 percent a day late": func(k uint64) int64 { return base + int64(k)*interval - late[k%uint64(len(late))] },
		"one ancient in 200": func(k uint64) int64 {
			if k%200 == 7 {
				return int64(k)
			}
			return base + int64(k)*interval
		},
		"an hour of a device at once": func(k uint64) int64 {
			return base + int64(k/1000)*int64(time.Hour)/7 + int64(k%1000)*int64(time.Hour)/1000
		},
		"no order over a year":  scattered(365 * uint64(day)),
		"no order over an hour": scattered(uint64(time.Hour)),
	}
}

// TestEventsByTime reads pages of random sizes in both directions while events arrive, some of them
// late. It compares the pages with all events that existed at the start, sorted by time.
func TestEventsByTime(t *testing.T) {
	t.Parallel()
	for name, stamp := range someNamed(t, timeShapes()) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			random := rand.New(rand.NewPCG(5, 6))
			var all []oncelog.Record
			add := func(n int) {
				var batch []*oncelog.Event
				for range n {
					k := uint64(len(all))
					topic := "common"
					switch n := random.IntN(40); {
					case n == 0:
						topic = "rare"
					case n < 12:
						topic = "other"
					}
					e := event(topic, fmt.Sprint(k), `{}`)
					e.Timestamp = time.Unix(0, stamp(k)).UTC()
					batch = append(batch, e)
					all = append(all, oncelog.Record{ID: k + 1, Event: *e})
				}
				publish(t, s, batch...)
			}
			for len(all) < 9_000 {
				add(1 + random.IntN(1_000))
			}
			for _, order := range []oncelog.Order{oncelog.ByTime, oncelog.ByTimeDescending} {
				for _, topics := range [][]string{nil, {"common"}, {"rare"}} {
					q := oncelog.Query{Order: order, Topics: topics, Before: uint64(len(all) + 1)}
					want := ids(naive(all, q))
					require.Equal(t, want, ids(collect(t, s, q)), "%+v", q)
					got := []uint64{}
					for len(got) < len(want) {
						q.Limit = 1 + random.IntN(2_000)
						page := collect(t, s, q)
						require.Len(t, page, min(q.Limit, len(want)-len(got)))
						got = append(got, ids(page)...)
						last := page[len(page)-1]
						q.From = oncelog.Moment{Timestamp: last.Timestamp, ID: last.ID}
						add(1 + random.IntN(5))
					}
					require.Equal(t, want, got, "%+v", q)
					require.Empty(t, collect(t, s, q))
				}
			}
			_, err := verifyDatabase(s.gen.db, false)
			require.NoError(t, err)
		})
	}
}

// interrupted is a view that calls a function after each step of a reader.
type interrupted struct {
	view.Store
	afterStep func()
}

func (v interrupted) Return() {
	v.Store.Return()
	v.afterStep()
}

// TestLongSearchWhileBlocksAreRewritten rewrites blocks in the middle of a search, or swaps in a
// snapshot with rewritten blocks. A block that the search still has to read then gets an entry in a
// class that the time index didn't have when the search started.
func TestLongSearchWhileBlocksAreRewritten(t *testing.T) {
	t.Parallel()
	const blocks = read.SearchBlocks + 10
	s := openStore(t, vfs.NewMem())
	for i := range blocks {
		topic := "kept"
		if i >= blocks-2 {
			topic = "trimmed"
		}
		one, two := event("kept", fmt.Sprint(i), `{}`), event(topic, fmt.Sprint(i, "b"), `{}`)
		one.Timestamp, two.Timestamp = time.Unix(int64(i), 0), time.Unix(int64(i), 5e8)
		publish(t, s, one, two)
	}
	trims, err := s.PlanTrims(t.Context(), 10, func(topic string) Keep {
		if topic == "trimmed" {
			return Keep{Events: 1}
		}
		return Keep{}
	})
	require.NoError(t, err)
	require.Len(t, trims, 1)
	apply(t, s, s.Applied().Index+1, entry{trims: trims})
	rewrite := func(s *Store) {
		_, err := stepsOf(s).ShrinkSome(t.Context(), s.currentHorizon(), 0, s.LastID()+1)
		require.NoError(t, err)
		require.Equal(t, 1, shrunkBlocks(t, s))
	}
	for name, change := range map[string]func(*Store){
		"rewrite": rewrite,
		"snapshot": func(to *Store) {
			from := roundTrip(t, s)
			rewrite(from)
			require.NoError(t, from.gen.db.Flush())
			incoming, err := to.Receive(t.Context(), bytes.NewReader(streamOf(t, from)))
			require.NoError(t, err)
			require.NoError(t, to.Swap(incoming))
			require.Equal(t, 1, shrunkBlocks(t, to))
		},
	} {
		s := roundTrip(t, s)
		q := oncelog.Query{Order: oncelog.ByTime}
		midway := sync.OnceFunc(func() {
			require.Greater(t, s.gen.blocks.Visits(), int64(read.SearchBlocks), "the search has begun")
			change(s)
		})
		hadTurn := false
		afterStep := func() {
			midway()
			hadTurn = hadTurn || s.rewrites.TurnsTaken() > 0
		}
		log, _, err := read.NewLog(interrupted{readOnly{s}, afterStep}, fieldindex.Config{})
		require.NoError(t, err)
		var got []uint64
		for r, err := range log.PacedEvents(t.Context(), q, view.Unpaced) {
			require.NoError(t, err)
			got = append(got, r.ID)
		}
		require.True(t, hadTurn, "only a search that its first step hasn't finished takes a turn")
		require.Equal(t, ids(collect(t, s, q)), got, name)
		require.Len(t, got, 2*blocks-1)
	}
}

// TestRewritesWaitForLongSearches checks that blocks aren't rewritten while a search has its turn,
// and that a node can stop in the meantime.
func TestRewritesWaitForLongSearches(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	require.NoError(t, s.rewrites.AwaitTurn(t.Context()))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := stepsOf(s).ShrinkSome(ctx, s.currentHorizon(), 0, 1)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, 1, s.rewrites.TurnsTaken(), "it has given the other place back")
}

func TestInstants(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		at   time.Time
		want layout.Instant
	}{
		{time.Time{}, 0},
		{time.Unix(0, math.MinInt64), 0},
		{time.Unix(0, -1), 1<<63 - 1},
		{time.Unix(0, 0), 1 << 63},
		{time.Unix(0, math.MaxInt64), math.MaxUint64},
		{time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC), math.MaxUint64},
	} {
		require.Equal(t, c.want, layout.InstantOf(c.at), "%v", c.at)
	}
	e := goldenEvent()
	require.Equal(t, layout.InstantOf(e.Timestamp), layout.Record(AppendRecord(nil, e)).Instant())
}

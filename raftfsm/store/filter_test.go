package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// arrivals lists how the timestamps, in seconds, can depend on the ids.
var arrivals = map[string]func(id int, random *rand.Rand) int{
	"sorted": func(id int, _ *rand.Rand) int { return id / 10 },
	"equal":  func(int, *rand.Rand) int { return 7 },
	"random": func(_ int, random *rand.Rand) int { return random.IntN(5000) },
}

// fillMixed stores n events in blocks of one event and in larger blocks. One event in 500 has the
// topic "rare", and the payload has the id's last three digits in the field "n".
func fillMixed(t *testing.T, s *Store, n int, arrival func(int, *rand.Rand) int) {
	t.Helper()
	random := rand.New(rand.NewPCG(4, 7))
	var entries []entry
	for id := 1; id <= n; {
		size := 1
		if random.IntN(60) == 0 {
			size = 1 + random.IntN(300)
		}
		var batch []*oncelog.Event
		for ; len(batch) < size && id <= n; id++ {
			e := event([]string{"even", "odd"}[id%2], fmt.Sprint(id), fmt.Sprintf(`{"n":%d,"text":"%s"}`, id%1000, strings.Repeat("x", 50)))
			if e.Timestamp = time.Unix(int64(arrival(id, random)), 0); random.IntN(500) == 0 {
				e.Topic = "rare"
			}
			batch = append(batch, e)
		}
		if entries = append(entries, entry{records: records(batch...), processedAt: 1}); len(entries) == 500 || id > n {
			apply(t, s, s.Applied().Index+1, entries...)
			entries = nil
		}
	}
}

// readLate reads all events of q in pages whose deadline has passed before they start.
func readLate(t *testing.T, s *Store, q oncelog.Query) (found []uint64, pages int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for more := true; more; pages++ {
		more = false
		for r, err := range s.Events(ctx, q) {
			if err == nil {
				found = append(found, r.ID)
				continue
			}
			var unfinished *oncelog.UnfinishedError
			require.ErrorAs(t, err, &unfinished)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			reached := unfinished.Reached
			require.True(t, 1 <= reached.ID && reached.ID <= s.LastID(), "a client can't send %v as a cursor", reached)
			switch more = true; q.Order {
			case oncelog.ByID:
				q.After = reached.ID
			case oncelog.ByIDDescending:
				q.Before = reached.ID
			default:
				q.From = reached
			}
		}
		require.Less(t, pages, 1000, "the pages make no progress")
	}
	return found, pages
}

func TestFilteredReads(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, arrival := range someNamed(t, arrivals) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			fillMixed(t, s, 15_000, arrival)
			all := collect(t, s, oncelog.Query{})
			for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending} {
				slices.SortFunc(all, func(a, b oncelog.Record) int {
					byID, byTime := int(a.ID)-int(b.ID), a.Timestamp.Compare(b.Timestamp)<<20
					return map[oncelog.Order]int{oncelog.ByID: byID, oncelog.ByIDDescending: -byID, oncelog.ByTime: byTime + byID, oncelog.ByTimeDescending: byID - byTime}[order]
				})
				for _, c := range []struct {
					q    oncelog.Query
					want func(r oncelog.Record) bool
				}{
					{oncelog.Query{Where: []string{"n=7", "n=998"}}, func(r oncelog.Record) bool { return r.ID%1000 == 7 || r.ID%1000 == 998 }},
					{oncelog.Query{Search: []string{"nothing"}}, func(oncelog.Record) bool { return false }},
					{oncelog.Query{Where: []string{"n<100"}, Topics: []string{"odd"}, After: 1050, Before: 14_010}, func(r oncelog.Record) bool {
						return r.ID%1000 < 100 && r.Topic == "odd" && r.ID > 1050 && r.ID < 14_010
					}},
					{oncelog.Query{Where: []string{"topic=rare"}, Until: time.Unix(1000, 0)}, func(r oncelog.Record) bool {
						return r.Topic == "rare" && r.Timestamp.Unix() < 1000
					}},
				} {
					c.q.Order = order
					want := ids(slices.DeleteFunc(slices.Clone(all), func(r oncelog.Record) bool { return !c.want(r) }))
					require.Equal(t, want, ids(collect(t, s, c.q)), "%+v", c.q)
					late, pages := readLate(t, s, c.q)
					require.Equal(t, want, append([]uint64{}, late...), "%+v", c.q)
					// A descending read meets equal timestamps last to first, so it can't stop among them.
					if len(want) == 0 && (name != "equal" || order != oncelog.ByTimeDescending) {
						require.Greater(t, pages, 1, "the deadline was ignored in the order %v", order)
					}
					c.q.Limit = 3
					require.Equal(t, want[:min(3, len(want))], ids(collect(t, s, c.q)), "%+v", c.q)
				}
			}
		})
	}
}

func TestFilteredReadsFail(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "1", `{"n":1}`))
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	lastError := func(ctx context.Context, q oncelog.Query) (err error) {
		for _, err = range s.Events(ctx, q) {
		}
		return err
	}
	for _, order := range []oncelog.Order{oncelog.ByID, oncelog.ByTime} {
		require.ErrorIs(t, lastError(t.Context(), oncelog.Query{Where: []string{"n=>1"}, Order: order}), oncelog.ErrInvalidQuery)
		require.Equal(t, context.Canceled, lastError(canceled, oncelog.Query{Where: []string{"n=1"}, Order: order}))
	}
}

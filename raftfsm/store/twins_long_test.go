//go:build long

package store

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func (w *twins) open(t *rapid.T) {
	fields := rapid.SampledFrom([][]string{
		{"customer"}, {"payload.customer"}, {"customer", "user.id", "customer.id", "source"}, {"user.id"}, nil,
	}).Draw(t, "fields")
	w.indexed = openWithFilesIn(t, w.fs, w.dir, w.fileIDs, Options{Index: fields})
}

func (w *twins) publish(t *rapid.T) {
	random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	size := rapid.SampledFrom([]int{1, 5, 60}).Draw(t, "batch")
	secondOf := drawClock(t, random)
	entries := make([]entry, rapid.SampledFrom([]int{70, 20, 1}).Draw(t, "batches"))
	for i := range entries {
		for range 1 + random.IntN(size) {
			n := len(w.events)
			customer := fmt.Sprintf(`"c%d"`, random.IntN(100))
			if random.IntN(4) == 0 {
				customer = twinValues[random.IntN(len(twinValues))]
			}
			layout := []string{`{"customer":%s,"user":{"id":%d},"n":%d}`, `{"client":%s,"user.id":%d,"n":%d}`}[random.IntN(9)/8]
			topic := []string{"a", "b", "rare"}[random.IntN(41)/20]
			e := event(topic, fmt.Sprint(n), fmt.Sprintf(layout, customer, random.IntN(5), random.IntN(10)))
			e.Source, e.Timestamp = []string{"x", "y"}[random.IntN(2)], time.Unix(int64(secondOf(n)), 0).UTC()
			entries[i].records = AppendRecord(entries[i].records, e)
			w.events = append(w.events, oncelog.Record{ID: uint64(n + 1), Event: *e})
		}
	}
	for _, s := range w.both() {
		apply(t, s, s.Applied().Index+1, entries...)
	}
}

// drawClock returns a function that gives the n-th event its second.
func drawClock(t *rapid.T, random *rand.Rand) func(n int) int {
	clocks := map[string]func(n int) int{
		"jitter":   func(n int) int { return n + random.IntN(50) },
		"ties":     func(n int) int { return n - n%500 },
		"stopped":  func(int) int { return 1000 },
		"backfill": func(n int) int { return random.IntN(n + 1) },
		"late": func(n int) int {
			if random.IntN(30) == 0 {
				return random.IntN(n + 1)
			}
			return n
		},
	}
	return clocks[rapid.SampledFrom([]string{"jitter", "late", "ties", "stopped", "backfill"}).Draw(t, "clock")]
}

// comparePages pages through one customer's events by timestamp.
func (w *twins) comparePages(t *rapid.T) {
	q := oncelog.Query{
		Where: []string{rapid.SampledFrom([]string{"customer=c1", "customer=c2", "customer=acme"}).Draw(t, "customer")},
		Order: rapid.SampledFrom([]oncelog.Order{oncelog.ByTimeDescending, oncelog.ByTime}).Draw(t, "order"),
	}
	want := ids(collect(t, w.plain, q))
	q.Limit = rapid.SampledFrom([]int{50, 20, 3}).Draw(t, "page")
	require.Equal(t, want, pagedIDs(t, w.indexed, q), "%+v", q)
}

func (w *twins) compare(t *rapid.T) {
	w.catchUp(t)
	w.comparePages(t)
	for range 3 {
		q := drawQuery(t, w.events)
		q.Where = rapid.SliceOfN(rapid.SampledFrom(twinConditions), 1, 2).Draw(t, "where")
		want := collect(t, w.plain, q)
		require.Equal(t, ids(want), ids(collect(t, w.indexed, q)), "%+v", q)
		if q.Order == oncelog.ByID {
			require.Equal(t, ids(want), ids(inParts(t, w.indexed, q)), "%+v in parts", q)
		}
		require.Equal(t, total(t, w.plain, q).answer, total(t, w.indexed, q).answer, "%+v", q)
	}
}

func TestTheIndexChangesNoAnswer(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	rapid.Check(t, func(t *rapid.T) {
		w := new(newTwins(t, 200, 3000))
		w.open(t)
		w.publish(t)
		t.Repeat(map[string]func(*rapid.T){
			"": w.compare, "publish": w.publish, "publish more": w.publish, "trim": w.trim, "erase": w.erase,
			"restore": w.restore, "damage": w.damage,
			"run": w.addRun,
			"restart": func(t *rapid.T) {
				require.NoError(t, w.indexed.Close())
				w.open(t)
			},
		})
	})
}

func TestColumnsChangeNoTotal(t *testing.T) {
	compared, fromColumns := checkColumnTwins(t, math.MaxInt)
	require.Greater(t, fromColumns, compared/5)
}

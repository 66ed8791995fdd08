//go:build long

package store

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/testenv"
)

func (w *twins) open(t *rapid.T) {
	fields := rapid.SampledFrom([][]string{
		{"customer"}, {"payload.customer"}, {"customer", "user.id", "customer.id", "source"}, {"user.id"}, nil,
	}).Draw(t, "fields")
	w.indexed = openIndexed(t, w.fs, w.fileIDs, fields...)
}

func (w *twins) publish(t *rapid.T) {
	random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	size := rapid.SampledFrom([]int{1, 5, 60}).Draw(t, "batch")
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
			e.Source, e.Timestamp = []string{"x", "y"}[random.IntN(2)], time.Unix(int64(n+random.IntN(50)), 0).UTC()
			entries[i].records = AppendRecord(entries[i].records, e)
			w.events = append(w.events, oncelog.Record{ID: uint64(n + 1), Event: *e})
		}
	}
	for _, s := range w.both() {
		apply(t, s, s.Applied().Index+1, entries...)
	}
}

func (w *twins) compare(t *rapid.T) {
	if w.indexed.indexer.Live() != nil && rapid.IntRange(0, 2).Draw(t, "lag") < 2 {
		updateIndex(t, w.indexed)
	}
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
		w := &twins{fs: &lockableFS{FS: vfs.NewMem()}, fileIDs: rapid.SampledFrom([]uint64{200, 3000}).Draw(t, "ids per file")}
		w.plain = openIndexed(t, vfs.NewMem(), 0)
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

package store

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
)

// keyWorld is a store with tiny sizes, and a map of what it must know. The store itself also compares each
// verdict with Pebble's.
type keyWorld struct {
	t      *testing.T
	random *rand.Rand
	disk   *vfs.MemFS
	store  *Store
	// positions has the position of each stored event by its number. No number is above last.
	positions map[int]uint64
	last      int
	// snapshot is an earlier state, whose files have numbers that the store may have used again.
	snapshot          []byte
	snapshotPositions map[int]uint64
}

func TestEachVerdictOnAKeyIsRight(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	w := &keyWorld{t: t, random: testenv.NewRand(t).Rand, disk: vfs.NewCrashableMem(), positions: map[int]uint64{}}
	w.open(0)
	defer func() { require.NoError(t, w.store.Close()) }()
	play(t, w.store, changing(MeterChange{Create: newMeter(t, 1)}))
	restarts, parts := map[uint64]bool{}, map[int]bool{}
	faults := []func(){w.swap, w.trim, w.purge, w.swap}
	for _, budget := range []int64{0, 1 << 10, 100, 0, 6 << 10, 0} {
		w.crash(budget)
		for _, fault := range w.random.Perm(len(faults)) {
			for range 20 {
				w.publish()
				w.maybeFlush()
				keys := w.store.keys.Inspect()
				restarts[keys.YoungFrom] = true
				for _, table := range keys.Tables {
					if !table.IsIdle {
						parts[table.Parts] = true
					}
				}
				require.LessOrEqual(t, w.store.Memory().KeysUsed, w.store.opts.KeyCacheBytes)
			}
			faults[fault]()
		}
	}
	require.Greater(t, len(restarts), 20, "the filter of young keys rarely started again")
	require.Len(t, parts, 3, "the memory was never full")
	requireVerified(t, w.store)
}

func (w *keyWorld) open(budget int64) {
	var err error
	w.store, err = Open(testDir, Options{
		FS: w.disk, MemTableBytes: 1 << 20, FilterBytes: 64 << 10, KeyCacheBytes: budget, sizes: tinyKeySizes(64 << 10),
	})
	require.NoError(w.t, err)
}

// publish publishes new events, recent ones and old ones.
func (w *keyWorld) publish() {
	var events []*oncelog.Event
	var want []Outcome
	for range 1 + w.random.IntN(120) {
		w.last++
		n := w.last - w.random.IntN(min(w.last, []int{1, 1, 200, w.last}[w.random.IntN(4)]))
		_, isKnown := w.positions[n]
		if !isKnown {
			w.positions[n] = uint64(len(w.positions) + 1)
		}
		topic := []string{"usage", "other"}[n%2]
		events = append(events, event(topic, fmt.Sprint(n), fmt.Sprintf(`{"c":"c%d","n":1}`, n%50)))
		want = append(want, Outcome{ID: w.positions[n], Duplicate: isKnown, Erased: w.store.Erased().Has(w.positions[n])})
	}
	require.Equal(w.t, want, publish(w.t, w.store, events...).Outcomes)
}

// maybeFlush often starts a flush, and sometimes lets it race with the next lookup.
func (w *keyWorld) maybeFlush() {
	switch w.random.IntN(4) {
	case 0:
		require.NoError(w.t, w.store.gen.db.Flush())
	case 1:
		_, err := w.store.gen.db.AsyncFlush()
		require.NoError(w.t, err)
	}
}

func (w *keyWorld) crash(budget int64) {
	_, err := w.store.Flush()
	require.NoError(w.t, err)
	for range 3 {
		w.publish()
		w.maybeFlush()
	}
	w.disk = w.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: w.random})
	require.NoError(w.t, w.store.Close())
	w.open(budget)
	maps.DeleteFunc(w.positions, func(_ int, position uint64) bool { return position > w.store.LastID() })
}

// swap exchanges the store's state with the snapshot, so two histories take turns.
func (w *keyWorld) swap() {
	stream, positions := w.snapshot, w.snapshotPositions
	w.snapshot = streamOf(w.t, w.store)
	w.snapshotPositions = maps.Clone(w.positions)
	if stream == nil {
		return
	}
	incoming, err := w.store.Receive(w.t.Context(), bytes.NewReader(stream))
	require.NoError(w.t, err)
	require.NoError(w.t, w.store.Swap(incoming))
	w.positions = positions
}

func (w *keyWorld) trim() {
	trims, err := w.store.PlanTrims(w.t.Context(), 10, func(string) Keep { return Keep{Events: 100} })
	require.NoError(w.t, err)
	apply(w.t, w.store, w.store.Applied().Index+1, entry{trims: trims})
}

func (w *keyWorld) purge() {
	play(w.t, w.store, changing(MeterChange{Forget: meter.PrefixOf(1).With("c2")}))
	index := erase(w.t, w.store, true, w.store.LastID())
	w.publish()
	awaitPurged(w.t, w.store, index)
}

// The other tests rely on this comparison.
func TestTheComparisonWithPebbleNoticesWrongVerdicts(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "stored", `{}`))
	stored := dedup.Entry{Key: dedup.NewKey(s.topicIDs["a"], []byte("stored"))}
	absent := dedup.Entry{Key: dedup.NewKey(s.topicIDs["a"], []byte("absent"))}
	compare := func(entries ...*dedup.Entry) func() {
		return func() { require.NoError(t, compareWithPebble(s.gen.db, entries)) }
	}
	require.Panics(t, compare(&absent, &stored), "a stored key is taken for new")

	var err error
	stored.Value, err = getStored(s.gen.db, stored.Key)
	require.NoError(t, err)
	require.NotPanics(t, compare(&absent, &stored, &absent))

	absent.Value = stored.Value
	require.Panics(t, compare(&stored, &absent), "a new key is taken for stored")
}

package archive

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// TestSimulatedWeeks runs real copiers for five weeks of simulated time. ONCELOG_SEEDS sets the number of runs.
func TestSimulatedWeeks(t *testing.T) {
	seeds, _ := strconv.Atoi(os.Getenv("ONCELOG_SEEDS"))
	for seed := range cmp.Or(seeds, 4) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := &world{t: t, random: rand.New(rand.NewPCG(uint64(seed), 0)), place: newMemoryPlace()}
				w.run()
			})
		})
	}
}

type world struct {
	t      *testing.T
	random *rand.Rand
	place  *memoryPlace
	node   *fakeNode
	// copied has the states that were reported as copied within the time to keep.
	copied []snapshot
	// isForked is set if the disk was rolled back since the last restore.
	isForked bool
}

// snapshot is a node's disk at one moment.
type snapshot struct {
	at       time.Time
	folder   string
	lineage  Lineage
	parted   []uint64
	entries  []*raft.Log
	tick     time.Duration
	progress []byte
}

func (w *world) run() {
	w.node = newFakeNode(w.t, w.place, time.Hour)
	w.node.start()
	steps := []func(){w.restart, w.outage, w.outage, w.restoreAny, w.drill, w.rollBack, w.changeClocks}
	for begun := time.Now(); time.Since(begun) < 28*day; {
		w.work()
		if step := w.random.IntN(3 * len(steps)); step < len(steps) {
			steps[step]()
		}
	}
	// After a calm week, only the last days are left.
	w.setClocks(0, 0)
	w.work()
	w.restoreAny()
	for begun := time.Now(); time.Since(begun) < 7*day; {
		w.work()
	}
	left := w.catalog().named("")
	require.Len(w.t, left, 1)
	require.Empty(w.t, left[0].replacements)
	for _, f := range slices.Concat(left[0].fulls, left[0].segments) {
		require.Less(w.t, time.Since(f.stored), w.node.Keep+2*day, f.name())
	}
}

// work appends entries, lets some hours pass, and checks all promises.
func (w *world) work() {
	n := w.node
	n.append(1 + w.random.IntN(5))
	pass(time.Duration(4+w.random.IntN(8)) * time.Hour)
	r := n.copier.Report()
	require.Equal(w.t, n.Applied(), r.Copied, "%+v", r)
	progress, err := os.ReadFile(filepath.Join(n.Dir, progressFile))
	require.NoError(w.t, err)
	w.copied = append(w.copied, snapshot{time.Now(), r.Folder, n.lineage, n.parted, slices.Clone(n.entries), n.Tick(), progress})
	w.copied = slices.DeleteFunc(w.copied, func(s snapshot) bool { return time.Since(s.at) >= n.Keep })

	all := w.catalog()
	for _, s := range w.copied {
		requireRestorable(w.t, w.place, all, Moment{Folder: s.folder, UntilEntry: uint64(len(s.entries))}, s.entries)
	}
	if !w.isForked {
		requireRestorable(w.t, w.place, all, Moment{}, n.entries)
		require.Empty(w.t, r.Warnings)
		return
	}
	_, err = all.toRestore(Moment{})
	require.ErrorContains(w.t, err, "several histories")
	require.Contains(w.t, fmt.Sprint(r.Warnings), "another history")
}

func (w *world) catalog() catalog { return listed(w.t, w.place) }

func listed(t testing.TB, p *memoryPlace) catalog {
	t.Helper()
	all, err := readCatalog(t.Context(), p, "")
	require.NoError(t, err)
	return all
}

// requireRestorable reads what a restore would read, and compares it with a history.
func requireRestorable(t *testing.T, p *memoryPlace, all catalog, m Moment, want []*raft.Log) {
	t.Helper()
	d, err := all.toRestore(m)
	require.NoError(t, err)
	full, err := d.baseFor(m, d.end())
	require.NoError(t, err)
	require.Equal(t, hashOf(want[full.end.index-1]), full.end.hash)
	entries := newEntryReader(&source{place: watch(p), folder: d}, full.end, d.end().index)
	defer entries.stop()
	for _, e := range want[full.end.index:] {
		got, _, err := entries.read(t.Context())
		require.NoError(t, err)
		require.Equal(t, hashOf(e), hashOf(got))
	}
	require.True(t, m.isReachedBy(entries.at, d.end()))
}

func (w *world) restart() {
	w.node.append(2)
	w.node.start()
}

// outage may outlast both the Raft log and the process. The place may store files, but report a failure.
func (w *world) outage() {
	failing := []string{"put", "stored", "stat", "list", "delete"}[w.random.IntN(5)]
	w.place.setFault(failAt(failing, errors.New("an outage")))
	for range 3 {
		w.node.append(3)
		if w.random.IntN(3) == 0 {
			w.node.truncate()
		}
		if w.random.IntN(3) == 0 {
			w.node.start()
		}
		pass(time.Duration(w.random.IntN(6)) * time.Hour)
	}
	w.place.setFault(nil)
}

func failAt(failing string, err error) func(string, string) error {
	return func(operation, _ string) error {
		if operation == failing {
			return err
		}
		return nil
	}
}

// nodeFrom returns a stopped node with the log of a snapshot.
func (w *world) nodeFrom(s snapshot) *fakeNode {
	n := newFakeNode(w.t, w.place, time.Hour)
	n.lineage, n.entries, n.term = slices.Clone(s.lineage), slices.Clone(s.entries), s.entries[len(s.entries)-1].Term
	n.parted, n.zero, n.skew = s.parted, time.Now().Add(-s.tick), w.node.skew
	return n
}

func (w *world) restored() *fakeNode {
	n := w.nodeFrom(w.copied[w.random.IntN(len(w.copied))])
	n.refound(w.t, w.place)
	return n
}

func (w *world) restoreAny() {
	w.node.stop()
	w.node, w.isForked = w.restored(), false
	w.node.start()
}

func (w *world) drill() {
	w.node.stop()
	before := w.place.names(unnamed)
	n := w.restored()
	n.ClusterName, n.Keep = "drill", time.Minute
	n.start()
	pass(5 * time.Hour)
	n.stop()
	require.Equal(w.t, n.Applied(), n.copier.Report().Copied)
	require.Equal(w.t, before, w.place.names(unnamed))
	w.node.start()
}

// rollBack returns to an earlier disk, which may overtake the folder before it looks at the place.
func (w *world) rollBack() {
	s := w.copied[max(0, len(w.copied)-2)]
	if len(w.copied) < 2 || s.folder != w.node.copier.Report().Folder {
		return
	}
	w.node.stop()
	w.node, w.isForked = w.nodeFrom(s), true
	require.NoError(w.t, os.WriteFile(filepath.Join(w.node.Dir, progressFile), s.progress, 0o600))
	w.node.append(w.random.IntN(20))
	if w.random.IntN(2) == 0 {
		w.node.truncate()
	}
	w.node.start()
}

func (w *world) changeClocks() {
	skews := []time.Duration{0, 0, -400 * day, -2 * day, 2 * day, 400 * day}
	w.setClocks(skews[w.random.IntN(len(skews))], skews[w.random.IntN(len(skews))])
}

func (w *world) setClocks(node, place time.Duration) {
	w.node.locked(func() { w.node.skew = node })
	w.place.locked(func() { w.place.skew = place })
}

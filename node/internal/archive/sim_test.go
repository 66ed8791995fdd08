package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.CollectLessOften()
	m.Run()
}

// TestSimulatedWeeks runs real copiers for six weeks of simulated time. ONCELOG_SEEDS sets the number of runs.
func TestSimulatedWeeks(t *testing.T) {
	testenv.SkipShort(t)
	seeds, _ := strconv.Atoi(os.Getenv("ONCELOG_SEEDS"))
	for seed := range cmp.Or(seeds, testenv.Cases(6)) {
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
	// rivals has the last states of the other histories. They must stay restorable until a person deletes them.
	rivals []snapshot
	// retired has the machines whose log a later one has replaced.
	retired []*fakeNode
	// damaged has the paths of the corrupted files.
	damaged []string
	// erased has the files that existed at each erasure.
	erased    map[time.Time][]string
	fullEvery time.Duration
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
	w.fullEvery = []time.Duration{day, 7 * day}[w.random.IntN(2)]
	w.erased = make(map[time.Time][]string)
	w.node = newFakeNode(w.t, w.place, time.Hour)
	w.node.FullEvery, w.node.isExact = w.fullEvery, true
	w.node.start()
	steps := map[string]func(){
		"restart": w.restart, "outage": w.outage, "restore": w.restoreAny, "drill": w.drill, "rollback": w.rollBack,
		"clocks": w.changeClocks, "clone": w.bootClone, "return": w.bootRetired, "kill": w.kill, "short lives": w.liveBriefly,
		"move": w.movePlace, "locks": w.lockFiles, "damage": w.damage, "0.6.0": w.leadEarlier, "tidy": w.deleteRivals,
		"call off": w.callOff,
	}
	names := slices.Sorted(maps.Keys(steps))
	for begun := time.Now(); time.Since(begun) < 28*day; {
		w.work()
		if step := w.random.IntN(2 * len(names)); step < len(names) {
			w.t.Log(time.Now().UTC().Format(clockLayout), names[step])
			steps[names[step]]()
		}
	}
	// In calm times, erased events leave on time, whatever has happened before.
	w.setClocks(0, 0)
	w.work()
	w.deleteRivals()
	w.work()
	w.restoreAny()
	for begun := time.Now(); time.Since(begun) < 9*day; {
		w.work()
		w.eraseOnTime()
	}
	left := w.catalog().named("")
	require.Len(w.t, left, 1, w.place.names(unnamed))
	require.Empty(w.t, left[0].notes)
	for _, f := range left[0].files() {
		require.Less(w.t, time.Since(f.stored), w.node.Keep+min(w.fullEvery, w.node.Keep)+day, f.name())
	}
}

func (w *world) eraseOnTime() {
	for at, names := range w.erased {
		if time.Since(at) > w.node.Keep+2*day {
			for _, name := range names {
				require.Empty(w.t, w.place.names(name), "erased at %s", at)
			}
		}
	}
	if len(w.erased) > 0 && w.random.IntN(6) > 0 {
		return
	}
	w.node.erase()
	for _, d := range w.catalog().named("") {
		for _, f := range d.files() {
			w.erased[time.Now()] = append(w.erased[time.Now()], d.pathOf(f))
		}
	}
}

func (w *world) snapshotOf(n *fakeNode) snapshot {
	progress, err := os.ReadFile(filepath.Join(n.Dir, progressFile))
	require.NoError(w.t, err)
	r := n.copier.Report()
	return snapshot{time.Now(), r.Folder, n.lineage, n.parted, n.allEntries()[:r.Copied], n.Tick(), progress}
}

// work appends entries, lets some hours pass, and checks all promises.
func (w *world) work() {
	n := w.node
	n.append(1 + w.random.IntN(5))
	pass(time.Duration(4+w.random.IntN(8)) * time.Hour)
	r := n.copier.Report()
	require.Equal(w.t, n.Applied(), r.Copied, "%+v", r)
	w.copied = append(w.copied, w.snapshotOf(n))
	w.copied = slices.DeleteFunc(w.copied, func(s snapshot) bool { return time.Since(s.at) >= n.Keep })

	all := w.catalog()
	for _, s := range slices.Concat(w.copied, w.rivals) {
		requireInFolder(w.t, w.place, all, s.folder, s.entries)
	}
	require.Nil(w.t, n.successor(w.t), "the log in use is never fenced")
	if len(w.rivals) > 0 {
		requireSeveral(w.t, w.place, Moment{})
		require.Contains(w.t, fmt.Sprint(r.Warnings), "another history")
		return
	}
	requireRestorable(w.t, w.place, all, Moment{}, n.allEntries())
	require.Len(w.t, currentForEarlier(all.named("")), 1)
	require.Empty(w.t, r.Failure)
	if slices.Contains(w.damaged, strings.TrimPrefix(r.Loss.What, "the content of ")) {
		r.Warnings = slices.DeleteFunc(r.Warnings, func(text string) bool { return text == r.Loss.warning() })
	}
	require.Empty(w.t, r.Warnings)
	if len(w.retired) > 0 {
		require.NotNil(w.t, w.anyRetired().successor(w.t), "a machine that returns is fenced")
	}
}

func (w *world) catalog() catalog { return listed(w.t, w.place) }

// requireInFolder restores a history from a folder, or from the right one of its branches.
func requireInFolder(t *testing.T, p *memoryPlace, all catalog, name string, want []*raft.Log) {
	t.Helper()
	m := Moment{Folder: name, UntilEntry: uint64(len(want))}
	isLast := func(f *file) bool { return f.end.hash == hashOf(want[len(want)-1]) }
	for _, d := range all.histories() {
		if d.name() == name && slices.ContainsFunc(d.files(), isLast) {
			m.Folder = d.label()
		}
	}
	requireRestorable(t, p, all, m, want)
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
	n.FullEvery, n.isExact = w.fullEvery, true
	return n
}

func (w *world) restored(s snapshot) *fakeNode {
	n := w.nodeFrom(s)
	n.refound(w.t, w.place, s.folder)
	return n
}

func (w *world) anyCopied() snapshot { return w.copied[w.random.IntN(len(w.copied))] }

func (w *world) anyRetired() *fakeNode {
	n := w.retired[w.random.IntN(len(w.retired))]
	n.Place = w.place
	return n
}

// restoreAny goes back to any moment. Among several histories, it chooses the one in use.
func (w *world) restoreAny() {
	s := w.anyCopied()
	if len(w.rivals) > 0 {
		s = w.copied[len(w.copied)-1]
	}
	w.node.stop()
	w.retired = append(w.retired, w.node)
	w.node = w.restored(s)
	w.node.start()
}

// callOff starts a restored log, and returns to the old one. Later steps must cope with the notes that this leaves.
func (w *world) callOff() {
	old, s := w.node, w.copied[max(0, len(w.copied)-1-w.random.IntN(2))]
	if len(w.rivals) > 0 || s.folder != old.copier.Report().Folder {
		return
	}
	old.stop()
	restored, seen := w.restored(s), len(old.allEntries())
	for _, n := range []*fakeNode{restored, old} {
		require.Nil(w.t, n.successor(w.t))
		n.open()
		if n == old && len(s.entries) < seen { // after an undo, a mere start decides nothing
			pass(3 * time.Hour)
			requireSeveral(w.t, w.place, Moment{})
			n.append(1)
		}
		pass(3 * time.Hour)
		n.stop()
		requireRestorable(w.t, w.place, w.catalog(), Moment{}, n.allEntries())
	}
	old.start()
	w.work()
	require.NotNil(w.t, restored.successor(w.t))
}

// liveBriefly runs a container without a volume, which may be killed after any write.
func (w *world) liveBriefly() {
	w.deleteRivals()
	w.node.stop()
	w.retired = append(w.retired, w.node)
	latest := w.snapshotOf(w.node)
	for range 6 {
		n := w.restored(latest)
		n.append(1)
		killAfter(w.place, w.random.IntN(8))
		n.start()
		pass(time.Hour)
		n.stop()
		w.place.setFault(nil)
		d, err := w.catalog().toRestore(Moment{})
		require.NoError(w.t, err)
		if d.log == n.lineage.log() {
			latest = w.snapshotOf(n)
			latest.entries = n.allEntries()
		} else {
			require.Zero(w.t, n.copier.Report().Copied)
		}
		requireRestorable(w.t, w.place, w.catalog(), Moment{}, latest.entries)
	}
	w.node = w.restored(latest)
	w.node.start()
}

func (w *world) kill() {
	killAfter(w.place, w.random.IntN(8))
	w.node.live(12 * time.Hour)
	w.node.stop()
	w.place.setFault(nil)
	w.node.start()
}

// bootClone lets a copy of the disk continue the folder, with or without events, between two of the node's surveys.
func (w *world) bootClone() {
	c := w.node.clone(w.t)
	c.Every, c.Poll, c.FullEvery = round, round/4, w.fullEvery
	c.start()
	c.writeSegments(w.random.IntN(3), w.random.IntN(3), w.random.IntN(3))
	c.stop()
	w.rivals = append(w.rivals, w.snapshotOf(c))
	if w.random.IntN(2) == 0 {
		pass(2 * time.Hour) // the node notices that before it writes
	}
}

// bootRetired lets an old machine open, as if it couldn't read the place at its start.
func (w *world) bootRetired() {
	if len(w.retired) == 0 {
		return
	}
	n := w.anyRetired()
	folder := n.copier.Report().Folder
	isWhole := func(s snapshot) bool { return s.folder == folder && time.Since(s.at) < n.Keep-day }
	if !slices.ContainsFunc(w.copied, isWhole) {
		return
	}
	events := w.random.IntN(2)
	n.Keep = -1 // its time has stood still, unlike that of this model
	n.start()
	n.append(events)
	pass(time.Hour)
	require.Contains(w.t, n.status().Problem, "a restored copy")
	n.stop()
	n.Keep = w.node.Keep
	if events > 0 {
		w.rivals = append(w.rivals, w.snapshotOf(n))
	}
}

// deleteRivals does what the warning asks for.
func (w *world) deleteRivals() {
	for _, rival := range w.rivals {
		w.place.deleteFolder(rival.folder)
		w.copied = slices.DeleteFunc(w.copied, func(s snapshot) bool { return s.folder == rival.folder })
	}
	w.rivals = nil
}

func (w *world) movePlace() {
	moved := w.place.copy()
	w.node.writeSegments(w.random.IntN(3))
	w.node.stop()
	w.node.truncate()
	w.place, w.node.Place = moved, moved
	w.node.start()
}

func (w *world) lockFiles() {
	names := w.place.names(unnamed)
	locked := slices.DeleteFunc(names, func(string) bool { return w.random.IntN(4) > 0 })
	w.place.setFault(func(operation, name string) error {
		if operation == "delete" && slices.Contains(locked, name) {
			return fs.ErrPermission
		}
		return nil
	})
	w.node.live(day)
	if len(w.rivals) == 0 {
		requireRestorable(w.t, w.place, w.catalog(), Moment{}, w.node.allEntries())
	}
	w.place.setFault(nil)
}

// damage is a power cut that hits the last segment.
func (w *world) damage() {
	n := w.node
	n.writeSegments(2)
	n.stop()
	last := slices.Max(w.place.names(n.copier.Report().Folder + "/"))
	if filepath.Ext(last) == string(kindSegment) {
		w.place.corrupt(last)
		w.damaged = append(w.damaged, last)
	}
	n.start()
}

func (w *world) drill() {
	w.node.stop()
	before := w.place.names(unnamed)
	n := w.restored(w.anyCopied())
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
	w.rivals = append(w.rivals, w.snapshotOf(w.node))
	w.node = w.nodeFrom(s)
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

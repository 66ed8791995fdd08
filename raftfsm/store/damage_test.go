package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// stopped is the disk of a closed store, with the store's last state and events.
type stopped struct {
	disk   *vfs.MemFS
	state  State
	events []oncelog.Record
	again  []byte
}

func newStopped(t *testing.T) stopped {
	t.Helper()
	disk := vfs.NewCrashableMem()
	s := openStore(t, disk)
	var all []byte
	for round := range 3 {
		for i := range 20 {
			e := event("a", fmt.Sprint(round, i), `{"x":"`+strings.Repeat("y", 300)+`"}`)
			all = AppendRecord(all, e)
			publish(t, s, e, event("b", fmt.Sprint(i), `{}`))
		}
		_, err := s.Flush()
		require.NoError(t, err)
	}
	stop := stopped{disk: disk, state: s.State(), events: collect(t, s, oncelog.Query{}), again: all}
	require.NoError(t, s.Close())
	return stop
}

// files returns the paths of all files.
func (s stopped) files(t *testing.T) []string {
	t.Helper()
	gen := s.disk.PathJoin(testDir, generationName(1))
	names, err := s.disk.List(gen)
	require.NoError(t, err)
	paths := []string{s.disk.PathJoin(testDir, currentName)}
	for _, name := range names {
		paths = append(paths, s.disk.PathJoin(gen, name))
	}
	slices.Sort(paths)
	return paths
}

// copy returns a copy of the disk that a test can corrupt.
func (s stopped) copy() *vfs.MemFS { return s.disk.CrashClone(vfs.CrashCloneCfg{}) }

// reportsDamage opens a corrupted store and uses it. Open and every call may return an error, but
// no result may be wrong. It reports whether there was an error.
func (s stopped) reportsDamage(t *testing.T, disk vfs.FS, what string) bool {
	t.Helper()
	refused := false
	db, err := Open(testDir, Options{FS: disk, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
	if err != nil {
		require.ErrorContains(t, err, testDir, what)
		return true
	}
	require.Equal(t, s.state, db.State(), what)
	i := 0
	for r, err := range db.Events(context.Background(), oncelog.Query{}) {
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt, what)
			refused = true
			break
		}
		require.Equal(t, s.events[i], r, what)
		i++
	}
	require.True(t, refused || i == len(s.events), what)
	var outcomes []Outcome
	step := Step{Records: s.again, ProcessedAt: 1, IDs: new(Range), Outcomes: &outcomes}
	err = db.Write(RaftPosition{Index: s.state.Applied.Index + 1, Term: 1}, []Step{step}, noMeta)
	refused = refused || err != nil
	for _, o := range outcomes {
		require.True(t, o.Duplicate, what)
	}
	// If the store has failed, Close returns the failure.
	if err := db.Close(); err != nil {
		require.ErrorIs(t, err, oncelog.ErrCorrupt, what)
		refused = true
	}
	return refused
}

// TestFlippedBits flips bits throughout every file of a closed store, one at a time.
func TestFlippedBits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	stop := newStopped(t)
	require.False(t, stop.reportsDamage(t, stop.copy(), "undamaged"))
	rejections := 0
	for _, path := range stop.files(t) {
		info, err := stop.disk.Stat(path)
		require.NoError(t, err)
		for _, at := range someBelow(t, info.Size(), max(1, info.Size()/40)) {
			disk := stop.copy()
			flip(t, disk, path, at)
			if stop.reportsDamage(t, disk, fmt.Sprintf("byte %d of %s", at, path)) {
				rejections++
			}
		}
	}
	require.Greater(t, rejections, scaled(100), "the damage had an effect")
}

// TestTruncatedAndMissingFiles truncates and removes every file.
func TestTruncatedAndMissingFiles(t *testing.T) {
	t.Parallel()
	stop := newStopped(t)
	rejections := 0
	for _, path := range stop.files(t) {
		content, err := stop.disk.UnsafeGetFileDataBuffer(path)
		require.NoError(t, err)
		for part := range 8 {
			disk := stop.copy()
			require.NoError(t, writeFile(disk, path, bytes.NewReader(content[:len(content)*part/8])))
			if stop.reportsDamage(t, disk, fmt.Sprintf("%d/8 of %s", part, path)) {
				rejections++
			}
		}
		disk := stop.copy()
		require.NoError(t, disk.Remove(path))
		if stop.reportsDamage(t, disk, "without "+path) {
			rejections++
		}
	}
	require.Greater(t, rejections, 20, "the damage had an effect")
}

func TestTableDamageIsNamed(t *testing.T) {
	t.Parallel()
	stop := newStopped(t)
	files := stop.files(t)
	table := files[slices.IndexFunc(files, func(p string) bool { return strings.HasSuffix(p, ".sst") })]
	flip(t, stop.disk, table, 50)
	var failures []error
	s, err := Open(testDir, Options{FS: stop.disk, OnError: func(err error) { failures = append(failures, err) }})
	if err == nil {
		for _, err = range s.Events(context.Background(), oncelog.Query{}) {
			if err != nil {
				break
			}
		}
		require.ErrorIs(t, s.Close(), oncelog.ErrCorrupt, "Close returns the failure")
		require.Len(t, failures, 1)
		require.ErrorContains(t, failures[0], table)
	}
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, table)
}

// TestOlderStateIsRefused truncates the manifest to its length before the last flush. Pebble
// assumes a crash and opens the older state, but the log that could replay the rest may no longer
// exist.
func TestOlderStateIsRefused(t *testing.T) {
	t.Parallel()
	disk := vfs.NewCrashableMem()
	s := openStore(t, disk)
	publish(t, s, event("a", "1", `{}`))
	_, err := s.Flush()
	require.NoError(t, err)
	older := disk.CrashClone(vfs.CrashCloneCfg{})
	publish(t, s, event("a", "2", `{}`))
	_, err = s.Flush()
	require.NoError(t, err)
	require.NoError(t, s.Close())

	path := disk.PathJoin(testDir, currentName)
	newer, err := disk.UnsafeGetFileDataBuffer(path)
	require.NoError(t, err)
	require.NoError(t, writeFile(older, path, bytes.NewReader(newer)))
	before := older.String()
	_, err = Open(testDir, Options{FS: older})
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "it has held index 2")
	require.Equal(t, strings.Count(before, ".sst"), strings.Count(older.String(), ".sst"), "nothing was removed")
}

// TestContentsThatDoNotBelongTogether checks that Open compares the applied state, the topics and
// the last block.
func TestContentsThatDoNotBelongTogether(t *testing.T) {
	t.Parallel()
	stop := newStopped(t)
	for name, tamper := range map[string]func(*pebble.DB) error{
		"last block": func(db *pebble.DB) error { return db.Delete(layout.BlockKey(stop.state.Unique), pebble.NoSync) },
		"applied":    func(db *pebble.DB) error { return db.Delete(appliedStateKey(), pebble.NoSync) },
		"topic":      func(db *pebble.DB) error { return db.Delete(topicMetaKey(0), pebble.NoSync) },
	} {
		disk := stop.copy()
		s := openStore(t, disk)
		require.NoError(t, tamper(s.gen.db.DB), name)
		require.NoError(t, s.gen.db.Flush(), name)
		if err := s.Close(); err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
		}
		_, err := Open(testDir, Options{FS: disk})
		require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
		require.ErrorContains(t, err, generationName(1), name)
	}
}

func TestMissingCurrentIsRefused(t *testing.T) {
	t.Parallel()
	stop := newStopped(t)
	require.NoError(t, stop.disk.Remove(stop.disk.PathJoin(testDir, currentName)))
	for range 2 {
		_, err := Open(testDir, Options{FS: stop.disk})
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, generationName(1))
	}
}

// FuzzReceive checks that a stream results in a valid snapshot or an error, and that no file is
// written outside the snapshot's directory.
func FuzzReceive(f *testing.F) {
	sender, err := Open(testDir, Options{FS: vfs.NewMem()})
	require.NoError(f, err)
	publish(f, sender, event("a", "1", `{}`))
	c, err := sender.Checkpoint()
	require.NoError(f, err)
	whole := new(bytes.Buffer)
	_, err = whole.ReadFrom(c.Reader())
	require.NoError(f, err)
	require.NoError(f, c.Close())
	require.NoError(f, sender.Close())
	f.Add(whole.Bytes())
	f.Add(whole.Bytes()[:100])
	f.Add(stream([2]string{"../x", "y"}))
	f.Add(stream([2]string{"marker.manifest.000001.MANIFEST-000001", "y"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		fs := vfs.NewMem()
		require.NoError(t, fs.MkdirAll("in", 0o755))
		if err := receiveFiles(fs, "in", 0, bytes.NewReader(b)); err != nil {
			require.True(t, isRejection(err), err)
		}
		names, err := fs.List("")
		require.NoError(t, err)
		require.Equal(t, []string{"in"}, names)
	})
}

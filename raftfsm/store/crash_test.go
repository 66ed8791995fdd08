package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// crasher is a file system that can lose power. While it's armed, it copies the disk before each
// write. A copy is what a power loss at that moment could leave behind.
type crasher struct {
	disk *vfs.MemFS

	// mu guards the fields below, because Pebble also writes in the background.
	mu      sync.Mutex
	armed   bool
	random  *rand.Rand
	crashes []crash
	writes  int
	// seen has a hash of each crash's disk.
	seen map[uint64]bool
}

type crash struct {
	op   string
	disk *vfs.MemFS
}

func newCrasher() (*crasher, vfs.FS) {
	c := &crasher{disk: vfs.NewCrashableMem(), random: rand.New(rand.NewPCG(5, 6)), seen: map[uint64]bool{}}
	return c, errorfs.Wrap(c.disk, c)
}

// String and MaybeError implement errorfs.Injector.
func (c *crasher) String() string { return "crasher" }

func (c *crasher) MaybeError(op errorfs.Op) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.armed || op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
		return nil
	}
	c.writes++
	for _, percent := range []int{0, 50, 100} {
		disk := c.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: c.random})
		hash := xxhash.New()
		if err := dumpFiles(hash, disk, "/"); err != nil {
			return err
		}
		// Most power losses leave the same files as an earlier one, and would only repeat its checks.
		if c.seen[hash.Sum64()] {
			continue
		}
		c.seen[hash.Sum64()] = true
		name := fmt.Sprintf("operation %d, kind %d of %s, %d%% of what was not synced kept", c.writes, op.Kind, op.Path, percent)
		c.crashes = append(c.crashes, crash{name, disk})
	}
	return nil
}

// dumpFiles writes the names and contents of everything at or below a path.
func dumpFiles(w io.Writer, disk vfs.FS, path string) error {
	info, err := disk.Stat(path)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintln(w, path, info.IsDir(), info.Size())
	if !info.IsDir() {
		file, err := disk.Open(path)
		if err != nil {
			return err
		}
		_, err = io.CopyN(w, file, info.Size())
		return errors.Join(err, file.Close())
	}
	names, err := disk.List(path)
	slices.Sort(names)
	for _, name := range names {
		err = errors.Join(err, dumpFiles(w, disk, disk.PathJoin(path, name)))
	}
	return err
}

// during runs step and returns a crash for each different disk that a power loss at one of its writes leaves.
func (c *crasher) during(step func()) []crash {
	c.mu.Lock()
	c.armed = true
	c.mu.Unlock()
	step()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.armed = false
	return c.crashes
}

// TestCrashAtEachStepOfSwap checks that a crash leaves either the old or the new state, and that
// the store works afterwards.
func TestCrashAtEachStepOfSwap(t *testing.T) {
	t.Parallel()
	state, stream := sender(t)
	c, fs := newCrasher()
	s := openStore(t, fs)
	publish(t, s, event("old", "1", `{}`), event("old", "2", `{}`))
	_, err := s.Flush()
	require.NoError(t, err)
	old := s.State()
	crashes := c.during(func() {
		incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
		require.NoError(t, err)
		require.NoError(t, s.Swap(incoming))
	})
	require.NoError(t, s.Close())

	seen := make(map[RaftPosition]bool, 2)
	for _, crash := range crashes {
		s, err := Open(testDir, Options{FS: crash.disk, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
		require.NoError(t, err, crash.op)
		got := s.State()
		switch got.Applied {
		case old.Applied:
			require.Equal(t, old, got, crash.op)
		default:
			require.Equal(t, state, got, crash.op)
		}
		onlyLive(t, s)
		_, err = verifyDatabase(s.gen.db, false)
		require.NoError(t, err, crash.op)
		require.Equal(t, Outcome{ID: got.Unique + 1}, publish(t, s, event("new", "1", `{}`)).Outcomes[0])
		seen[got.Applied] = true
		require.NoError(t, s.Close())
	}
	require.Len(t, seen, 2, "some crashes left the old state, others the new one")
}

// TestCrashAtEachStepOfOpenAndFlush checks that a crash never loses a position that Flush has
// returned. It starts with the first write to an empty directory.
func TestCrashAtEachStepOfOpenAndFlush(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c, fs := newCrasher()
	type promise struct {
		crashes int
		State
	}
	var promises []promise
	crashes := c.during(func() {
		for i := range 4 {
			s, err := Open(testDir, Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
			require.NoError(t, err)
			for j := range 3 {
				publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i, j), `{}`))
			}
			_, err = s.Flush()
			require.NoError(t, err)
			c.mu.Lock()
			promises = append(promises, promise{len(c.crashes), s.State()})
			clear(c.seen) // A disk that was good enough before this promise may break it.
			c.mu.Unlock()
			require.NoError(t, s.Close())
		}
	})
	for i, crash := range crashes {
		s, err := Open(testDir, Options{FS: crash.disk, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
		require.NoError(t, err, crash.op)
		var least State
		for _, p := range promises {
			if p.crashes <= i {
				least = p.State
			}
		}
		require.GreaterOrEqual(t, s.Applied().Index, least.Applied.Index, crash.op)
		if s.Applied() == least.Applied && least.Applied.Index > 0 {
			require.Equal(t, least, s.State(), crash.op)
		}
		_, err = verifyDatabase(s.gen.db, false)
		require.NoError(t, err, crash.op)
		require.NoError(t, s.Close())
	}
}

// TestCrashWithoutFlushIsAPrefix checks the state after a crash without a call of Flush: Pebble has
// flushed some of the memtables, and replaying the rest of the log leads to the same state.
func TestCrashWithoutFlushIsAPrefix(t *testing.T) {
	t.Parallel()
	disk := vfs.NewCrashableMem()
	s := openStore(t, disk)
	big := fmt.Sprintf(`{"x":"%01000d"}`, 0)
	var log []entry
	for i := range 100 {
		var events []*oncelog.Event
		for j := range 40 {
			events = append(events, event("a", fmt.Sprint(i, j/2), big))
		}
		log = append(log, entry{records: records(events...), processedAt: int64(i)})
		apply(t, s, uint64(i+1), log[i])
		if i%10 != 0 {
			continue
		}
		after := openStore(t, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 30, RNG: rand.New(rand.NewPCG(1, uint64(i)))}))
		if from := after.Applied().Index; from < uint64(len(log)) {
			apply(t, after, from+1, log[from:]...)
		}
		require.Equal(t, s.State(), after.State())
		require.NoError(t, after.Close())
	}
}

// TestAFullMemtableEndsBetweenTransactions checks that a flush never splits a transaction: after a
// crash right after the flush, the counters still match the events.
func TestAFullMemtableEndsBetweenTransactions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	flushes := max(2, scaled(12))
	disk := vfs.NewCrashableMem()
	s := openStore(t, disk)
	random := rand.New(rand.NewPCG(7, 8))
	seen, found := s.gen.db.Metrics().Flush.Count, 0
	for i := 0; found < flushes; i++ {
		publish(t, s, event("a", fmt.Sprint(i), fmt.Sprintf(`{"x":"%0*d"}`, random.IntN(300), 0)))
		count := s.gen.db.Metrics().Flush.Count
		if count == seen {
			continue
		}
		seen = count
		found++
		after := openStore(t, disk.CrashClone(vfs.CrashCloneCfg{}))
		require.Positive(t, after.Applied().Index)
		require.Less(t, after.Applied().Index, s.Applied().Index, "it was flushed between commits")
		_, err := verifyDatabase(after.gen.db, false)
		require.NoError(t, err)
		require.NoError(t, after.Close())
	}
}

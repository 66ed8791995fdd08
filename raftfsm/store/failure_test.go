package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
)

var errDisk = errors.New("input/output error")

// failing is a file system that fails the operations selected by broken while on is set.
type failing struct {
	on     atomic.Bool
	hits   atomic.Int64
	broken func(errorfs.Op) bool
}

func (f *failing) String() string { return "failing" }

func (f *failing) MaybeError(op errorfs.Op) error {
	if f.on.Load() && f.broken(op) {
		f.hits.Add(1)
		return errDisk
	}
	return nil
}

// brokenStore returns a store on a failing file system. The channel receives the errors of OnError.
func brokenStore(t *testing.T, broken func(errorfs.Op) bool) (*Store, *failing, <-chan error) {
	t.Helper()
	f := &failing{broken: broken}
	failures := make(chan error, 10)
	s, err := Open(testDir, Options{
		FS: errorfs.Wrap(vfs.NewMem(), f), CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10,
		OnError: func(err error) { failures <- err },
	})
	require.NoError(t, err)
	return s, f, failures
}

func tableSync(op errorfs.Op) bool {
	return strings.HasSuffix(op.Path, ".sst") && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileClose)
}

func TestFailedFlushStopsTheStore(t *testing.T) {
	t.Parallel()
	s, f, failures := brokenStore(t, tableSync)
	publish(t, s, event("a", "1", `{}`))
	p, err := s.Flush()
	require.NoError(t, err)
	publish(t, s, event("a", "2", `{}`))
	f.on.Store(true)

	_, err = s.Flush()
	require.ErrorIs(t, err, errDisk)
	require.ErrorIs(t, <-failures, errDisk)
	require.Empty(t, failures, "OnError is called once")
	f.on.Store(false)
	_, err = s.Flush()
	require.ErrorIs(t, err, errDisk, "the store stays failed")
	_, _, err = s.DurableMeta("")
	require.ErrorIs(t, err, errDisk)
	_, err = s.Checkpoint()
	require.ErrorIs(t, err, errDisk)
	require.ErrorIs(t, s.Write(RaftPosition{Index: 9}, nil, noMeta), errDisk)
	require.Equal(t, RaftPosition{Index: 1, Term: 1}, p)
	require.Len(t, collect(t, s, oncelog.Query{}), 2, "reads go on")
	require.ErrorIs(t, s.Close(), errDisk)
}

func TestNothingIsWrittenAfterAFailure(t *testing.T) {
	t.Parallel()
	s, _, failures := brokenStore(t, tableSync)
	require.ErrorIs(t, s.Write(RaftPosition{Index: 1}, nil, func() map[string][]byte {
		s.fail(errDisk)
		return map[string][]byte{"x": []byte("y")}
	}), errDisk)
	require.ErrorIs(t, <-failures, errDisk)
	value, err := s.Meta("x")
	require.NoError(t, err)
	require.Nil(t, value)
	require.ErrorIs(t, s.Close(), errDisk)
}

// TestCommitDoesNotWaitForADeadDisk fills the memtables while every flush fails. Pebble would block
// the writer forever.
func TestCommitDoesNotWaitForADeadDisk(t *testing.T) {
	t.Parallel()
	s, f, failures := brokenStore(t, tableSync)
	f.on.Store(true)
	payload := fmt.Sprintf(`{"x":"%0100000d"}`, 0)
	var err error
	for i := 0; err == nil; i++ {
		step := Step{Records: records(event("a", fmt.Sprint(i), payload)), IDs: new(Range), Outcomes: new([]Outcome)}
		err = s.Write(RaftPosition{Index: uint64(i + 1)}, []Step{step}, noMeta)
	}
	require.ErrorIs(t, err, errDisk)
	require.ErrorIs(t, <-failures, errDisk)
	require.ErrorIs(t, s.Close(), errDisk)

	// A commit may still be blocked in Pebble. When the disk works again, the commit returns and
	// frees the lock of the directory.
	f.on.Store(false)
	require.Eventually(t, func() bool {
		next, err := Open(testDir, Options{FS: s.fs})
		return err == nil && next.Close() == nil
	}, time.Minute, 10*time.Millisecond)
}

func TestFailedSwap(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	for name, broken := range map[string]func(errorfs.Op) bool{
		"rename of the snapshot": func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpRename && strings.Contains(op.Path, incomingPrefix)
		},
		"opening the snapshot": func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpOpen && strings.Contains(op.Path, generationName(2)+"/MANIFEST")
		},
	} {
		s, f, failures := brokenStore(t, broken)
		publish(t, s, event("a", "1", `{}`))
		before := s.State()
		incoming, err := s.Receive(t.Context(), strings.NewReader(string(stream)))
		require.NoError(t, err, name)
		f.on.Store(true)
		require.ErrorIs(t, s.Swap(incoming), errDisk, name)
		f.on.Store(false)
		require.Positive(t, f.hits.Load(), name)
		require.Empty(t, failures, name)
		require.Equal(t, before, s.State(), name)
		publish(t, s, event("a", "2", `{}`))
		require.NoError(t, s.Close(), name)
	}
}

func TestFailedWriteOfCurrentStopsTheStore(t *testing.T) {
	t.Parallel()
	_, stream := sender(t)
	s, f, failures := brokenStore(t, func(op errorfs.Op) bool {
		return op.Kind == errorfs.OpRename && strings.HasSuffix(op.Path, currentTemp) ||
			op.Kind == errorfs.OpRename && strings.HasSuffix(op.Path, currentName)
	})
	incoming, err := s.Receive(t.Context(), strings.NewReader(string(stream)))
	require.NoError(t, err)
	f.on.Store(true)
	require.ErrorIs(t, s.Swap(incoming), errDisk)
	require.ErrorIs(t, <-failures, errDisk, "it is unknown which state is on disk")
	require.ErrorIs(t, s.Close(), errDisk)
}

// TestLateResultIsDisposedOf checks that late gets the result of a call that returns after await
// has stopped waiting.
func TestLateResultIsDisposedOf(t *testing.T) {
	t.Parallel()
	s := newStore("", Options{Logger: slog.New(slog.DiscardHandler), OnError: func(error) {}})
	goOn, late := make(chan struct{}), make(chan int, 1)
	call := func() (int, error) {
		s.fail(errDisk)
		<-goOn
		return 7, nil
	}
	_, err := await(s, call, func(v int) { late <- v })
	require.ErrorIs(t, err, errDisk)
	close(goOn)
	require.Equal(t, 7, <-late)
}

func TestHaltedManifest(t *testing.T) {
	t.Parallel()
	inChild(t, func() {
		s, f, failures := brokenStore(t, manifestSync)
		publish(t, s, event("a", "1", `{}`))
		f.on.Store(true)
		_, err := s.Flush()
		require.ErrorContains(t, err, "MANIFEST sync failed")
		require.ErrorContains(t, <-failures, "MANIFEST sync failed")
		require.ErrorContains(t, s.Write(RaftPosition{Index: 2}, nil, noMeta), "MANIFEST sync failed")
		require.ErrorContains(t, s.Close(), "MANIFEST sync failed")
	})
}

// TestHaltedWhileItCloses halts Pebble during a flush that the closing database is waiting for.
func TestHaltedWhileItCloses(t *testing.T) {
	t.Parallel()
	inChild(t, func() {
		syncing, closing := make(chan struct{}), make(chan struct{})
		s, f, _ := brokenStore(t, func(op errorfs.Op) bool {
			if manifestSync(op) {
				close(syncing)
				<-closing
			}
			return manifestSync(op)
		})
		publish(t, s, event("a", "1", `{}`))
		f.on.Store(true)
		_, err := s.gen.db.AsyncFlush()
		require.NoError(t, err)
		<-syncing
		s.stopBackground()
		time.AfterFunc(10*time.Millisecond, func() { close(closing) })
		require.ErrorContains(t, s.closeDB(s.gen.db.DB), "MANIFEST sync failed")
	})
}

func manifestSync(op errorfs.Op) bool {
	return strings.Contains(op.Path, "MANIFEST") && op.Kind == errorfs.OpFileSync
}

// inChild runs test in its own process, because a halted Pebble never releases its goroutine and
// memory.
func inChild(t *testing.T, test func()) {
	t.Helper()
	const child, done = "ONCELOG_TEST_HALT", "the test has ended"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
		cmd.Env = append(os.Environ(), child+"=1")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), done)
		return
	}
	test()
	_, err := os.Stdout.WriteString(done)
	require.NoError(t, err)
	os.Exit(0)
}

// TestReadersSeeOneMoment reads during commits, flushes and checkpoints.
func TestReadersSeeOneMoment(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	const commits = 300
	var g errgroup.Group
	g.Go(func() error {
		for i := range commits {
			publish(t, s, event("a", fmt.Sprint(i), `{}`), event("b", fmt.Sprint(i/2), `{}`))
		}
		return nil
	})
	g.Go(func() error {
		for last := uint64(0); last < commits; {
			state := s.State()
			if state.Applied.Index < last || state.Received != 2*state.Applied.Index || state.Received != state.Unique+state.Duplicates {
				return fmt.Errorf("not the state after one commit: %+v", state)
			}
			last = state.Applied.Index
			n := uint64(0)
			for r, err := range s.Events(context.Background(), oncelog.Query{}) {
				if n++; err != nil || r.ID != n {
					return fmt.Errorf("event %d: %v, %w", n, r, err)
				}
			}
			if n < state.Unique {
				return fmt.Errorf("%d events read after %d were counted", n, state.Unique)
			}
		}
		return nil
	})
	g.Go(func() error {
		for s.Applied().Index < commits {
			before := s.Applied()
			p, err := s.Flush()
			if err != nil || p.Index < before.Index {
				return fmt.Errorf("flushed %v, not %v: %w", p, before, err)
			}
			c, err := s.Checkpoint()
			if err != nil {
				return err
			}
			if c.RaftPosition().Index < p.Index {
				return fmt.Errorf("checkpoint of %v after a flush of %v", c.RaftPosition(), p)
			}
			if err := c.Close(); err != nil {
				return err
			}
		}
		return nil
	})
	require.NoError(t, g.Wait())
}

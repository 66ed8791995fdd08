package store

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
	"github.com/oncelog/oncelog/raftfsm/store/internal/rowcache"
)

func filterKey(i int) dedup.Key { return dedup.NewKey(uint32(i%3), fmt.Append(nil, i)) }

func newRowFilter(t *testing.T, bytes int64) *rowFilter {
	f, err := offheap.NewFilter(bytes)
	require.NoError(t, err)
	t.Cleanup(f.Free)
	return &rowFilter{Filter: f}
}

func TestFilterKnowsWhatItHas(t *testing.T) {
	t.Parallel()
	const keys = 20_000 // 26 bits per key, like five million rows in the default filter
	f := newRowFilter(t, 64<<10)
	for i := range keys {
		f.Add(filterKey(i).Hash())
	}
	require.False(t, f.excludes(filterKey(keys).Hash()), "an incomplete filter excludes nothing")
	f.complete.Store(true)
	excluded := 0
	for i := range keys {
		require.False(t, f.excludes(filterKey(i).Hash()))
		if f.excludes(filterKey(keys + i).Hash()) {
			excluded++
		}
	}
	require.Greater(t, excluded, keys*99/100)
	k := filterKey(0)
	k.Topic++
	require.True(t, f.excludes(k.Hash()), "the same event id in another topic is another key")
}

// TestFilterIsAskedWhileItIsFilled checks that the last key to be added is never excluded. Its two
// goroutines spin, so it would take a hundred times as long next to other tests.
func TestFilterIsAskedWhileItIsFilled(t *testing.T) {
	testenv.SkipShort(t)
	filters := make([]*rowFilter, scaled(20_000))
	for i := range filters {
		filters[i] = newRowFilter(t, 64)
	}
	var asked atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i, f := range filters {
			for asked.Load() < int64(i) {
				runtime.Gosched()
			}
			f.Add(filterKey(i).Hash())
			f.complete.Store(true)
		}
	}()
	for i, f := range filters {
		asked.Store(int64(i))
		wrong := false
		for complete, k := false, filterKey(i); !complete; runtime.Gosched() {
			complete = f.complete.Load()
			wrong = wrong || f.excludes(k.Hash())
		}
		require.False(t, wrong)
	}
	<-done
}

func TestKeysAreFoundAfterARestartAndASnapshot(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	publish(t, s, event("a", "1", `{}`), event("b", "2", `{}`))
	_, err := s.Flush()
	require.NoError(t, err)
	checkpoint, err := s.Checkpoint()
	require.NoError(t, err)
	stream := checkpoint.Reader()
	var snapshot bytes.Buffer
	_, err = snapshot.ReadFrom(stream)
	require.NoError(t, err)
	require.NoError(t, stream.Close())
	require.NoError(t, checkpoint.Close())
	require.NoError(t, s.Close())

	reopened := openStore(t, fs)
	received := openStore(t, vfs.NewMem())
	publish(t, received, event("a", "0", `{}`))
	incoming, err := received.Receive(t.Context(), &snapshot)
	require.NoError(t, err)
	require.NoError(t, received.Swap(incoming))
	for _, s := range []*Store{reopened, received} {
		require.True(t, publish(t, s, event("a", "1", `{}`)).Outcomes[0].Duplicate)
		require.Equal(t, Outcome{ID: 3}, publish(t, s, event("a", "0", `{}`)).Outcomes[0])
	}
}

func TestFilterThatIsNotFilledStaysIncomplete(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	batch := s.gen.db.NewBatch()
	for i := range 2 * fillRows {
		require.NoError(t, batch.Set(fmt.Append([]byte{kindRow}, i), nil, nil))
	}
	require.NoError(t, batch.Commit(pebble.NoSync))
	require.NoError(t, s.gen.db.Flush())

	stopped, stop := context.WithCancel(t.Context())
	stop()
	f := newRowFilter(t, 64<<10)
	require.ErrorIs(t, f.fill(stopped, s.gen.db), context.Canceled)
	require.False(t, f.complete.Load())
	f.misses.Store(fillMisses)
	require.NoError(t, f.fill(t.Context(), s.gen.db))
	require.True(t, f.complete.Load())
	require.False(t, f.excludes(rowcache.IDOf([]byte("r7"))))
}

// TestAFailedStoreWaitsForItsWorkToEnd checks that Close waits for the tasks of a failed store, so
// that the lock is free for the next Open. If the disk doesn't respond, Close must not wait long.
func TestAFailedStoreWaitsForItsWorkToEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ended := func(after time.Duration) time.Duration {
			s := newStore("", Options{})
			close(s.failed)
			began := time.Now()
			_ = s.finish(func() error {
				time.Sleep(after)
				return nil
			})
			return time.Since(began)
		}
		require.Equal(t, stopTimeout/2, ended(stopTimeout/2))
		require.Equal(t, stopTimeout, ended(time.Hour))
		time.Sleep(time.Hour) // until all work has ended
	})
}

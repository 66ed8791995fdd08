package store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func someCheckpoint(t *testing.T) *Checkpoint {
	t.Helper()
	s := openStore(t, vfs.NewMem())
	for i := range 30 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`))
	}
	c, err := s.Checkpoint()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// continueCopy sends up to limit bytes of what s lacks.
func continueCopy(t *testing.T, c *Checkpoint, s *Store, limit int64) (*Partial, error) {
	t.Helper()
	p, err := s.Partial("id")
	require.NoError(t, err)
	tables, _, err := p.Tables()
	require.NoError(t, err)
	var rest bytes.Buffer
	require.NoError(t, c.WriteWithout(&rest, tables))
	return p, p.Receive(io.LimitReader(&rest, limit), func(int64) {})
}

func finishCopy(t *testing.T, c *Checkpoint, s *Store) {
	t.Helper()
	p, err := continueCopy(t, c, s, c.Size())
	require.NoError(t, err)
	var shares []float64
	incoming, err := p.Verify(t.Context(), func(share float64) { shares = append(shares, share) })
	require.NoError(t, err)
	require.True(t, slices.IsSorted(append(shares, 1)), shares)
	require.NoError(t, s.Swap(incoming))
	onlyLive(t, s)
}

func TestCrashAtEachStepOfAnInterruptedCopy(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c := someCheckpoint(t)
	power, fs := newCrasher()
	s := openStore(t, fs)
	publish(t, s, event("old", "1", `{}`))
	_, err := s.Flush()
	require.NoError(t, err)
	old := s.State()
	crashes := power.during(func() {
		_, err := continueCopy(t, c, s, c.Size()/2)
		require.Error(t, err)
		finishCopy(t, c, s)
	})
	continued, swapped := 0, 0
	for _, crash := range crashes {
		s, err := Open(testDir, Options{FS: crash.disk, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
		require.NoError(t, err, crash.op)
		if s.LeftPartial() != "" {
			continued++
			require.Zero(t, s.AllPurged(), crash.op)
		}
		if s.Applied() == old.Applied {
			require.Equal(t, old, s.State(), crash.op)
			finishCopy(t, c, s)
		} else {
			swapped++
		}
		require.Equal(t, c.State(), s.State(), crash.op)
		require.Equal(t, s.Purged(), s.AllPurged(), crash.op)
		require.NoError(t, s.Close())
	}
	require.Positive(t, min(continued, swapped))
	t.Logf("%d power losses: %d left a partial copy, %d the new state", len(crashes), continued, swapped)
}

// The stream's checksums can't notice damage from before a file is read, or from after it's written.
func TestNoDamagedTableOfACopyIsAccepted(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c := someCheckpoint(t)
	s := openStore(t, vfs.NewMem())
	requireRejected := func(name string, at int64) {
		p, err := continueCopy(t, c, s, c.Size())
		require.NoError(t, err)
		_, err = p.Verify(t.Context(), func(float64) {})
		require.ErrorIs(t, err, oncelog.ErrCorrupt, "byte %d of %s", at, name)
		require.NoError(t, p.Discard(t.Context()))
	}
	for _, f := range c.files {
		if !strings.HasSuffix(f.name, ".sst") {
			continue
		}
		for _, at := range someBelow(t, f.size, 47) {
			flip(t, c.fs, c.fs.PathJoin(c.dir, f.name), at)
			requireRejected(f.name, at)
			flip(t, c.fs, c.fs.PathJoin(c.dir, f.name), at)

			p, err := continueCopy(t, c, s, c.Size()-1)
			require.Error(t, err)
			flip(t, s.fs, s.fs.PathJoin(p.dir, f.name), at)
			requireRejected(f.name, at)
		}
	}
	onlyLive(t, s)
}

func TestACanceledVerificationKeepsTheCopy(t *testing.T) {
	t.Parallel()
	c := someCheckpoint(t)
	s := openStore(t, vfs.NewMem())
	p, err := continueCopy(t, c, s, c.Size())
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = p.Verify(ctx, func(float64) { cancel() })
	require.ErrorIs(t, err, context.Canceled)
	tables, _, err := p.Tables()
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	finishCopy(t, c, s)
}

func TestSwapWaitsForNoCompaction(t *testing.T) {
	t.Parallel()
	state, stream := sender(t)
	var isArmed atomic.Bool
	reached, released := make(chan struct{}), make(chan struct{})
	s := openStore(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && isArmed.CompareAndSwap(true, false) {
			close(reached)
			<-released
		}
		return nil
	})))
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	for i := range 2 {
		publish(t, s, event("old", fmt.Sprint(i), `{}`))
		_, err := s.Flush()
		require.NoError(t, err)
	}
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	isArmed.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, s.gen.compact(ctx, []byte{0}, []byte{0xff}), context.Canceled)
	<-reached

	require.NoError(t, s.Swap(incoming))
	require.Equal(t, state, s.State())
	require.Zero(t, s.AllPurged(), "the old generation is still there")
	release()
	onlyLive(t, s)
	require.Equal(t, s.Purged(), s.AllPurged())
}

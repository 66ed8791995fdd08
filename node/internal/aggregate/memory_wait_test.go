package aggregate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// inContainer returns the usual budget in a container that only has room for some MiB of it.
func inContainer(mebibytes int) *memory {
	m := newMemory(memoryBytes, memoryPatience)
	m.canGrow = func(bytes int) bool { return int(m.held.Load()-m.promised.Load())+bytes <= mebibytes<<20 }
	return m
}

func TestATotalThatOutgrowsTheContainerIsRejected(t *testing.T) {
	t.Parallel()
	r := newTestRunner(t)
	r.memory = inContainer(30)
	r.memory.patience = time.Hour
	err := r.Run(t.Context(), rowPerEvent, ignore)
	require.ErrorIs(t, err, oncelog.ErrTooManyGroups)
	require.ErrorContains(t, err, "container has left; group by fewer fields")
	require.Zero(t, r.memory.held.Load())
	require.Zero(t, r.memory.promised.Load())
	require.NoError(t, r.Run(t.Context(), oncelog.Aggregation{By: []string{"digit"}}, ignore))
}

func TestOneTotalAndTheBuilderWaitForRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{memory: inContainer(100), cores: newCores(1, func() uint64 { return 0 })}
		first, second := share{memory: r.memory}, share{memory: r.memory}
		require.NoError(t, first.grow(t.Context(), 45<<20))
		require.NoError(t, second.grow(t.Context(), 45<<20))
		done := make(chan error, 2)
		go func() { done <- first.grow(t.Context(), 50<<20) }()
		go func() { done <- r.buildingPace(t.Context(), func() error { return nil }) }()
		time.Sleep(memoryPatience / 2)
		require.Empty(t, done)
		require.ErrorIs(t, second.grow(t.Context(), 50<<20), oncelog.ErrQueueFull)
		second.shrink(0)
		require.NoError(t, <-done)
		require.NoError(t, <-done)
	})
}

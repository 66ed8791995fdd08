package ingest

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// commitTime is how long each commit of these tests takes.
const commitTime = 3 * time.Millisecond

// publishInLoops has each publisher submit commands one after the other, with a pause before each. The nth
// command has sizeOf(n) events. It returns the commands in each entry, and the longest wait for a result.
func publishInLoops(t *testing.T, publishers int, pause time.Duration, sizeOf func(n int) int) (sizes []int, slowest time.Duration) {
	t.Helper()
	log := &scriptedLog{takes: commitTime}
	sequencing(t, log, func(t *testing.T, s *Sequencer) {
		waits := make([]time.Duration, publishers)
		var publishing sync.WaitGroup
		for p := range publishers {
			publishing.Go(func() {
				time.Sleep(time.Duration(p%2) * commitTime / 2) // half of them miss the first commits
				for n := range 20 {
					time.Sleep(pause)
					begun := time.Now()
					if _, err := s.Submit(commandOf(1, events(sizeOf(n), "{}"))); err != nil {
						t.Error(err)
					}
					waits[p] = max(waits[p], time.Since(begun))
				}
			})
		}
		publishing.Wait()
		slowest = slices.Max(waits)
	})
	return log.sizes(), slowest
}

func one(int) int { return 1 }

// Without gathering, two groups of 20 would take turns, and need 40 commits.
func TestACrowdSharesItsCommits(t *testing.T) {
	t.Parallel()
	sizes, slowest := publishInLoops(t, 40, time.Millisecond, one)
	require.Less(t, len(sizes), 40, "%v", sizes)
	require.LessOrEqual(t, slowest, 2*commitTime+maxGather)
}

func TestALightLoadWaitsForNothing(t *testing.T) {
	t.Parallel()
	_, slowest := publishInLoops(t, 1, 0, func(n int) int { return 100 - 90*(n%2) })
	require.Equal(t, commitTime, slowest, "a lone publisher of batches")
	_, slowest = publishInLoops(t, crowdEvents-1, time.Millisecond, one)
	require.LessOrEqual(t, slowest, 2*commitTime, "a few publishers only wait for the commit in progress")
}

func TestAClientsHoldsAndSettlementsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	require.Zero(t, gatherAfter(lastCommit{events: 32, commands: 2, bytes: 20_000, took: commitTime, hasHolds: true}, time.Now()))
}

func TestGatheringEndsWhenTheCrowdHasLeft(t *testing.T) {
	t.Parallel()
	log := &scriptedLog{takes: commitTime}
	sequencing(t, log, func(t *testing.T, s *Sequencer) {
		var crowd sync.WaitGroup
		for range 40 {
			crowd.Go(func() { _, _ = s.Submit(commandOf(1, events(1, "{}"))) })
		}
		crowd.Wait()
		for _, want := range []time.Duration{maxGather + commitTime, commitTime} {
			begun := time.Now()
			_, err := s.Submit(commandOf(1, events(1, "{}")))
			require.NoError(t, err)
			require.Equal(t, want, time.Since(begun))
		}
	})
}

func TestGatheringNeverCostsMoreThanItSaves(t *testing.T) {
	t.Parallel()
	now, quick := time.Now(), 300*time.Microsecond
	require.Equal(t, gathering{700, now.Add(quick)}, gatherAfter(lastCommit{events: 20, commands: 4, bytes: 1000, took: quick}, now))
	require.Zero(t, gatherAfter(lastCommit{events: 2000, commands: 4, bytes: 2 * crowdBytes, took: quick}, now))
}

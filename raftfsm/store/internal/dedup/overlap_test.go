package dedup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReadsOverlapOnASlowDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		calls, began := make([]int, 2+2*OverlappingReads), time.Now()
		var reads overlapper
		reads.run(len(calls), func(i int) {
			time.Sleep(time.Millisecond)
			calls[i]++
		})
		require.Equal(t, 4*time.Millisecond, time.Since(began))
		for _, n := range calls {
			require.Equal(t, 1, n)
		}
	})
}

package dedup

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// The same event_ids occur in two topics. Commits have all sizes, up to several segments.
func TestRecentKeysKeepWhatIsNotDurable(t *testing.T) {
	t.Parallel()
	for _, most := range []int{1, 50, DefaultSizes(0).SegmentKeys} {
		var r recentKeys
		key := func(n int) Key { return NewKey(uint32(n%2), fmt.Append(nil, n/2)) }
		ends := []int{0} // of each commit's keys
		for commit := uint64(1); commit <= 9; commit++ {
			from := ends[commit-1]
			ends = append(ends, from+int(commit%4)*most*3/4+1)
			require.NoError(t, r.reserve(ends[commit]-from, most))
			for n := from; n < ends[commit]; n++ {
				r.add(key(n), Value{ID: uint64(n), Payload: ^uint64(n)}, commit)
			}
			r.dropDurable(commit / 3)
		}
		dropped := 0
		for n := range ends[9] + 100 {
			v, found := r.find(key(n))
			switch {
			case !found && n < ends[3]:
				dropped++
			case found != (n < ends[9]), found && v != (Value{ID: uint64(n), Payload: ^uint64(n)}):
				t.Fatalf("key %d in segments of %d: %v, %t", n, most, v, found)
			}
		}
		require.Positive(t, dropped)
		r.clear()
	}
}

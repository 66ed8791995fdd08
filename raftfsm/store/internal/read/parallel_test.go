package read

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

func TestBlockSetOfManyIDs(t *testing.T) {
	t.Parallel()
	const lo, hi = 1000, 1000 + 100*blockSetBits
	set := newBlockSet(lo, hi)
	require.LessOrEqual(t, len(set.words), blockSetBits/64)
	from := uint64(lo + 1<<set.shift)
	for _, id := range []uint64{5000, 77_777_777, hi} {
		set.add(id)
		next := set.next(from, hi)
		require.True(t, next <= id && id-next < 1<<set.shift, "%d for %d", next, id)
		require.Equal(t, id, set.next(id, hi))
		from = next + 1<<set.shift
	}
	require.Greater(t, set.next(6000, 7000), uint64(7000))
}

// The set of wanted blocks has no bit beyond the scan's last event.
func TestTheLastBatchEndsAScanOfSomeBlocks(t *testing.T) {
	t.Parallel()
	const last = 8192
	k := &ScanWorker{
		scan: &ParallelScan{wanted: newBlockSet(1, last)}, columns: new(columnWorker),
		stretch: stretch{first: 1, last: last, file: new(fieldindex.File)},
	}
	k.scan.wanted.add(last - layout.MaxBlockEvents)
	require.EqualValues(t, last+1, k.skip(last+1))
}

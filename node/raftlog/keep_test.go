package raftlog

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// The limits on disk space rely on this estimate.
func TestKeptEntriesTakeTheirEstimatedSpaceAndReturnIt(t *testing.T) {
	t.Parallel()
	for size, entries := range map[int]uint64{60: 12_000, 450: 4000, 5000: 600, 400_000: 20} {
		r := NewTruncation(64<<10, 1)
		l, err := Open(t.TempDir(), Options{
			Fail: func(err error) { t.Error(err) }, Written: r.Append,
			Applied: func() store.RaftPosition { return store.RaftPosition{Index: entries, Term: 1} },
		})
		require.NoError(t, err)
		var all []*raft.Log
		for i := range entries {
			all = append(all, &raft.Log{Index: i + 1, Term: 1, Data: make([]byte, size)})
		}
		require.NoError(t, l.StoreLogs(all))
		require.InDelta(t, 1.25, float64(r.SizeFrom(0).Disk)/float64(l.FileSize()), 0.3, "entries of %d bytes", size)
		require.NoError(t, l.Purge(t.Context(), 1, 1))
		firstAfterDrop := func() uint64 {
			require.NoError(t, r.drop(t.Context(), l))
			first, err := l.FirstIndex()
			require.NoError(t, err)
			return first
		}

		r.Keep(5)
		r.Advance(entries)
		r.finish(r.begin(1))
		require.EqualValues(t, 5, firstAfterDrop())
		require.False(t, r.IsWasteful(l.FileSize()))

		r.Keep(entries)
		require.Len(t, r.released, 1, "an idle node drops them too")
		require.Equal(t, entries, firstAfterDrop())
		require.True(t, r.IsWasteful(l.FileSize()))
		require.NoError(t, l.Shrink(t.Context()))
		require.False(t, r.IsWasteful(l.FileSize()))
		require.NoError(t, l.GetLog(entries, new(raft.Log)))
		require.EqualValues(t, 1, l.Purged())
		require.NoError(t, l.Close())
	}
}

func TestSizesSurviveARestart(t *testing.T) {
	t.Parallel()
	dir, options := t.TempDir(), Options{Fail: func(err error) { t.Error(err) }}
	l, err := Open(dir, options)
	require.NoError(t, err)
	all := []*raft.Log{{Index: 1, Term: 1, Data: make([]byte, 1_000_000)}}
	for i := range uint64(2000) {
		all = append(all, &raft.Log{Index: i + 2, Term: 1, Data: make([]byte, 200)})
	}
	require.NoError(t, l.StoreLogs(all))
	require.NoError(t, l.Close())

	l, err = Open(dir, options)
	require.NoError(t, err)
	r := NewTruncation(1<<20, 1)
	require.NoError(t, r.Seed(l, 2001))
	require.InEpsilon(t, 1_400_000, r.SizeFrom(0).Data, 0.1)
	require.InEpsilon(t, 400_000, r.SizeFrom(2).Data, 0.1)
	require.NoError(t, l.Close())
}

package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestLargestTopics(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	largest, all := s.LargestTopics(2)
	require.Empty(t, largest)
	require.Zero(t, all)
	for i, count := range []int{2, 5, 1, 3, 5} {
		for n := range count {
			e := entry{records: records(event(fmt.Sprintf("t%d", i), fmt.Sprint(n), `{}`))}
			apply(t, s, s.Applied().Index+1, e)
		}
	}
	largest, all = s.LargestTopics(3)
	require.Equal(t, []oncelog.TopicStats{
		{Topic: "t1", Count: 5, LastID: 7, Retained: 5, Bytes: 180, FirstID: 3},
		{Topic: "t4", Count: 5, LastID: 16, Retained: 5, Bytes: 180, FirstID: 12},
		{Topic: "t3", Count: 3, LastID: 11, Retained: 3, Bytes: 108, FirstID: 9},
	}, largest)
	require.Equal(t, 5, all)
	largest, _ = s.LargestTopics(9)
	require.Len(t, largest, 5)
	largest, all = s.LargestTopics(0)
	require.Empty(t, largest)
	require.Equal(t, 5, all)
}

// The hash doesn't depend on entries that aren't compared, even after a restart.
func TestSomeMetadataIsNotCompared(t *testing.T) {
	t.Parallel()
	hashes := make(map[uint64]int)
	for _, name := range []string{"shared", Uncompared + "a", Uncompared + "b"} {
		fs := vfs.NewMem()
		s := openStore(t, fs)
		require.NoError(t, s.Write(RaftPosition{Index: 1, Term: 1}, nil, func() map[string][]byte {
			return map[string][]byte{"always": []byte("1"), name: []byte("2")}
		}))
		before := s.Progress().StateHashes
		hashes[before[0].Others]++
		require.NoError(t, s.Close())
		require.Equal(t, before, openStore(t, fs).Progress().StateHashes)
	}
	require.Len(t, hashes, 2)
}

// BenchmarkManyTopics compares the work that a node does every second with the cost of the whole
// state.
func BenchmarkManyTopics(b *testing.B) {
	s := openStore(b, vfs.NewMem())
	var all []byte
	for i := range 100_000 {
		all = append(all, records(event(fmt.Sprintf("sensor-%06d", i), "e", `{}`))...)
	}
	apply(b, s, 1, entry{records: all})
	b.Run("progress", func(b *testing.B) {
		for b.Loop() {
			s.Progress()
		}
	})
	b.Run("largest", func(b *testing.B) {
		for b.Loop() {
			s.LargestTopics(100)
		}
	})
	b.Run("state", func(b *testing.B) {
		for b.Loop() {
			s.State()
		}
	})
}

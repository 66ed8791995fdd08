package dedup

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestRandomLookUpsReadNoBlocks checks that random lookups rarely read blocks, even though a store
// of this size has few neighborhoods.
func TestRandomLookUpsReadNoBlocks(t *testing.T) {
	t.Parallel()
	const stored, asked = 200_000, 100_000
	r, random, read := new(localityCache), rand.New(rand.NewPCG(1, 2)), 0
	for range asked {
		if r.shouldRead(1 + random.Uint64N(stored)) {
			read++
		}
	}
	require.Less(t, read, asked/500)
}

// TestLocalityCacheIsBounded checks the number of cached events, and that unused events are
// dropped.
func TestLocalityCacheIsBounded(t *testing.T) {
	t.Parallel()
	r := new(localityCache)
	key := func(id uint64) Key { return NewKey(0, fmt.Append(nil, id)) }
	learn := func(first uint64, n int) {
		var block []Entry
		for i := range uint64(n) {
			block = append(block, Entry{Key: key(first + i), Value: Value{ID: first + i}})
		}
		r.add(block)
	}
	const blocks, size = 40, 1_000
	for i := range blocks {
		learn(uint64(i*size+1), size)
		require.LessOrEqual(t, len(r.young)+len(r.old), localityKeys)
	}
	v, ok := r.find(key(blocks * size))
	require.True(t, ok)
	require.Equal(t, uint64(blocks*size), v.ID)
	_, ok = r.find(key(1))
	require.False(t, ok, "the first block was forgotten")
	for range localityKeys {
		r.find(key(0))
	}
	require.Empty(t, r.young)
	require.Empty(t, r.old)
	_, ok = r.find(key(blocks * size))
	require.False(t, ok)

	learn(1, 1)
	for range 10 * localityCredit {
		_, ok = r.find(key(1))
		require.True(t, ok, "keys that are asked for stay cached")
		r.find(key(0))
	}
}

package eval

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Similar keys rarely share a bucket, so this test has only one.
func TestEachByteOfAShortKeyCounts(t *testing.T) {
	t.Parallel()
	const lastRow = numberMask - 1
	s, key := shortKeys{buckets: make([]bucket, 1)}, bytes.Repeat([]byte{endOfText}, shortKeyBytes)
	s.insert(shortKeyOf(key), 0, lastRow)
	require.Equal(t, uint32(lastRow), s.find(shortKeyOf(key), 0))
	for i := range key {
		other := bytes.Clone(key)
		other[i] = 0x7f
		require.Equal(t, uint32(notFound), s.find(shortKeyOf(other), 0), i)
		require.Equal(t, uint32(notFound), s.find(shortKeyOf(key[:i]), 0), i)
	}
	require.Equal(t, uint32(notFound), s.find(shortKeyOf(append(key, endOfText)), 0))
}

package spool

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFullSpaceLosesNothingAndIsGivenBack(t *testing.T) {
	t.Parallel()
	const size = memoryBytes + 1
	dir := t.TempDir()
	space := NewSpace(dir, 1, 2*size)
	for range 2 {
		q := space.NewQueue()
		var put, got []byte
		for i, want := range []error{nil, nil, errFull} {
			part := bytes.Repeat([]byte{byte(i)}, size)
			put = append(put, part...)
			require.True(t, q.Put(part))
			require.ErrorIs(t, q.Spill(), want)
		}
		names, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, names)
		q.Close()
		for len(got) < len(put) {
			part, err := q.Next()
			require.NoError(t, err)
			require.NotEmpty(t, part)
			got = append(got, part...)
		}
		require.True(t, bytes.Equal(put, got))
		q.Discard()
		require.False(t, q.Put(put))
	}
}

package spool

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFullSpaceLosesNothingAndIsGivenBack(t *testing.T) {
	t.Parallel()
	const size = tailBytes + 1
	dir, room, random := t.TempDir(), int64(0), rand.NewChaCha8([32]byte{})
	// Random bytes don't shrink, so two parts fit into the file, and two into memory.
	space := NewSpace(Limits{Dir: dir, FreeBytes: func() int64 { return room }, Files: 1, FileBytes: 2 * size, MemoryBytes: 5 * size / 2})
	for _, isRead := range []bool{true, false, true} {
		q := space.NewQueue()
		var put, got []byte
		for _, step := range []struct {
			room, inFile int64
			want         error
		}{{size, size, nil}, {size - 1, size, nil}, {size, 2 * size, nil}, {size, 2 * size, nil}, {size, 2 * size, errNoMemory}} {
			room = step.room
			part := make([]byte, size)
			_, _ = random.Read(part)
			put = append(put, part...)
			require.True(t, q.Put(part))
			require.ErrorIs(t, q.Spill(), step.want)
			require.Equal(t, step.inFile, q.size)
		}
		names, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, names)
		q.Close()
		for isRead && len(got) < len(put) {
			part, err := q.Next()
			require.NoError(t, err)
			require.NotEmpty(t, part)
			got = append(got, part...)
		}
		require.Equal(t, isRead, bytes.Equal(put, got))
		q.Discard()
		require.False(t, q.Put(put))
	}
}

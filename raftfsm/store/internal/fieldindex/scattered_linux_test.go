package fieldindex

import (
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// uncachedAt is far beyond anything that the system reads ahead.
const uncachedAt = 200 << 20

// newMappedFile returns a mapped file that begins with "cached". The rest is a hole, which isn't in any cache yet.
func newMappedFile(t *testing.T) (*Index, *File) {
	x, f := &Index{fs: vfs.Default, dir: t.TempDir()}, &File{Header: Header{Size: uncachedAt + 100}}
	require.NoError(t, os.WriteFile(x.path(f), []byte("cached"), 0o600))
	require.NoError(t, os.Truncate(x.path(f), int64(f.Size)))
	t.Cleanup(f.mapping.close)
	_, isOrdinary := readSix(t, x, f, 0)
	require.True(t, isOrdinary, "the first read maps the file")
	return x, f
}

// readSix reads six bytes with a new reader, and reports whether that needed an ordinary read.
func readSix(t *testing.T, x *Index, f *File, offset int64) (text string, isOrdinary bool) {
	r, p := x.NewScatteredReader(f), make([]byte, 6)
	_, err := r.ReadAt(p, offset)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	return string(p), r.file != nil
}

func TestOnlyCachedPagesAreReadFromTheMapping(t *testing.T) {
	t.Parallel()
	x, f := newMappedFile(t)
	text, isOrdinary := readSix(t, x, f, 0)
	require.Equal(t, "cached", text)
	require.False(t, isOrdinary)

	_, isOrdinary = readSix(t, x, f, uncachedAt)
	require.True(t, isOrdinary, "a page fault would have waited for the disk")
}

func TestAFileThatIsShortenedDuringAReadCausesNoCrash(t *testing.T) {
	t.Parallel()
	x, f := newMappedFile(t)
	require.True(t, f.mapping.copyTo(make([]byte, 6), 0))
	require.NoError(t, os.Truncate(x.path(f), 0))
	require.False(t, f.mapping.copyTo(make([]byte, 6), 0))
}

func TestAClosedMappingStaysClosed(t *testing.T) {
	t.Parallel()
	x, f := newMappedFile(t)
	f.mapping.close()
	for range 2 {
		text, isOrdinary := readSix(t, x, f, 0)
		require.Equal(t, "cached", text)
		require.True(t, isOrdinary)
	}
}

package place

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/node/internal/resume"
)

func TestAListingShowsProgressFromTheStart(t *testing.T) {
	dir := t.TempDir()
	fill := func(content string) {
		for i := range 250 {
			require.NoError(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), []byte(content), 0o600))
		}
	}
	fill("")
	sizes := make(map[int64]int)
	require.NoError(t, Directory(dir).List(t.Context(), "", func(f File) {
		if len(sizes) == 0 {
			fill("x")
		}
		sizes[f.Size]++
	}))
	require.Equal(t, map[int64]int{0: 1, 1: 249}, sizes, "the first visit must not wait for the other files")

	signs := 0
	ctx := resume.WithWatchdog(t.Context(), func(time.Duration) { signs++ })
	require.NoError(t, Directory(dir).AbortUploads(ctx, "", time.Now()))
	require.Greater(t, signs, 1)
}

// failingSync is a directory whose sync returns an error.
type failingSync syscall.Errno

func (f failingSync) Sync() error { return &fs.PathError{Op: "sync", Err: syscall.Errno(f)} }
func (failingSync) Close() error  { return nil }

func TestAShareNeedNotSyncDirectories(t *testing.T) {
	for errno, isFailure := range map[syscall.Errno]bool{syscall.EINVAL: false, syscall.ENOTSUP: false, syscall.EIO: true} {
		require.Equal(t, isFailure, durable.SyncIfSupported(failingSync(errno), nil) != nil, errno)
	}
	proc, err := os.OpenRoot("/proc") // responds with EINVAL, like such a share
	if err != nil {
		t.Skip(err)
	}
	require.NoError(t, syncParents(proc, "version"))
	require.NoError(t, proc.Close())
}

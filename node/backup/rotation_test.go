package backup

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// night returns the time of the backup on a day of January.
func night(day int) time.Time { return time.Date(2027, time.January, day, 4, 0, 0, 0, time.UTC) }

// rotate saves a backup in dir and keeps two.
func rotate(t *testing.T, dir string, content io.Reader, now time.Time) (Rotated, error) {
	t.Helper()
	r, err := OpenRotation(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, r.Close()) }()
	added, err := r.Add(t.Context(), content, now)
	if err != nil {
		return added, err
	}
	return r.Prune(added, 2)
}

func mustRotate(t *testing.T, dir string, content []byte, now time.Time) Rotated {
	t.Helper()
	rotated, err := rotate(t, dir, bytes.NewReader(content), now)
	require.NoError(t, err)
	return rotated
}

// requireFiles checks the paths of the files in dir that aren't hidden.
func requireFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "[^.]*"))
	require.NoError(t, err)
	require.ElementsMatch(t, want, found)
}

func TestRotationKeepsTheLastBackupsWhateverTheClockSays(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	dir := filepath.Join(t.TempDir(), "new", "directory")
	var paths []string
	for _, day := range []int{10, 11, 31, 12, 1, 1, 2} {
		paths = append(paths, mustRotate(t, dir, content, night(day)).Path)
		requireFiles(t, dir, paths[max(len(paths)-2, 0):]...)
	}
	require.Equal(t, filepath.Join(dir, "2027-01-01T040000Z.backup"), paths[4])
	require.Equal(t, filepath.Join(dir, "2027-01-01T040000Z_2.backup"), paths[5])
}

func TestRotationRemovesOnlyItsOwnBackupsOfTheSameLog(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	ofEarlierLog, _ := newBackup(t)
	dir := t.TempDir()
	// Someone has copied a backup of the same log here, and it has the name that is due next.
	copied := filepath.Join(dir, "2027-01-01T040000Z.backup")
	require.NoError(t, os.WriteFile(copied, content, 0o600))
	earlier := mustRotate(t, dir, ofEarlierLog, night(1)).Path
	replaced := mustRotate(t, dir, content, night(2)).Path
	require.NoError(t, os.WriteFile(replaced, []byte("someone's notes"), 0o600))
	require.NoError(t, os.Remove(mustRotate(t, dir, content, night(3)).Path))

	fourth, fifth := mustRotate(t, dir, content, night(4)), mustRotate(t, dir, content, night(5))
	require.Empty(t, fifth.Removed)
	sixth := mustRotate(t, dir, content, night(6))
	require.Equal(t, []string{fourth.Path}, sixth.Removed)
	require.Equal(t, []string{earlier, replaced}, sixth.Foreign)
	requireFiles(t, dir, copied, earlier, replaced, fifth.Path, sixth.Path)
}

func TestRotationRemovesNothingAfterAFailure(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	dir := t.TempDir()
	first, second := mustRotate(t, dir, content, night(1)), mustRotate(t, dir, content, night(2))
	corrupted := slices.Clone(content)
	corrupted[len(corrupted)/2] ^= 1
	for want, bad := range map[error]io.Reader{
		oncelog.ErrCorrupt: bytes.NewReader(corrupted),
		syscall.ECONNRESET: io.MultiReader(bytes.NewReader(content[:100]), iotest.ErrReader(syscall.ECONNRESET)),
	} {
		_, err := rotate(t, dir, bad, night(3))
		require.ErrorIs(t, err, want)
		requireFiles(t, dir, first.Path, second.Path)
	}

	// A process that is killed leaves the same list as these failures, and its incomplete file.
	partial := filepath.Join(dir, "2027-01-03T040000Z.backup.partial123")
	require.NoError(t, os.WriteFile(partial, content[:100], 0o600))
	requireFiles(t, dir, second.Path, mustRotate(t, dir, content, night(4)).Path)
}

func TestRotationIsLocked(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, err := OpenRotation(dir)
	require.NoError(t, err)
	_, err = OpenRotation(dir)
	require.ErrorIs(t, err, ErrBusy)
	require.NoError(t, first.Close())
}

func TestRotationRejectsACorruptedList(t *testing.T) {
	t.Parallel()
	content, _ := newBackup(t)
	dir := t.TempDir()
	name := filepath.Base(mustRotate(t, dir, content, night(1)).Path)
	for _, list := range []string{"../" + name, name + "\n" + name} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, listFile), []byte(list), 0o600))
		_, err := OpenRotation(dir)
		require.ErrorContains(t, err, listFile+" is corrupted at")
	}
}

package archive

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/place"
)

func TestAMountThatVanishesDuringARoundGetsNoFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := watch(place.Directory(dir))
	require.NoError(t, p.Put(t.Context(), marker, strings.NewReader(""), 0))
	require.NoError(t, p.Put(t.Context(), "folder/first", strings.NewReader("1"), 1))

	require.NoError(t, os.Rename(dir, t.TempDir()+"/unmounted"))
	require.NoError(t, os.Mkdir(dir, 0o700))
	require.ErrorContains(t, p.Put(t.Context(), "folder/second", strings.NewReader("2"), 1), "isn't mounted")
	written, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, written)
}

func TestAMountThatVanishesDuringARoundLosesNoFile(t *testing.T) {
	t.Parallel()
	unmounted := place.Directory(t.TempDir())
	w := &writer{Config: Config{Place: unmounted}, place: watch(unmounted), state: new(state)}
	_, err := w.list(t.Context())
	require.ErrorContains(t, err, "isn't mounted")

	w.folder, w.last = newFolder("", Lineage{uuid.New()}, time.Now()), &file{kind: kindSegment}
	require.ErrorContains(t, w.checkLastFile(t.Context()), "isn't mounted")
	require.NotNil(t, w.last)
}

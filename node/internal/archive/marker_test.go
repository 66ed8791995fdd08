package archive

import (
	"os"
	"strings"
	"testing"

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

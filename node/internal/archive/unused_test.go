package archive

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/place"
)

func TestAPlaceWithoutALogNamesTheRemedy(t *testing.T) {
	t.Parallel()
	for file, remedy := range map[string]string{
		"backups/notes.txt":            "the nodes' backup-to",
		"backups/1" + string(kindFull): "that command's --to",
	} {
		p := place.Directory(t.TempDir())
		require.NoError(t, p.Put(t.Context(), file, strings.NewReader("x"), 1))
		_, inspecting := Inspect(t.Context(), p)
		_, restoring := Restore(t.Context(), Request{From: p, DataDir: t.TempDir()})
		for _, err := range []error{inspecting, restoring} {
			require.ErrorIs(t, err, ErrNoBackups)
			require.ErrorContains(t, err, remedy)
		}
	}
}

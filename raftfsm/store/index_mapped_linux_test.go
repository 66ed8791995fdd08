package store

import (
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
)

// mappedCalls returns a store on a real disk, whose four files are mapped.
func mappedCalls(t *testing.T) *Store {
	s := openWithFilesIn(t, vfs.Default, t.TempDir(), 256, Options{Index: []string{"customer"}})
	publishCalls(t, s, 1000, 0)
	updateIndex(t, s)
	require.Empty(t, mappedPaths(t, s))
	require.Len(t, collect(t, s, customer7), 10)
	require.ElementsMatch(t, indexPaths(s), mappedPaths(t, s))
	return s
}

// mappedPaths returns the store's files that the kernel lists as mapped. A deleted one ends with "(deleted)".
func mappedPaths(t *testing.T, s *Store) (paths []string) {
	maps, err := os.ReadFile("/proc/self/maps")
	require.NoError(t, err)
	for line := range strings.Lines(string(maps)) {
		if _, name, found := strings.Cut(line, s.dir+"/index/"); found {
			paths = append(paths, s.dir+"/index/"+strings.TrimSpace(name))
		}
	}
	return paths
}

func TestNoDeletedFileStaysMapped(t *testing.T) {
	t.Parallel()
	s := mappedCalls(t)
	awaitPurged(t, s, erase(t, s, false, 307))
	require.Len(t, indexPaths(s), 3)
	require.ElementsMatch(t, indexPaths(s), mappedPaths(t, s), "after an erasure")

	publishCalls(t, s, 20, 0)
	updateIndex(t, s)
	require.ElementsMatch(t, []string{indexPaths(s)[0], indexPaths(s)[2]}, mappedPaths(t, s), "after a file was extended")

	require.NoError(t, s.Close())
	require.Empty(t, mappedPaths(t, s))
}

func TestFilesOnlyStayMappedWhileTheyAreUsed(t *testing.T) {
	t.Parallel()
	s := mappedCalls(t)
	for range fieldindex.MappedRounds {
		s.indexer.Live().BeginRound()
	}
	require.Empty(t, mappedPaths(t, s))
	require.Len(t, collect(t, s, customer7), 10)
	require.Len(t, mappedPaths(t, s), 4)
}

func TestADamagedMappedFileOnlyCostsAScan(t *testing.T) {
	t.Parallel()
	s := mappedCalls(t)
	want, paths := total(t, s, customer7).answer, indexPaths(s)
	require.NoError(t, os.Truncate(paths[1], 0))
	require.NoError(t, os.WriteFile(paths[2], make([]byte, len(contentOf(s.fs, paths[2]))), 0o600))
	require.Equal(t, want, total(t, s, customer7).answer)
	require.Len(t, mappedPaths(t, s), 2)
	updateIndex(t, s)
	require.Equal(t, 10, total(t, s, customer7).read)
}

package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
)

func TestSmallTablesOfBlocksAreNotStrandedInL0(t *testing.T) {
	t.Parallel()
	sizes := defaultKeySizes(64 << 10)
	sizes.sublevels = stopSublevels // no compaction helps, as in a large store
	s, err := Open(testDir, Options{FS: vfs.NewMem(), MemTableBytes: 1 << 20, sizes: sizes})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	for i := range reclaim.StrandedTables + 1 {
		publish(t, s, event("a", fmt.Sprint(i), `{}`))
		require.NoError(t, s.gen.db.Flush())
	}
	testenv.Eventually(t, func() bool { return len(tablesOfBlocks(t, s, 0)) == 0 }, time.Minute, time.Millisecond)
	require.Len(t, tablesOfBlocks(t, s, -1), 1, "they are merged on the way")
}

// tablesOfBlocks returns the tables that contain blocks in one level, or in all levels if the level
// is -1.
func tablesOfBlocks(t *testing.T, s *Store, level int) map[uint64]bool {
	t.Helper()
	levels, err := s.gen.db.SSTables()
	require.NoError(t, err)
	tables := make(map[uint64]bool)
	for at, infos := range levels {
		for _, info := range infos {
			if info.Smallest.UserKey[0] == kindBlock && (at == level || level < 0) {
				tables[uint64(info.FileNum)] = true
			}
		}
	}
	return tables
}

package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/place"
)

func TestAFullBackupLeavesTheDiskToPublishers(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	c := aloneWith(t, place.Directory(to))
	free, _, err := datadir.DiskSpace(to)
	require.NoError(t, err)
	c.DiskReserve = int64(free) * 2 // far from the limit, because other tests use this disk too
	n, err := New(c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Crash() })
	b := awaitBackup(t, n, func(b *oncelog.BackupStatus) bool {
		return b.CopiedEntry > 0 || strings.Contains(fmt.Sprint(*b), "more room for a full backup")
	})
	require.Zero(t, b.CopiedEntry)
}

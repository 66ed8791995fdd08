package store

import (
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// crowdedDisk counts a table as used space until its last link is gone.
type crowdedDisk struct {
	vfs.FS
	size atomic.Int64
}

func (d *crowdedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(max(0, d.size.Load()-d.used()))}, nil
}

// used ignores errors, because files may disappear while it counts.
func (d *crowdedDisk) used() (bytes int64) {
	sizes := make(map[string]int64)
	dirs, _ := d.List(testDir)
	for _, dir := range dirs {
		names, _ := d.List(d.PathJoin(testDir, dir))
		for _, name := range names {
			if info, err := d.Stat(d.PathJoin(testDir, dir, name)); err == nil && strings.HasSuffix(name, ".sst") {
				sizes[name] = info.Size()
			}
		}
	}
	for _, size := range sizes {
		bytes += size
	}
	return bytes
}

const (
	smallReserve = 256 << 10
	// crowdedBlocks is how many blocks withCrowdedDisk stores. Each has an event of "short", and then one of "long".
	crowdedBlocks = 6 * anchorInterval
)

// withCrowdedDisk runs a test with a store of many tables, on a disk that has room for another third of it.
func withCrowdedDisk(t *testing.T, test func(*testing.T, *Store, *crowdedDisk)) {
	synctest.Test(t, func(t *testing.T) {
		disk := &crowdedDisk{FS: vfs.NewMem()}
		sizes := defaultKeySizes(64 << 10)
		sizes.tableBytes = 64 << 10
		s, err := Open(testDir, Options{
			FS: disk, FilterBytes: 64 << 10, DiskReserve: smallReserve, rewriteBytes: 128 << 10, sizes: sizes,
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		random := rand.New(rand.NewPCG(1, 1))
		for i := range crowdedBlocks {
			publish(t, s, event("short", fmt.Sprint(i), randomText(random, 5000)), event("long", fmt.Sprint(i), randomText(random, 4000)))
		}
		_, err = s.Flush()
		require.NoError(t, err)
		require.NoError(t, s.gen.compact(t.Context(), layout.BlockKey(0), layout.KeyAfter(kindBlock)))
		time.Sleep(time.Second)
		disk.size.Store(disk.used() * 4 / 3)
		test(t, s, disk)
	})
}

// eraseScattered erases an event in every eighth block.
func eraseScattered(t *testing.T, s *Store) (index uint64) {
	var scattered []uint64
	for id := uint64(2); id <= s.LastID(); id += 16 {
		scattered = append(scattered, id)
	}
	return erase(t, s, false, scattered...)
}

func requireReserve(t *testing.T, s *Store) {
	t.Helper()
	free, err := s.Free()
	require.NoError(t, err)
	require.Greater(t, free, uint64(smallReserve), "the reserve is in use")
}

func TestAPurgeWaitsWhileACheckpointKeepsTheOldTables(t *testing.T) {
	t.Parallel()
	for name, end := range someNamed(t, map[string]func(*crowdedDisk, io.Closer) error{
		"the checkpoint is closed": func(_ *crowdedDisk, c io.Closer) error { return c.Close() },
		"the disk grows":           func(d *crowdedDisk, _ io.Closer) error { d.size.Store(1 << 30); return nil },
	}) {
		t.Run(name, func(t *testing.T) {
			withCrowdedDisk(t, func(t *testing.T, s *Store, disk *crowdedDisk) {
				c, err := s.Checkpoint()
				require.NoError(t, err)
				defer func() { require.NoError(t, c.Close()) }()
				index := eraseScattered(t, s)
				time.Sleep(time.Minute)
				requireReserve(t, s)
				reached := s.Purging()
				require.Positive(t, reached, "it uses the room that there is")
				require.Positive(t, s.RewriteLacks())
				require.Less(t, s.Purged(), index)

				// Retention overtakes the purge.
				trim(t, s, "short", Keep{Events: crowdedBlocks / 2})
				trim(t, s, "long", Keep{Events: crowdedBlocks / 2})
				time.Sleep(time.Minute)
				require.Greater(t, s.gen.blocks.Floor(), reached)
				requireReserve(t, s)
				require.Less(t, s.Purged(), index)

				require.NoError(t, end(disk, c))
				time.Sleep(time.Minute)
				require.GreaterOrEqual(t, s.Purged(), index)
				require.Zero(t, s.RewriteLacks())
				require.NoError(t, c.Close())
				require.Zero(t, s.gen.checkpoints.Load())
				requireVerified(t, s)
			})
		})
	}
}

func TestShrinkingWaitsWhileACheckpointKeepsTheOldTables(t *testing.T) {
	t.Parallel()
	withCrowdedDisk(t, func(t *testing.T, s *Store, disk *crowdedDisk) {
		before := disk.used()
		c, err := s.Checkpoint()
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		trim(t, s, "short", Keep{Events: 1})
		time.Sleep(time.Minute)
		requireReserve(t, s)
		require.Positive(t, s.RewriteLacks())
		require.Len(t, collect(t, s, oncelog.Query{Order: oncelog.ByTime}), crowdedBlocks+1, "searches don't wait")

		require.NoError(t, c.Close())
		time.Sleep(time.Minute)
		require.Less(t, disk.used(), before*6/10)
	})
}

func TestATightDiskAloneDelaysNoPurge(t *testing.T) {
	t.Parallel()
	withCrowdedDisk(t, func(t *testing.T, s *Store, disk *crowdedDisk) {
		disk.size.Store(disk.used())
		index := eraseScattered(t, s)
		time.Sleep(time.Minute)
		require.GreaterOrEqual(t, s.AllPurged(), index)
	})
}

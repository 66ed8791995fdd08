//go:build long

package store

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/rowcache"
)

// With 1,000 rows a minute, the filter of 64 KiB would be full after an hour.
func TestAMeterByTheMinuteStaysAsSmallAsInItsFirstMinutes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const customers = 1000
		s := openWithRowCache(t, vfs.NewMem(), 0)
		defer func() { require.NoError(t, s.Close()) }()
		play(t, s, changing(MeterChange{Create: newMinuteMeter(t)}))
		for minute := range int64(150) {
			play(t, s, callsIn("a", minute, customers))
			hideBefore(t, s, minute-1)
			rows, _, err := s.FindExpiredRows(t.Context(), &s.Meters()[0], nil, 10*customers)
			require.NoError(t, err)
			play(t, s, changing(MeterChange{Retention: &RetentionChange{Meter: 1, Kind: RemoveRows, Rows: rows}}))
			synctest.Wait()
			if minute%3 == 0 { // A row that the refilled filter lacks would now start over, and spoil the meter's hash.
				s.metering.rowCache.Clear()
				play(t, s, callsIn("b", minute, 10))
			}
		}
		requireVerified(t, s)
		rows, _, err := s.CountRows(t.Context(), 1, 1e9)
		require.NoError(t, err)
		require.EqualValues(t, 2*customers, rows)
		require.Equal(t, 2*customers, s.metering.rowCache.Len())

		require.True(t, s.gen.rows.complete.Load())
		passed := 0
		for n := range 10_000 {
			if !s.gen.rows.excludes(rowcache.IDOf(fmt.Append(nil, n))) {
				passed++
			}
		}
		require.Less(t, passed, 500, "of 10,000 new rows")
	})
}

// The model's logs are too short for several parts, for frequent values, and for a walk through another index.
func TestTheIndexNextToOtherIndexes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const events = 2*read.PartEvents + 1000
	plain, s := openIndexed(t, vfs.NewMem(), 0), openIndexed(t, vfs.NewMem(), 10_003, "customer", "plan")
	for _, s := range []*Store{plain, s} {
		publishCalls(t, s, events, 0)
		awaitPurged(t, s, erase(t, s, false, 7, 8, 10_004, 10_027, 25_000, read.PartEvents+1, 49_999, 50_001))
	}
	updateIndex(t, s)
	for _, dropped := range []uint64{0, 10_004, 30_010} {
		if x := s.indexer.Live(); dropped > 0 {
			require.True(t, x.Drop(x.File(dropped)))
		}
		for _, q := range []oncelog.Query{
			{Topics: []string{"rare"}},
			{Topics: []string{"rare"}, After: 13, Order: oncelog.ByIDDescending},
			{Since: time.Unix(9_990, 0), Until: time.Unix(50_000, 0)},
		} {
			for _, q.Where = range [][]string{{"customer=7", "customer=27", "plan=free"}, {"plan=free"}} {
				require.Equal(t, total(t, plain, q).answer, total(t, s, q).answer, "%+v", q)
				require.Equal(t, ids(collect(t, plain, q)), ids(collect(t, s, q)), "%+v", q)
			}
		}
	}
}

// TestBlocksAreWrittenOnce checks that a table of blocks is only moved after its flush, no matter
// how often the dedup keys are rewritten.
func TestBlocksAreWrittenOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s, err := Open(testDir, Options{FS: vfs.NewMem()})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()

	random := rand.NewChaCha8([32]byte{})
	noise := make([]byte, 256<<10)
	written := make(map[uint64]bool)
	for flush := range sublevels {
		for i := range 5 {
			_, _ = random.Read(noise)
			payload := fmt.Sprintf("%q", base64.StdEncoding.EncodeToString(noise))
			publish(t, s, event("a", fmt.Sprint(flush, i), payload))
		}
		_, err := s.Flush()
		require.NoError(t, err)
		testenv.Eventually(t, func() bool { return len(tablesOfBlocks(t, s, 0)) == 0 }, time.Minute, time.Millisecond)
		for table := range tablesOfBlocks(t, s, -1) {
			written[table] = true
		}
	}
	metrics := s.gen.db.Metrics()
	require.Positive(t, metrics.Compact.DefaultCount, "the dedup keys were never compacted:\n%s", metrics)
	require.Equal(t, written, tablesOfBlocks(t, s, -1))
	require.Len(t, written, sublevels)
}

func TestAnImportIsSortedInFewPasses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	requireSortedInFewPasses(t, read.RunEvents/4)
	requireSortedInFewPasses(t, read.RunEvents+read.RunEvents/8) // this one needs several runs
}

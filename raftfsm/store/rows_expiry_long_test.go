//go:build long

package store

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/testenv"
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
				s.rowCache.Clear()
				play(t, s, callsIn("b", minute, 10))
			}
		}
		requireVerified(t, s)
		rows, _, err := s.CountRows(t.Context(), 1, 1e9)
		require.NoError(t, err)
		require.EqualValues(t, 2*customers, rows)
		require.Equal(t, 2*customers, s.rowCache.Len())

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

package store

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

func newMinuteMeter(t *testing.T) *meter.Meter {
	t.Helper()
	m, err := meter.Decode(1, []byte(`{"name":"rpm","topics":["*"],"by":["c"],"window":"minute","zone":"UTC","offsets":[{}],"keep":"1m"}`))
	require.NoError(t, err)
	return m
}

// callsIn returns a step with an event of each customer in a minute.
func callsIn(id string, minute int64, customers int) (step Step) {
	for c := range customers {
		e := event("call", fmt.Sprint(id, minute, "/", c), fmt.Sprintf(`{"c":"c%d"}`, c))
		e.Timestamp = time.Unix(60*minute, 0)
		step.Records = AppendRecord(step.Records, e)
	}
	return step
}

func hideBefore(t *testing.T, s *Store, minute int64) {
	t.Helper()
	play(t, s, changing(MeterChange{Retention: &RetentionChange{
		Meter: 1, Kind: AdvanceHorizon, Keep: time.Minute, Horizon: time.Unix(60*minute, 0),
	}}))
}

func TestAReadNoticesThatTheHorizonHasPassedIt(t *testing.T) {
	t.Parallel()
	s, m := openStore(t, vfs.NewMem()), newMinuteMeter(t)
	play(t, s, changing(MeterChange{Create: m}))
	play(t, s, callsIn("a", 5, 1))
	selection, err := m.Plan.Select(&oncelog.MeterQuery{Since: time.Unix(300, 0)})
	require.NoError(t, err)
	visits := 0
	read := func() error {
		_, _, err := s.ReadRows(t.Context(), m, &selection, func(int64, eval.Group, meter.Row) error { visits++; return nil })
		return err
	}
	hideBefore(t, s, 5)
	require.NoError(t, read())
	hideBefore(t, s, 6)
	require.ErrorIs(t, read(), ErrHorizonMoved)
	require.Equal(t, 1, visits)
}

// In a small store, any purge happens to rewrite all rows, so its files wouldn't show a range that is too narrow.
func TestForgettingPurgesAllRowsOfAMeterWithAHorizon(t *testing.T) {
	t.Parallel()
	s, acme := openStore(t, vfs.NewMem()), meter.PrefixOf(1).With("acme")
	s.stopBackground() // so that the requests stay in the queue
	purged := func() []pebble.KeyRange {
		play(t, s, changing(MeterChange{Forget: acme}))
		p := stepsOf(s)
		require.NoError(t, p.ReadQueue(s.Applied().Index, 0))
		return *p.Rows
	}
	play(t, s, changing(MeterChange{Create: newMinuteMeter(t)}))
	require.Equal(t, groupRanges(acme), purged())
	hideBefore(t, s, 5)
	require.Contains(t, purged(), rowRange(meter.PrefixOf(1)))
	require.Len(t, purged(), 2*len(groupRanges(acme)), "no range is compacted twice")
}

func TestForgettingInManyEntriesCompactsTheRowsOnce(t *testing.T) {
	t.Parallel()
	compactions := func(entries int) (count int64) {
		synctest.Test(t, func(t *testing.T) {
			s := openWithRowCache(t, vfs.NewMem(), 0)
			defer func() { require.NoError(t, s.Close()) }()
			play(t, s, changing(MeterChange{Create: newMinuteMeter(t)}))
			play(t, s, callsIn("a", 5, 100))
			hideBefore(t, s, 5)
			_, err := s.Flush()
			require.NoError(t, err)
			forget := func(customer int) {
				rows := meter.PrefixOf(1).With(fmt.Sprint("c", customer))
				step := changing(MeterChange{Forget: rows})
				step.Erasures = []PurgeRequest{{Index: s.Applied().Index + 1, Rows: rows}}
				play(t, s, step)
			}
			for customer := range entries {
				forget(customer)
				time.Sleep(100 * time.Millisecond)
			}
			note := s.Erased().Erase(nil)
			note.Index = s.Applied().Index + 1
			play(t, s, Step{Erasures: []PurgeRequest{note}})
			time.Sleep(500 * time.Millisecond)
			require.Equal(t, note.Index, s.Purged(), "the note ends the wait")
			count = s.gen.db.Metrics().Compact.Count

			forget(entries)
			time.Sleep(time.Minute)
			require.Equal(t, s.Applied().Index, s.Purged(), "a request that breaks off is purged too")
		})
		return count
	}
	require.Equal(t, compactions(1), compactions(30))
}

package store

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

func TestReadingAFewWindowsOfAllGroupsSkipsTheirHistory(t *testing.T) {
	t.Parallel()
	const groups, hours = 3, 200
	s := openStore(t, vfs.NewMem())
	m, err := meter.Decode(1, []byte(`{"name":"m","topics":["*"],"by":["c"],"window":"hour","zone":"UTC","offsets":[{}]}`))
	require.NoError(t, err)
	play(t, s, changing(MeterChange{Create: m}))
	hour := func(n int) time.Time { return time.Date(2026, 1, 1, n, 0, 0, 0, time.UTC) }
	var events []*oncelog.Event
	for i := range groups * hours {
		e := event("usage", fmt.Sprint(i), fmt.Sprintf(`{"c":"%d"}`, i%groups))
		e.Timestamp = hour(i / groups)
		events = append(events, e)
	}
	publish(t, s, events...)

	for first := range hours - 1 {
		selection, err := m.Plan.Select(&oncelog.MeterQuery{Since: hour(first), Until: hour(first + 2)})
		require.NoError(t, err)
		rows := 0
		stats, err := view.Iterate(s.gen.db, layout.KeysOf(kindRow), func(it *pebble.Iterator) (pebble.IteratorStats, error) {
			err := visitRows(t.Context(), it, m, &selection, nil, func(int64, eval.Group, meter.Row) error {
				rows++
				return nil
			})
			return it.Stats(), err
		})
		require.NoError(t, err)
		require.Equal(t, 2*groups, rows)
		require.Less(t, stats.ForwardStepCount[pebble.InterfaceCall]+stats.ForwardSeekCount[pebble.InterfaceCall], 25*groups)
	}
}

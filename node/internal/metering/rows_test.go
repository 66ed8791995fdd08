package metering

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestALargeMeterIsCountedInTheBackground(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, last := newLagging(t), 0
		definition, err := meter.Define(&oncelog.Meter{Name: "each", Topics: []string{"usage"}, By: []string{"event_id"}})
		require.NoError(t, err)
		m, err := meter.Decode(1, definition)
		require.NoError(t, err)
		n.behind = []store.MeterChange{{Create: m}}
		rows := func() *uint64 {
			status, err := n.Meter(t.Context(), "each", oncelog.Linearizable)
			require.NoError(t, err)
			return status.Rows
		}
		isOutdated := func() bool { return n.status(t.Context(), &n.Store.Meters()[0]).RowsOutdated }
		add := func(events int) {
			step := store.Step{IDs: new(store.Range), Outcomes: new([]store.Outcome)}
			for range events {
				last++
				step.Records = store.AppendRecord(step.Records, &oncelog.Event{Topic: "usage", EventID: fmt.Sprint(last), Source: "s", Payload: []byte("{}")})
			}
			next := store.RaftPosition{Index: n.Store.Applied().Index + 1, Term: 1}
			require.NoError(t, n.Store.Write(next, []store.Step{step}, func() map[string][]byte { return nil }))
		}
		require.Equal(t, new(uint64(0)), rows())
		add(quickRows)
		require.False(t, isOutdated())
		require.Equal(t, new(uint64(quickRows)), rows())

		add(1)
		n.rows.byNumber = nil // as after a start
		require.Nil(t, rows(), "no request waits for a long count")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go n.recountRows(ctx)
		synctest.Wait()
		require.Equal(t, new(uint64(quickRows+1)), rows())

		add(5)
		time.Sleep(minRecount / 2)
		require.Equal(t, new(uint64(quickRows+1)), rows(), "the meter rests")
		require.True(t, isOutdated())
		time.Sleep(minRecount)
		require.Equal(t, new(uint64(quickRows+6)), rows())
		require.False(t, isOutdated())

		m, err = meter.Decode(2, definition)
		require.NoError(t, err)
		n.behind = []store.MeterChange{{Remove: 1}, {Create: m}}
		require.Equal(t, new(uint64(0)), rows())
		add(1)
		time.Sleep(2 * time.Second) // the new meter is counted before it's ready
		n.behind = []store.MeterChange{{Backfill: store.Backfill{Meter: 2, Through: quickRows + 6}}}
		require.NoError(t, n.catchUp(ctx))
		time.Sleep(2 * time.Second)
		require.Equal(t, new(uint64(quickRows+7)), rows(), "getting ready ends the rest")

		started := &Service{Store: n.Store}
		go started.recountRows(ctx)
		time.Sleep(time.Minute)
		_, known := started.rows.get(2)
		require.False(t, known, "nobody has asked")
		started.Rows(ctx, &n.Store.Meters()[0])
		time.Sleep(2 * time.Second)
		_, known = started.rows.get(2)
		require.True(t, known)
	})
}

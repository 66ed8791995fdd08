package aggregate

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestAnErasureDuringARewindLeavesNoWrongFigure(t *testing.T) {
	t.Parallel()
	s, err := store.Open("data", store.Options{FS: vfs.NewMem(), FilterBytes: 64 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	write(t, s, 4, 4, func(i int) oncelog.Event {
		return oncelog.Event{Topic: "usage", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Unix(0, 0), Payload: []byte(`{"usd":1}`)}
	})
	definition, err := meter.DefineWithStatements(&oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "usd", Grants: "grant"})
	require.NoError(t, err)
	m, err := meter.Decode(1, definition)
	require.NoError(t, err)
	row := accountRow{meter: meter.State{Meter: m}, through: 4}
	one, _ := query.ParseAmount([]byte("1"))
	for id := range row.through {
		row.account.Charge(id+1, one, time.Unix(0, 0))
	}

	events, err := s.PlanErasure(t.Context(), []uint64{1, 3})
	require.NoError(t, err)
	erasure := s.Erased().Erase(events)
	erasure.Index = s.Applied().Index + 1
	steps := []store.Step{{Erasures: []store.PurgeRequest{erasure}}}
	require.NoError(t, s.Write(store.RaftPosition{Index: erasure.Index, Term: 1}, steps, func() map[string][]byte { return nil }))

	// The rewind has only heard of the first erased event.
	page := historyPage{arrival: oncelog.ByIDDescending}
	h, err := NewRunner(s).rewind(t.Context(), &row, &page, 1)
	require.NoError(t, err)
	require.Equal(t, oncelog.BalanceHistory{Partial: true, MissingThrough: 3}, h)
	require.Len(t, page.lines, 2)
	require.Equal(t, "-4", page.lines[0].Credit)
	require.Empty(t, page.lines[1].Credit)
}

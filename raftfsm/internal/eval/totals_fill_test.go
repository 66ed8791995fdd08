package eval_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

func TestEmptyRowsAreLimited(t *testing.T) {
	t.Parallel()
	since := time.Unix(0, 0)
	a := oncelog.Aggregation{Window: "1s", Empty: true, Query: oncelog.Query{Since: since, Until: since.AddDate(9000, 0, 0)}}
	_, err := eval.NewResult(a)
	require.ErrorIs(t, err, oncelog.ErrTooManyGroups, "this needs no scan")

	a.Until, a.By = since.Add(oncelog.MaxRowsWithEmpty/100*time.Second), []string{"event_id"}
	for groups, want := range map[int]error{100: nil, 101: oncelog.ErrTooManyGroups} {
		result := must(eval.NewResult(a))
		fold := result.NewFold()
		for i := range groups {
			fold.Add(&eval.Event{EventID: fmt.Append(nil, i)})
		}
		result.Merge(fold)
		result.Finish()
		require.ErrorIs(t, result.CheckRows(), want)
	}
}

func TestEmptyRowsEndWhereTimestampsDo(t *testing.T) {
	t.Parallel()
	all := oncelog.Query{Since: time.Unix(0, 0).AddDate(-1000, 0, 0), Until: time.Unix(0, 0).AddDate(1000, 0, 0)}
	rows := aggregate(t, oncelog.Aggregation{Query: all, Window: "year", Empty: true}, nil).Rows
	require.Len(t, rows, oncelog.MaxYear-oncelog.MinYear+1)
}

// At 01:00 UTC, this clock returns from 03:00 to 01:00, which is in a window before that of since.
func TestEmptyRowsNeverHideEvents(t *testing.T) {
	t.Parallel()
	change := time.Date(2026, 10, 25, 1, 0, 0, 0, time.UTC)
	span := oncelog.Query{Since: change.Add(-time.Minute), Until: change.Add(time.Minute)}
	a := oncelog.Aggregation{Query: span, Window: "2h", Zone: "Antarctica/Troll", Empty: true}
	require.Equal(t, []oncelog.Row{{Window: change.Add(-3 * time.Hour), Count: 1}, {Window: change.Add(-time.Hour)}},
		aggregate(t, a, []oncelog.Record{{Event: oncelog.Event{Timestamp: change}}}).Rows)
}

// readMeter returns the totals of a meter that has counted the records.
func readMeter(m oncelog.Meter, q oncelog.MeterQuery, records []oncelog.Record) (oncelog.Totals, error) {
	plan := must(eval.NewMeterPlan(&m, must(time.LoadLocation(m.Zone))))
	selection, err := plan.Select(&q)
	if err != nil {
		return oncelog.Totals{}, err
	}
	result, gauge := must(selection.NewResult(q.Top)), plan.NewGauge()
	fold := result.NewFold()
	for i := range records {
		if r := new(eval.Reading); gauge.Read(view(&records[i]), r) && selection.Has(r.Window, r.Group) {
			fold.AddRowWithCells(r.Window, r.Group, 1, r.Amount, nil)
		}
	}
	result.Merge(fold)
	return finish(result), nil
}

func TestLongerWindowsOfAMeterEqualTheScan(t *testing.T) {
	t.Parallel()
	longer := map[string][]string{
		"5m": {"300s", "10m", "30m", "hour", "8h", "day"}, "20m": {"hour", "month"}, "hour": {"1h", "2h", "6h", "1d", "2d", "month"},
		"2h": {"6h", "8h", "day", "year"}, "day": {"1w", "30d", "month", "year"}, "2d": {"4d", "14d"}, "week": {"1w", "14d"},
		"14d": {"28d"}, "month": {"year"},
	}
	for _, clock := range oddClocks {
		var records []oncelog.Record
		at, zone := must(time.Parse(time.RFC3339, clock.at)), must(time.LoadLocation(clock.zone))
		for d := -30 * time.Hour; d <= 30*time.Hour; d += 40 * time.Minute {
			records = append(records, oncelog.Record{Event: oncelog.Event{Timestamp: at.Add(d), Payload: fmt.Appendf(nil, `{"n":1.5,"c":%d}`, d/time.Hour/20)}})
		}
		for stored, windows := range longer {
			m := oncelog.Meter{Sum: "n", By: []string{"c"}, Window: stored, Zone: clock.zone, Keep: "1y"}
			for _, window := range windows {
				a := m.Aggregation()
				a.Window, a.Empty = window, true
				scan := aggregate(t, a, records)
				require.Equal(t, scan, must(readMeter(m, oncelog.MeterQuery{Window: window, Empty: true}, records)), "%s as %s at %v", stored, window, clock)

				start := plainWindow(at, window, zone)
				want := slices.DeleteFunc(scan.Rows, func(r oncelog.Row) bool { return !r.Window.Equal(start) || r.Count == 0 })
				require.Equal(t, want, must(readMeter(m, oncelog.MeterQuery{Window: window, At: at}, records)).Rows, "%s as one %s at %v", stored, window, clock)
			}
		}
	}
}

func TestAMeterRejectsWindowsThatItsRowsCantMake(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"", "day"},
		{"hour", "30m"},
		{"hour", "5h"},
		{"day", "12h"},
		{"week", "month"},
		{"week", "year"},
		{"month", "1w"},
		{"year", "month"},
		{"week", "30d"},
		{"month", "62d"},
		{"year", "366d"},
		{"4m", "10m"},
		{"6h", "8h"},
		{"6h", "hour"},
		{"2d", "week"},
		{"14d", "week"},
		{"31d", "month"},
		{"6d", "year"},
	} {
		m := oncelog.Meter{Window: c[0]}
		if m.Window != "" {
			m.Keep = "1y"
		}
		_, err := readMeter(m, oncelog.MeterQuery{Window: c[1]}, nil)
		require.ErrorIs(t, err, oncelog.ErrInvalidQuery, c)
		require.ErrorContains(t, err, fmt.Sprintf("window %q", c[1]))
	}
	_, err := readMeter(oncelog.Meter{}, oncelog.MeterQuery{Empty: true}, nil)
	require.ErrorContains(t, err, "the meter has no window")
}

func TestAMeterHasEmptyRowsForANamedGroup(t *testing.T) {
	t.Parallel()
	m := oncelog.Meter{Sum: "n", By: []string{"c"}, Window: "day"}
	q := oncelog.MeterQuery{Where: []string{"c=acme"}, At: time.Unix(3600, 0), Empty: true}
	want := oncelog.Row{Window: time.Unix(0, 0).UTC(), By: []oncelog.Value{{Text: "acme"}}, Values: []oncelog.Value{{Text: "0"}}}
	require.Equal(t, []oncelog.Row{want}, must(readMeter(m, q, nil)).Rows)
	q.Where = nil
	require.Empty(t, must(readMeter(m, q, nil)).Rows)
}

func TestAMeterStoresOneSpellingOfEachWindow(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "", "1m": "minute", "60s": "minute", "60m": "hour", "120m": "2h", "1440m": "day", "168h": "week", "2w": "14d",
		"31d": "31d", "366d": "366d", "1y": "year", "month": "month", "1m30s": "90s", "0.5s": "500ms",
	} {
		require.Equal(t, want, must(eval.MeterWindow(text)), text)
	}
}

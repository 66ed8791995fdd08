package metrics

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestEachEventIsCountedOnce(t *testing.T) {
	t.Parallel()
	p := newPublish()
	p.Applied([]store.Outcome{{ID: 1}, {ID: 2}, {ID: 1, Duplicate: true}, {ID: 1, Duplicate: true, Conflict: true}})
	p.Failed(10, fmt.Errorf("%w: %w", oncelog.ErrNotApplied, oncelog.ErrDiskFull))
	p.Failed(20, &oncelog.QueueFullError{})
	p.Failed(40, fmt.Errorf("%w: no leader", oncelog.ErrNotApplied))
	p.Failed(80, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, oncelog.ErrNotApplied))
	p.Failed(160, errors.New("something else"))
	got := make(map[string]int)
	for _, outcome := range []string{"stored", "duplicate", "conflict", "refused", "not_applied", "unknown"} {
		got[outcome] = int(testutil.ToFloat64(p.events.WithLabelValues(outcome)))
	}
	require.Equal(t, map[string]int{"stored": 2, "duplicate": 1, "conflict": 1, "refused": 30, "not_applied": 40, "unknown": 240}, got)
}

// Measuring must not slow publishers down.
func TestMeasuringAllocatesNothing(t *testing.T) {
	m, outcomes := New(), make([]store.Outcome, 100)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		m.Publish.Applied(outcomes)
		m.Publish.Took(time.Millisecond)
		m.LogWritten(time.Millisecond)
	}))
}

func TestAStallCountsWhileItLasts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s Stalls
		time.Sleep(time.Minute)
		require.Zero(t, s.Total())
		s.Record(true)
		time.Sleep(time.Second)
		require.Equal(t, time.Second, s.Total())
		s.Record(false)
		time.Sleep(time.Minute)
		s.Record(true)
		time.Sleep(time.Second)
		require.Equal(t, 2*time.Second, s.Total())
	})
}

// A time that never comes must not look like a time in the past, because alerts compare it with the
// current time.
func TestWhatNeverEndsIsInfinitelyFar(t *testing.T) {
	t.Parallel()
	m := New()
	m.OnScrape(func(s Scrape) {
		s.End("never", "It does not end.", time.Time{})
		s.End("someday", "It ends.", time.Unix(1_800_000_000, 0), "token", "t")
	})
	require.NoError(t, testutil.GatherAndCompare(m, strings.NewReader(`
# HELP never It does not end.
# TYPE never gauge
never +Inf
# HELP someday It ends.
# TYPE someday gauge
someday{token="t"} 1.8e+09
`), "never", "someday"))
}

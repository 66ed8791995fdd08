package recent

import (
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

func newOutput() (*slog.Logger, *testlog.Buffer) {
	output := new(testlog.Buffer)
	return slog.New(slog.NewTextHandler(output, nil)), output
}

func TestTheLatestKeysAreListedForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l List[string, int]
		count := func(key string) bool { return l.Add(key, 3, func(n *int) { *n++ }) }
		for i := range 20 {
			require.Equal(t, i == 0, count("busy"), "a line is due once a minute")
			require.True(t, count(strconv.Itoa(i)))
		}
		time.Sleep(time.Hour)
		require.True(t, count("busy"))
		require.Equal(t, []int{21, 1, 1}, l.Values())
		time.Sleep(23 * time.Hour)
		require.Equal(t, []int{21}, l.Values())
		time.Sleep(time.Hour)
		require.Nil(t, l.Values())
		count("busy")
		require.Equal(t, []int{1}, l.Values())
	})
}

// The test measures memory, so it can't run in parallel.
func TestAMillionRejectionsStayWithinTheBounds(t *testing.T) {
	testenv.Slow(t)
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	synctest.Test(t, func(t *testing.T) {
		logger, output := newOutput()
		r, before := &Rejections{Logger: logger}, heap()
		for range 5 {
			// Like a decoded topic, this one is a part of a large text.
			text := strings.Repeat("x", 4<<20)
			for i := range 200_000 {
				r.Add(oncelog.Rejection{By: "shop", Topic: strconv.Itoa(i), Reason: "schema"}, false)
			}
			r.Add(oncelog.Rejection{By: "shop", Topic: text[:9], Reason: "schema"}, false)
			time.Sleep(30 * time.Second)
		}
		require.Less(t, heap()-before, int64(1<<20))
		require.Len(t, r.Values(), 10)
		require.Equal(t, 3*20, strings.Count(output.String(), "events were rejected"), "in two and a half minutes")
	})
}

func TestStrangersPushNoEntryOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger, output := newOutput()
		r := &Rejections{Logger: logger}
		flood := func() {
			for i := range 100 {
				r.Add(oncelog.Rejection{By: "anybody", Reason: strconv.Itoa(i % 20)}, true)
			}
		}
		for i := range 10 {
			flood()
			r.Add(oncelog.Rejection{By: "shop", Topic: strconv.Itoa(i), Reason: "schema"}, false)
			time.Sleep(time.Second)
			flood()
			values := r.Values()
			require.Len(t, values, 10)
			require.Equal(t, i+1, strings.Count(fmt.Sprint(values), "shop"))
			require.Equal(t, i+1, strings.Count(output.String(), "by=shop"))
		}
		require.Equal(t, 1, strings.Count(output.String(), "by=anybody"))
	})
}

func TestATokenNamedAnybodyDoesNotRepeatASeries(t *testing.T) {
	t.Parallel()
	r := &Rejections{Logger: slog.New(slog.DiscardHandler)}
	r.Add(oncelog.Rejection{By: "anybody", Reason: "not_found"}, false)
	r.Add(oncelog.Rejection{By: "anybody", Reason: "not_found"}, true)
	require.Len(t, r.Values(), 1)
}

func TestRunningQueriesComeFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger, output := newOutput()
		qs := &Queries{Logger: logger}
		listed := func() (texts []string) {
			synctest.Wait()
			for _, q := range qs.Values() {
				texts = append(texts, fmt.Sprint(q.By, " ", q.Seconds, " ", q.Running))
			}
			return texts
		}
		fast := qs.Begin("fast", "host", "/events")
		time.Sleep(1999 * time.Millisecond)
		require.Empty(t, listed())
		require.False(t, fast())

		var ends []func() bool
		for i := range 6 {
			ends = append(ends, qs.Begin(fmt.Sprint("q", i), "host", "/aggregate"))
			time.Sleep(700 * time.Millisecond)
		}
		require.Equal(t, []string{"q0 4.2 true", "q1 3.5 true", "q2 2.8 true", "q3 2.1 true"}, listed())
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"q0 6.2 true", "q1 5.5 true", "q2 4.8 true", "q3 4.1 true", "q4 3.4 true"}, listed())
		for _, i := range []int{0, 1, 4, 2} {
			require.True(t, ends[i]())
		}
		require.Equal(t, []string{"q3 4.1 true", "q5 2.7 true", "q2 4.8 false", "q4 3.4 false", "q1 5.5 false"}, listed())
		require.Contains(t, output.String(), `msg="a query was slow" by=q0 from=host path=/aggregate seconds=6.2`)

		time.Sleep(25 * time.Hour)
		require.True(t, ends[3]())
		require.Equal(t, []string{"q5 90002.7 true", "q3 90004.1 false"}, listed())
		require.Equal(t, 2, strings.Count(output.String(), "\n"))
	})
}

func TestSkippedUsageGoesWithItsMeter(t *testing.T) {
	t.Parallel()
	logger, output := newOutput()
	u := &Usage{Logger: logger}
	for position := range uint64(5) {
		u.Add(1, oncelog.SkippedUsage{Meter: "wallet", Reason: oncelog.SkipNoAmount, Position: position})
	}
	require.Equal(t, 1, strings.Count(output.String(), "\n"))
	want := []oncelog.SkippedUsage{{Meter: "wallet", Reason: oncelog.SkipNoAmount, Position: 4}}
	require.Equal(t, want, u.Values(meter.Set{}), "the meter is newer than this set")
	require.Equal(t, want, u.Values(meter.Set{}.With(&meter.Meter{Number: 1})))
	require.Empty(t, u.Values(meter.Set{}.With(&meter.Meter{Number: 2, Meter: oncelog.Meter{Name: "wallet"}})))
}

package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// eachKindOfRow creates a meter with a window, one with several functions, and a balance.
func eachKindOfRow(t testing.TB, window string) (step Step) {
	t.Helper()
	plain := oncelog.Meter{Window: window}
	if window == "minute" {
		plain.Keep = "1m"
	}
	for i, m := range []oncelog.Meter{plain, {Also: oncelog.MeterFunctions{Max: []string{"n"}}}, {Grants: "grant"}} {
		m.Name, m.Topics, m.Sum, m.By = fmt.Sprint("m", i+1), []string{"usage"}, "n", []string{"c"}
		definition, err := meter.DefineWithStatements(&m)
		require.NoError(t, err)
		decoded, err := meter.Decode(uint32(i+1), definition)
		require.NoError(t, err)
		step.Meters = append(step.Meters, MeterChange{Create: decoded})
	}
	return step
}

// usageOf returns a step with an event in a minute for each of some customers.
func usageOf(id string, minute int64, customers []int) Step {
	step := Step{ProcessedAt: month(time.May).UnixNano()}
	for i, c := range customers {
		e := event("usage", fmt.Sprint(id, "/", i), fmt.Sprintf(`{"c":"c%d","n":%d}`, c, 1+c%7))
		e.Timestamp = time.Unix(60*minute, 0)
		step.Records = AppendRecord(step.Records, e)
	}
	return step
}

// skipWarming ends the passes of a store that has just been opened or replaced.
func skipWarming(t testing.TB, s *Store) {
	t.Helper()
	require.NoError(t, s.metering.load(s.gen.db, &s.summary))
	for _, m := range s.metering.all {
		m.warming.isDone = true
	}
}

// The stores get the same entries. Each change comes while the passes are halfway, and all rows are used after it.
func TestNoResultDependsOnWarmingTheCache(t *testing.T) {
	t.Parallel()
	const customers = 2*minWarmRows + 100
	forget := func(t *testing.T, s *Store) {
		for c := range 30 {
			play(t, s, changing(MeterChange{Forget: meter.PrefixOf(uint32(1 + c%3)).With(fmt.Sprint("c", c))}))
		}
	}
	expire := func(t *testing.T, s *Store) {
		hideBefore(t, s, 1)
		rows, _, err := s.FindExpiredRows(t.Context(), &s.Meters()[0], nil, 2*customers)
		require.NoError(t, err)
		play(t, s, changing(MeterChange{Retention: &RetentionChange{Meter: 1, Kind: RemoveRows, Rows: rows}}))
	}
	remove := func(t *testing.T, s *Store) { play(t, s, changing(MeterChange{Remove: 2})) }

	source := openStore(t, vfs.NewMem())
	play(t, source, eachKindOfRow(t, "minute"))
	everyone := rand.New(rand.NewPCG(1, 2)).Perm(customers)
	play(t, source, usageOf("first", 0, everyone))
	first := streamOf(t, source)
	play(t, source, usageOf("second", 0, everyone))
	second := streamOf(t, source)

	run := func(t *testing.T, cacheBytes int64, warms bool) (results []any) {
		s := openWithRowCache(t, vfs.NewMem(), cacheBytes)
		defer func() { require.NoError(t, s.Close()) }()
		swap := func(stream []byte) {
			incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
			require.NoError(t, err)
			require.NoError(t, s.Swap(incoming))
			if !warms {
				skipWarming(t, s)
			}
		}
		snapshot := func(*testing.T, *Store) { swap(second) }
		for _, change := range []func(*testing.T, *Store){forget, expire, remove, snapshot} {
			swap(first)
			play(t, s, usageOf("few", 0, everyone[:minWarmRows/rowsPerLookup]))
			if warms && cacheBytes == 0 {
				require.Greater(t, s.metering.rowCache.Len(), 3*minWarmRows-1, "each pass has begun")
				require.False(t, s.metering.all[0].warming.isDone)
			}
			change(t, s)
			for i, some := range [][]int{everyone[100:200], everyone} {
				step := usageOf(fmt.Sprint("after", i), 0, some)
				for range some {
					step.Limits = step.Limits.Append([]meter.Limit{{Meter: 1, Most: eval.AmountOf(12)}}[:i])
				}
				results = append(results, play(t, s, step))
			}
			requireVerified(t, s)
			results = append(results, s.State().Digest, rowsOf(t, s))
		}
		return results
	}
	want := run(t, 0, false)
	for _, cacheBytes := range someOf(t, []int64{0, 1, 32 << 10}) {
		require.Equal(t, want, run(t, cacheBytes, true), "a cache of %d bytes", cacheBytes)
	}
}

func TestOnlyLookupsPayForWarmingTheCache(t *testing.T) {
	t.Parallel()
	const customers, few = minWarmRows, minWarmRows / rowsPerLookup
	fs, everyone := vfs.NewMem(), rand.New(rand.NewPCG(1, 2)).Perm(customers)
	s := openStore(t, fs)
	play(t, s, Step{Meters: eachKindOfRow(t, "minute").Meters[:1]})
	play(t, s, usageOf("past", 0, everyone))
	play(t, s, usageOf("current", 1, everyone))
	require.NoError(t, s.Close())

	s = openStore(t, fs)
	play(t, s, Step{})
	require.Zero(t, s.metering.rowCache.Len(), "a start reads no rows")
	play(t, s, usageOf("a", 1, everyone[:few-1]))
	require.Equal(t, few-1, s.metering.rowCache.Len(), "too little is paid for a step")
	play(t, s, usageOf("late", 0, everyone[:1]))
	require.InDelta(t, customers/2, s.metering.rowCache.Len(), few+1, "one step has read both windows of half of the customers")
	play(t, s, usageOf("b", 1, everyone[few:customers/2]))
	require.Equal(t, customers+1, s.metering.rowCache.Len(), "the late event hasn't diverted the pass")
	require.True(t, s.metering.all[0].warming.isDone)
}

func TestWarmingEndsIfNearlyAllRowsAreInOtherWindows(t *testing.T) {
	t.Parallel()
	fs, everyone := vfs.NewMem(), rand.New(rand.NewPCG(1, 2)).Perm(minWarmRows/rowsPerLookup)
	s := openStore(t, fs)
	play(t, s, Step{Meters: eachKindOfRow(t, "minute").Meters[:1]})
	for minute := range int64(3 * rowsPerLookup) {
		play(t, s, usageOf(fmt.Sprint(minute), minute, everyone))
	}
	require.NoError(t, s.Close())

	s = openStore(t, fs)
	play(t, s, usageOf("again", 0, everyone))
	require.True(t, s.metering.all[0].warming.isDone)
}

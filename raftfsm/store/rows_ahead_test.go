package store

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// randomUsage returns a step with usage, refunds, grants and other events, of which many are duplicates.
func randomUsage(random *rand.Rand, events int, hasLimits bool) Step {
	step := Step{ProcessedAt: month(time.May).UnixNano()}
	for range events {
		topic := []string{"usage", "usage", "usage", "grant", "other"}[random.IntN(5)]
		customer := fmt.Sprint("c", random.IntN(100))
		if random.IntN(100) == 0 {
			customer = strings.Repeat("c", oncelog.MaxGroupBytes+1)
		}
		payload := fmt.Sprintf(`{"c":%q,"m":%d,"n":%d.5,"expires":"never"}`, customer, random.IntN(3), random.IntN(9)-2)
		step.Records = AppendRecord(step.Records, event(topic, fmt.Sprint(random.IntN(8000)), payload))
		if hasLimits {
			limits := []meter.Limit{{Meter: 1}, {Meter: 3, Most: eval.AmountOf(60)}}
			step.Limits = step.Limits.Append(limits[:random.IntN(3)])
		}
	}
	return step
}

// Two stores get the same events: one in batches of several parts, and one in batches that are too small to read ahead.
func TestNoResultDependsOnReadingAhead(t *testing.T) {
	t.Parallel()
	const small = sortedLoad / 2
	const large = 2*aheadEvents + small
	create := func(number uint32, m oncelog.Meter) MeterChange {
		m.Name = fmt.Sprint("m", number)
		m.Topics = []string{"usage"}
		definition, err := meter.DefineWithStatements(&m)
		require.NoError(t, err)
		decoded, err := meter.Decode(number, definition)
		require.NoError(t, err)
		return MeterChange{Create: decoded}
	}
	changes := [][]MeterChange{
		{
			create(1, oncelog.Meter{Sum: "n", By: []string{"c"}, Grants: "grant"}),
			create(2, oncelog.Meter{By: []string{"m", "c"}, Where: []string{"n>0"}, Also: oncelog.MeterFunctions{Max: []string{"n"}}}),
			{Create: newMeter(t, 3)},
		},
		nil,
		{{Forget: meter.PrefixOf(1).With("c7")}},
		{{Remove: 2}},
		{{Create: newMeter(t, 4)}},
	}
	run := func(batch int) (outcomes []Outcome, counts []meter.Counts) {
		s, random := openStore(t, vfs.NewMem()), rand.New(rand.NewPCG(9, 10))
		for round, change := range changes {
			play(t, s, Step{Meters: change})
			for range large / batch {
				outcomes = append(outcomes, play(t, s, randomUsage(random, batch, round%2 == 1))...)
			}
			require.Equal(t, batch == large, len(s.metering.ahead.measurements) > 0)
			for _, m := range s.Meters() {
				counts = append(counts, m.Counts) // they include the hash of all rows
			}
		}
		requireVerified(t, s)
		return outcomes, counts
	}
	wantOutcomes, wantCounts := run(small)
	outcomes, counts := run(large)
	require.Equal(t, wantCounts, counts)
	require.Equal(t, wantOutcomes, outcomes)
}

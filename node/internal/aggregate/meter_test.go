package aggregate

import (
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// activeUsers is a meter by customer, user and day. Each user of acme and bolt is active on each day.
type activeUsers struct {
	*Runner
	meter *meter.Meter
}

func newActiveUsers(t testing.TB, users, days int) activeUsers {
	t.Helper()
	s, err := store.Open("data", store.Options{FS: vfs.NewMem(), FilterBytes: 64 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	definition, err := meter.Define(&oncelog.Meter{
		Name: "users", Topics: []string{"call"}, Sum: "tokens", By: []string{"customer", "user"}, Window: "day", Zone: "Europe/Berlin",
	})
	require.NoError(t, err)
	m, err := meter.Decode(1, definition)
	require.NoError(t, err)
	create := store.Step{Meters: []store.MeterChange{{Create: m}}}
	require.NoError(t, s.Write(store.RaftPosition{Index: 1, Term: 1}, []store.Step{create}, func() map[string][]byte { return nil }))
	write(t, s, 2*users*days, 1000, func(i int) oncelog.Event {
		customer, user, day := []string{"acme", "bolt"}[i%2], i/2%users, i/2/users
		return oncelog.Event{
			Topic: "call", EventID: fmt.Sprint(i), Source: "test", Timestamp: time.Date(2026, 3, 1+day, 12, 0, 0, 0, time.UTC),
			Payload: fmt.Appendf(nil, `{"customer":%q,"user":"%s-%031d","tokens":%d}`, customer, customer, user, i%5000),
		}
	})
	r := NewRunner(s)
	r.cores = newCores(1, func() uint64 { return 0 }) // an idle node never rests
	return activeUsers{r, m}
}

// read returns the values of the last row.
func (a activeUsers) read(t testing.TB, q oncelog.MeterQuery) (values []oncelog.Value, err error) {
	selection, err := a.meter.Plan.Select(&q)
	require.NoError(t, err)
	err = a.RunMeter(t.Context(), a.meter, &selection, q.Top, func(_ oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		for row := range rows {
			values = row.Values
		}
		return nil
	})
	return values, err
}

func TestTheDistinctTextsOfAMeterCountAsMemory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	a := newActiveUsers(t, 20_000, 1)
	users := oncelog.MeterQuery{Distinct: []string{"user"}}
	values, err := a.read(t, users)
	require.NoError(t, err)
	require.Equal(t, "40000", values[1].Text)

	a.memory = newMemory(5<<20, 0) // a fold, and 1 MiB for the result
	_, err = a.read(t, oncelog.MeterQuery{By: []string{"customer"}})
	require.NoError(t, err)
	_, err = a.read(t, users)
	require.ErrorIs(t, err, oncelog.ErrTooManyGroups)
	require.Zero(t, a.memory.held.Load())
}

// BenchmarkActiveUsers reads a customer's 1,000 active users in a month, in turns with one sum over the same rows.
// The aim is a ratio of at most 3.
func BenchmarkActiveUsers(b *testing.B) {
	for _, days := range []int{1, 30} {
		b.Run(fmt.Sprint("days=", days), func(b *testing.B) {
			a := newActiveUsers(b, 1000, days)
			sum := oncelog.MeterQuery{Where: []string{"customer=acme"}, Window: "month", Ungrouped: true}
			users := oncelog.MeterQuery{Where: sum.Where, Window: "month", By: []string{"customer"}, Distinct: []string{"user"}}
			var sums, counts []time.Duration
			timed := func(q oncelog.MeterQuery) time.Duration {
				begin := time.Now()
				values, err := a.read(b, q)
				took := time.Since(begin)
				require.NoError(b, err)
				require.True(b, q.Ungrouped || values[1].Text == "1000")
				return took
			}
			for b.Loop() {
				sums = append(sums, timed(sum))
				counts = append(counts, timed(users))
			}
			b.ReportMetric(1000*median(sums), "sum-ms")
			b.ReportMetric(1000*median(counts), "users-ms")
			b.ReportMetric(median(counts)/median(sums), "ratio")
		})
	}
}

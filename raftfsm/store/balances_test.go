package store

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

func newBalance(t testing.TB) *meter.Meter {
	t.Helper()
	m, err := meter.Decode(1, []byte(`{"name":"m1","topics":["usage"],"sum":"n","by":["c"],"zone":"UTC","offsets":[{}],"grants":"grant"}`))
	require.NoError(t, err)
	return m
}

func month(n time.Month) time.Time { return time.Date(2027, n, 1, 0, 0, 0, 0, time.UTC) }

// granting returns a step that gives a customer an allowance for a month.
func granting(id, customer string, amount int, m time.Month) Step {
	payload := fmt.Sprintf(`{"c":%q,"n":%d,"starts":%q,"expires":%q}`,
		customer, amount, month(m).Format(time.RFC3339), month(m+1).Format(time.RFC3339))
	return Step{Records: AppendRecord(nil, event("grant", id, payload))}
}

// paying returns a step with prepaid usage in a month, which arrives in December.
func paying(id, customer string, amount int, m time.Month) Step {
	e := event("usage", id, fmt.Sprintf(`{"c":%q,"n":%d}`, customer, amount))
	e.Timestamp = month(m)
	return Step{
		Records: AppendRecord(nil, e), Limits: meter.Limits{}.Append([]meter.Limit{{Meter: 1}}),
		ProcessedAt: month(time.December).UnixNano(),
	}
}

// lifeOfABalance archives January's allowances, uses and lowers one of them, and forgets the other.
func lifeOfABalance(t *testing.T) []Step {
	t.Helper()
	return []Step{
		changing(MeterChange{Create: newBalance(t)}),
		granting("a", "acme", 10, time.January),
		granting("b", "acme", 10, time.February),
		paying("c", "acme", 4, time.February),
		paying("d", "acme", 7, time.January),
		granting("e", "acme", -2, time.January),
		paying("f", "acme", 2, time.January),
		granting("g", forgotten, 10, time.January),
		paying("h", forgotten, -1, time.February),
		granting("skipped", "acme", -1, time.March),
		changing(MeterChange{Forget: meter.PrefixOf(1).With(forgotten)}),
	}
}

func TestCrashAtEachStepOfABalance(t *testing.T) {
	t.Parallel()
	crashAtEachStep(t, lifeOfABalance(t), 1, "m1 acme 11")
}

func TestASnapshotBringsItsBalances(t *testing.T) {
	t.Parallel()
	snapshotAtEachStep(t, lifeOfABalance(t))
}

func storeWithABalance(t *testing.T) *Store {
	t.Helper()
	s := openStore(t, vfs.NewMem())
	for _, step := range lifeOfABalance(t) {
		play(t, s, step)
	}
	awaitPurged(t, s, s.Applied().Index)
	return s
}

// The counts have the hash of all keys and values. Don't update them: make a change a new kind of command.
func TestTheFormatOfBalancesNeverChanges(t *testing.T) {
	t.Parallel()
	s := storeWithABalance(t)
	counts := s.Meters()[0].Counts
	require.Equal(t, "1be71fc37ce44e02", fmt.Sprintf("%x", hashEntry(nil, counts.Encode())))
	require.Equal(t, byte(8), s.applied.encode()[0])
	play(t, s, changing(MeterChange{Remove: 1}))
	require.Equal(t, byte(8), s.applied.encode()[0])
	requireVerified(t, s)
}

func TestVerifyFindsADamagedBalance(t *testing.T) {
	t.Parallel()
	row := meter.AppendWindow(rowRange(meter.PrefixOf(1).With("acme")).Start, 0)
	archived := allowanceKey(row, meter.Period{Starts: month(time.January), Expires: month(time.February)})
	for name, key := range map[string][]byte{"the credit": row, "an archived allowance": archived} {
		s := storeWithABalance(t)
		requireVerified(t, s)
		value, err := getKey(s.gen.db, key, func(value []byte) ([]byte, error) { return bytes.Clone(value), nil })
		require.NoError(t, err, name)
		value[1]++ // the first digit
		for _, damage := range []func() error{
			func() error { return s.gen.db.Set(key, value, pebble.NoSync) },
			func() error { return s.gen.db.Delete(key, pebble.NoSync) },
		} {
			require.NoError(t, damage())
			_, err = verifyDatabase(s.gen.db, false)
			require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
			require.ErrorContains(t, err, "a row of the meter m1 is damaged or missing", name)
		}
	}
}

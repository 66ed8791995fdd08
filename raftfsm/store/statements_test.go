package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// creatingAccounts returns a step that creates a balance with statements from all stored events.
func creatingAccounts(t testing.TB, number uint32) Step {
	t.Helper()
	const definition = `{"name":"m%d","topics":["usage"],"sum":"n","by":["c"],"zone":"UTC","offsets":[{}],` +
		`"grants":"grant","statements":true,"after":0}`
	m, err := meter.Decode(number, fmt.Appendf(nil, definition, number))
	require.NoError(t, err)
	return changing(MeterChange{Create: m})
}

func building(number uint32, after, through uint64) Step {
	return changing(MeterChange{Backfill: Backfill{Meter: number, After: after, Through: through}})
}

func storedIn(m time.Month, step Step) Step {
	step.ProcessedAt = month(m).UnixNano()
	return step
}

// lifeOfAccounts builds a balance while grants arrive. It then archives spans, closes months, refunds late, and
// forgets a customer.
func lifeOfAccounts(t *testing.T) []Step {
	t.Helper()
	return []Step{
		storedIn(time.January, granting("a", "acme", 10, time.January)),
		creatingAccounts(t, 1),
		storedIn(time.January, granting("b", forgotten, 10, time.January)),
		building(1, 0, 1),
		building(1, 1, 100),
		storedIn(time.January, paying("c", "acme", 7, time.January)),
		storedIn(time.January, paying("d", forgotten, 7, time.January)),
		paying("unmatched", "acme", -1, time.February),
		paying("unmatched too", forgotten, -1, time.February),
		paying("late", "acme", -2, time.January),
		paying("refused", "acme", 7, time.January),
		changing(MeterChange{Forget: meter.PrefixOf(1).With(forgotten)}),
	}
}

func TestCrashAtEachStepOfAnAccount(t *testing.T) {
	t.Parallel()
	crashAtEachStep(t, lifeOfAccounts(t), 1, "m1 acme 4")
}

func TestASnapshotBringsItsAccounts(t *testing.T) {
	t.Parallel()
	snapshotAtEachStep(t, lifeOfAccounts(t))
}

func storeAfter(t *testing.T, steps []Step) *Store {
	t.Helper()
	s := openStore(t, vfs.NewMem())
	for _, step := range steps {
		play(t, s, step)
	}
	return s
}

// entriesOf returns the keys and the values in a range.
func entriesOf(t *testing.T, s *Store, r pebble.KeyRange) (keys, values [][]byte) {
	t.Helper()
	it, err := s.gen.db.NewIter(&pebble.IterOptions{LowerBound: r.Start, UpperBound: r.End})
	require.NoError(t, err)
	for ok := it.First(); ok; ok = it.Next() {
		keys, values = append(keys, bytes.Clone(it.Key())), append(values, bytes.Clone(it.Value()))
	}
	require.NoError(t, it.Close())
	return keys, values
}

func TestVerifyFindsADamagedSpanOrMonth(t *testing.T) {
	t.Parallel()
	for _, kind := range []byte{kindSpan, kindMonth} {
		s := storeAfter(t, lifeOfAccounts(t))
		awaitPurged(t, s, s.Applied().Index)
		requireVerified(t, s)
		keys, values := entriesOf(t, s, prefixRange(kind, nil))
		require.Len(t, keys, 1, "neither the forgotten customer nor an idle month has a key")
		require.NoError(t, s.gen.db.Set(keys[0], append(values[0], '0'), pebble.NoSync))
		_, err := verifyDatabase(s.gen.db, false)
		require.ErrorContains(t, err, "a row of the meter m1 is damaged or missing")
	}
}

func TestForgettingRemovesSpansAndMonthsFromAllTables(t *testing.T) {
	t.Parallel()
	life := lifeOfAccounts(t)
	s := storeAfter(t, life[:len(life)-1])
	// Unlike an iterator, this also counts the values that a deletion only hides.
	valuesInTables := func() (n int) {
		_, err := s.Flush()
		require.NoError(t, err)
		for _, kind := range []byte{kindSpan, kindMonth} {
			keys := prefixRange(kind, meter.PrefixOf(1).With(forgotten))
			found, err := s.gen.db.ScanStatistics(t.Context(), keys.Start, keys.End, pebble.ScanStatisticsOptions{})
			require.NoError(t, err)
			n += found.Accumulated.KindsCount[pebble.InternalKeyKindSet]
		}
		return n
	}
	require.Equal(t, 2, valuesInTables())
	play(t, s, life[len(life)-1])
	awaitPurged(t, s, s.Applied().Index)
	require.Zero(t, valuesInTables())
}

// drawBookings returns steps with one event of acme each, about four a day. Many are late, and some grants can't be
// counted.
func drawBookings(seed uint64, count int) (steps []Step) {
	random, now := rand.New(rand.NewPCG(seed, 92)), month(time.January)
	someDay := func() time.Time {
		late := []int{3, 3, 10, 600}[random.IntN(4)]
		return now.Truncate(24*time.Hour).AddDate(0, 0, 1-random.IntN(late))
	}
	for i := range count {
		now = now.Add(time.Duration(random.IntN(12)) * time.Hour)
		topic, terms := "usage", ""
		if random.IntN(3) == 0 {
			starts := someDay()
			expires := starts.AddDate(0, 0, 1+random.IntN(6))
			topic, terms = "grant", fmt.Sprintf(`,"starts":%q,"expires":%q`, starts.Format(time.RFC3339), expires.Format(time.RFC3339))
		}
		e := event(topic, fmt.Sprint(i), fmt.Sprintf(`{"c":"acme","n":%d%s}`, random.IntN(20)-4, terms))
		e.Timestamp = someDay()
		steps = append(steps, Step{Records: AppendRecord(nil, e), ProcessedAt: now.UnixNano()})
	}
	return steps
}

// playTogether applies steps in transactions of a size.
func playTogether(t *testing.T, s *Store, steps []Step, size int) {
	t.Helper()
	for some := range slices.Chunk(slices.Clone(steps), size) {
		for i := range some {
			if some[i].Records != nil {
				some[i].IDs, some[i].Outcomes = new(Range), new([]Outcome)
			}
		}
		require.NoError(t, s.Write(RaftPosition{Index: s.Applied().Index + 1, Term: 1}, some, noMeta))
	}
}

// longStory is enough events to drop both allowances and spans.
const longStory = 4000

// A transaction only fetches some of the archive, and a balance that is being built reads both committed blocks and
// the transaction's own. None of that may show in the result.
func TestAccountsDontDependOnTransactions(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	counts := []int{longStory, 300, 300, 300, 300, 300}
	for _, seed := range someBelow(t, uint64(len(counts)), 1) {
		events := drawBookings(seed, counts[seed])
		first := append([]Step{creatingAccounts(t, 1)}, append(events[:20:20], creatingAccounts(t, 2))...)
		rest := slices.Concat(events[20:100], []Step{building(2, 0, 90), building(2, 0, 95)},
			events[100:200], []Step{building(2, 90, 250)}, events[200:])
		var want *Store
		for _, size := range []int{len(rest), 1, 37} {
			s := storeAfter(t, first)
			playTogether(t, s, rest, size)
			requireVerified(t, s)
			if want == nil {
				want = s
			}
			require.Equal(t, want.State().Digest, s.State().Digest, "seed %d, transactions of %d", seed, size)
		}
		for i, keys := range groupRanges(meter.PrefixOf(1)) {
			_, live := entriesOf(t, want, keys)
			_, built := entriesOf(t, want, groupRanges(meter.PrefixOf(2))[i])
			require.NotEmpty(t, live)
			require.Equal(t, live, built, "seed %d", seed)
		}
		require.Equal(t, want.Meters()[0].Progress, want.Meters()[1].Progress)
	}
}

// The counts have the hash of all keys and values. Don't update them: make a change a new kind of command.
func TestTheFormatOfAccountsNeverChanges(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := storeAfter(t, []Step{creatingAccounts(t, 1)})
	playTogether(t, s, drawBookings(0, longStory), 500)
	m := s.Meters()[0]

	// A history must follow the same rules, even where they drop allowances and spans.
	replay := m.NewReplay(eval.Group("acme\xff"))
	for _, r := range collect(t, s, oncelog.Query{}) {
		replay.Add(&r)
	}
	_, rows := entriesOf(t, s, rowRange(meter.PrefixOf(1)))
	var a meter.Account
	_, err := a.ParseValue(rows[0])
	require.NoError(t, err)
	require.Equal(t, oncelog.MaxAllowances, a.Kept)
	require.InDelta(t, meter.MaxPayments-4, a.Payments, 4)
	replay.Account.Current = a.Current
	require.Equal(t, a.AppendValue(nil), replay.Account.AppendValue(nil))

	require.Equal(t, "50880bbe182b7b8f", fmt.Sprintf("%x", hashEntry(nil, m.Encode())))
	play(t, s, changing(MeterChange{Remove: 1}))
	require.Equal(t, byte(9), s.applied.encode()[0])
	requireVerified(t, s)
}

func TestASkippedGrantClosesMonthsInAnyTransaction(t *testing.T) {
	t.Parallel()
	steps := []Step{
		creatingAccounts(t, 1),
		storedIn(time.January, granting("a", "acme", 10, time.January)),
		storedIn(time.March, granting("skipped", "acme", -1, time.March)),
	}
	together := storeAfter(t, steps[:1])
	playTogether(t, together, steps[1:], 2)
	require.Equal(t, storeAfter(t, steps).State().Digest, together.State().Digest)
}

func TestBuildingFailsIfRetentionOvertakesIt(t *testing.T) {
	t.Parallel()
	for kept, want := range map[uint64]meter.Phase{2: meter.Live, 1: meter.Failed} {
		s := storeAfter(t, []Step{
			spending("usage", "a", 0, "acme"), spending("usage", "b", 0, "acme"), spending("usage", "c", 0, "acme"),
			creatingAccounts(t, 1), building(1, 0, 1),
		})
		trims, err := s.PlanTrims(t.Context(), 1, func(string) Keep { return Keep{Events: kept} })
		require.NoError(t, err)
		playTogether(t, s, []Step{{Trims: trims}, building(1, 1, 3)}, 2)
		require.Equal(t, want, s.Meters()[0].Progress.Phase)
		require.Equal(t, want == meter.Live, s.Meters()[0].IsReady())
	}
}

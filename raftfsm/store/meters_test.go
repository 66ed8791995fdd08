package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
)

// newMeter returns a meter that adds up the field n of all topics, by the field c.
func newMeter(t testing.TB, number uint32) *meter.Meter {
	t.Helper()
	definition := `{"name":"m%d","topics":["*"],"sum":"n","by":["c"],"zone":"UTC","offsets":[{}]}`
	m, err := meter.Decode(number, fmt.Appendf(nil, definition, number))
	require.NoError(t, err)
	return m
}

// spending returns a step in which each customer spends 4. With a limit, that applies to the first meter.
func spending(topic, id string, limit uint64, customers ...string) (step Step) {
	for i, c := range customers {
		step.Records = AppendRecord(step.Records, event(topic, fmt.Sprint(id, i), fmt.Sprintf(`{"c":%q,"n":4}`, c)))
		if limit > 0 {
			step.Limits = step.Limits.Append([]meter.Limit{{Meter: 1, Most: eval.AmountOf(limit)}})
		}
	}
	return step
}

func changing(c MeterChange) Step {
	step := Step{Meters: []MeterChange{c}}
	switch m := c.Create; { // as the state machine does
	case m == nil:
	case !m.IsClassic():
		step.Version = 10
	case m.Statements:
		step.Version = 9
	case m.IsBalance():
		step.Version = 8
	}
	return step
}

// play applies a step as the next log entry, and returns its outcomes. Like the state machine, it requests
// a purge of the rows that the step deletes.
func play(t testing.TB, s *Store, step Step) (outcomes []Outcome) {
	t.Helper()
	index := s.Applied().Index + 1
	if step.Records != nil {
		step.IDs, step.Outcomes = new(Range), &outcomes
	}
	for _, c := range step.Meters {
		purge := s.Erased().Erase(nil)
		if purge.Index, purge.Rows = index, c.Forget; c.Remove != 0 {
			purge.Rows = meter.PrefixOf(c.Remove)
		}
		if purge.Rows != nil && step.Erasures == nil {
			note := PurgeRequest{Index: index, After: purge.After} // it ends a request to forget rows
			step.Erasures = []PurgeRequest{purge, note}
		}
	}
	require.NoError(t, s.Write(RaftPosition{Index: index, Term: 1}, []Step{step}, noMeta))
	return outcomes
}

// rowsOf describes the rows of all meters, in sorted lines.
func rowsOf(t *testing.T, s *Store) (rows []string) {
	t.Helper()
	for _, m := range s.Meters() {
		all, err := m.Plan.Select(&oncelog.MeterQuery{})
		require.NoError(t, err)
		_, err = all.StartAt(m.Retention.Oldest())
		require.NoError(t, err)
		_, _, err = s.ReadRows(t.Context(), m.Meter, &all, func(_ int64, group eval.Group, row meter.Row) error {
			rows = append(rows, fmt.Sprintf("%s %s %s", m.Name, group[:len(group)-1], row.Total))
			return nil
		})
		require.NoError(t, err)
	}
	slices.Sort(rows)
	return rows
}

// forgotten is a customer whose name the tables can't compress.
var forgotten = randomText(rand.New(rand.NewPCG(3, 4)), 24)

// lifeOfMeters returns log entries with everything that can happen to a meter. The last two start purges.
func lifeOfMeters(t *testing.T) []Step {
	t.Helper()
	return []Step{
		spending("usage", "a", 0, "acme", "bolt", forgotten),
		changing(MeterChange{Create: newMeter(t, 1)}),
		changing(MeterChange{Backfill: Backfill{Meter: 1, Through: 1}}),
		spending("usage", "b", 0, "bolt"),
		changing(MeterChange{Backfill: Backfill{Meter: 1, After: 1, Through: 3}}),
		changing(MeterChange{Create: newMeter(t, 2)}),
		spending("usage", "c", 8, "acme", "acme", "bolt", forgotten),
		spending("only-refused", "d", 1, "cato"),
		spending("usage", "c", 100, "acme", "acme", "bolt", forgotten, "acme"),
		changing(MeterChange{Remove: 2}),
		changing(MeterChange{Forget: meter.PrefixOf(1).With(forgotten)}),
	}
}

func openWithRowCache(t *testing.T, fs vfs.FS, size int64) *Store {
	t.Helper()
	options := Options{FS: fs, CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 64 << 10, RowCacheBytes: size}
	s, err := Open(testDir, options)
	require.NoError(t, err)
	return s
}

// After a power loss before any write, the store has the state after one of the entries. The rest of the
// log then has the same outcomes as without the loss, also if the cache keeps no row.
func TestCrashAtEachStepOfAMeter(t *testing.T) {
	t.Parallel()
	crashAtEachStep(t, lifeOfMeters(t), 3, "m1 acme 12", "m1 bolt 8")
}

func TestCrashAtEachStepOfAHold(t *testing.T) {
	t.Parallel()
	crashAtEachStep(t, lifeOfHolds(t), 1, "m1 acme 4")
}

// crashAtEachStep plays a log, after which the first meter has refused some events and has some rows.
func crashAtEachStep(t *testing.T, log []Step, refused uint64, wantRows ...string) {
	testenv.Slow(t)
	t.Helper()
	c, fs := newCrasher()
	s := openWithRowCache(t, fs, 1)
	states, outcomes := []State{s.State()}, [][]Outcome(nil)
	crashes := c.during(func() {
		for _, step := range log {
			outcomes, states = append(outcomes, play(t, s, step)), append(states, s.State())
			_, err := s.Flush()
			require.NoError(t, err)
		}
		awaitPurged(t, s, s.Applied().Index)
	})
	rows, meters := rowsOf(t, s), s.Meters()
	require.Equal(t, wantRows, rows)
	require.Equal(t, refused, meters[0].Refused)
	require.NoError(t, s.Close())

	seen, tried := make(map[uint64]bool), someOf(t, crashes)
	for i, crash := range tried {
		s := openWithRowCache(t, crash.disk, int64(i%2))
		from := s.Applied().Index
		seen[from] = true
		require.Equal(t, states[from].Digest, s.State().Digest, crash.op)
		requireVerified(t, s)
		for ; from < uint64(len(log)); from++ {
			require.Equal(t, outcomes[from], play(t, s, log[from]), crash.op)
		}
		require.Equal(t, states[len(log)], s.State(), crash.op)
		require.Equal(t, rows, rowsOf(t, s), crash.op)
		require.NoError(t, s.Close())
	}
	require.Greater(t, len(seen), 1, "the power losses came after different entries")
	if len(tried) == len(crashes) {
		require.Len(t, seen, len(log)+1, "there was a power loss after each entry")
	}
}

// A purge compacts until the tables look merged, so it must find the same tables in a range as Pebble
// does. Meters with consecutive numbers are the hard case, because their ranges touch.
func TestPurgesOfRowsEnd(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	for _, seed := range someBelow[uint64](t, 40, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, s := rand.New(rand.NewPCG(seed, 1)), openStore(t, vfs.NewMem())
			number := uint32(1)
			play(t, s, changing(MeterChange{Create: newMeter(t, number)}))
			for i := range 10 {
				switch random.IntN(6) {
				case 0:
					play(t, s, spending("usage", fmt.Sprint(i), 0, "a", "b"))
				case 1, 2:
					number++
					play(t, s, changing(MeterChange{Create: newMeter(t, number)}))
					play(t, s, changing(MeterChange{Remove: number}))
				case 3:
					play(t, s, changing(MeterChange{Forget: meter.PrefixOf(1).With("a")}))
				case 4:
					awaitPurged(t, s, s.Applied().Index)
				case 5:
					_, err := s.Flush()
					require.NoError(t, err)
				}
			}
			awaitPurged(t, s, s.Applied().Index)
			requireVerified(t, s)
		})
	}
}

// The only traces of the customer are rows: the old versions of one meter's, and another meter's.
func TestCrashAtEachStepOfAPurgeOfRows(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c, fs := newCrasher()
	s := openStore(t, fs)
	for _, step := range []Step{
		changing(MeterChange{Create: newMeter(t, 1)}), changing(MeterChange{Create: newMeter(t, 2)}),
		spending("usage", "a", 0, forgotten, "acme"), spending("usage", "b", 0, forgotten),
	} {
		play(t, s, step)
		_, err := s.Flush()
		require.NoError(t, err)
	}
	awaitPurged(t, s, erase(t, s, false, 1, 3))
	require.NotEmpty(t, filesWith(t, fs, testDir, forgotten[4:]), "an erasure leaves the rows")
	before := s.Applied().Index
	log := lifeOfMeters(t)
	deletions := log[len(log)-2:]
	complete := func(s *Store) {
		for _, step := range deletions[s.Applied().Index-before:] {
			play(t, s, step)
		}
		awaitPurged(t, s, s.Applied().Index)
	}
	crashes := c.during(func() { complete(s) })
	require.Empty(t, filesWith(t, fs, testDir, forgotten[4:]))

	for _, crash := range crashes {
		s := openStore(t, crash.disk)
		complete(s)
		require.Empty(t, filesWith(t, crash.disk, testDir, forgotten[4:]), crash.op)
		require.Equal(t, []string{"m1 acme 4"}, rowsOf(t, s), crash.op)
		requireVerified(t, s)
		require.NoError(t, s.Close())
	}
}

// The follower has a meter with the same number, other totals for the same rows in its cache, and a hold.
func TestASnapshotBringsItsMeters(t *testing.T) {
	t.Parallel()
	snapshotAtEachStep(t, lifeOfMeters(t))
}

func TestASnapshotBringsItsHolds(t *testing.T) {
	t.Parallel()
	snapshotAtEachStep(t, lifeOfHolds(t))
}

func snapshotAtEachStep(t *testing.T, log []Step) {
	t.Helper()
	for cut := 1; cut < len(log); cut++ {
		leader, follower := openStore(t, vfs.NewMem()), openStore(t, vfs.NewMem())
		play(t, follower, changing(MeterChange{Create: newMeter(t, 1)}))
		play(t, follower, spending("usage", "old", 0, "acme", "acme", "acme", "acme"))
		play(t, follower, holding("usage", "old-hold", 0, 5000, "bolt"))
		for _, step := range log[:cut] {
			play(t, leader, step)
		}
		incoming, err := follower.Receive(t.Context(), bytes.NewReader(streamOf(t, leader)))
		require.NoError(t, err)
		require.NoError(t, follower.Swap(incoming))
		for _, step := range log[cut:] {
			require.Equal(t, play(t, leader, step), play(t, follower, step), "after entry %d", cut)
		}
		require.Equal(t, leader.State(), follower.State(), "after entry %d", cut)
		require.Equal(t, rowsOf(t, leader), rowsOf(t, follower), "after entry %d", cut)
	}
}

func TestVerifyFindsDamagedMeters(t *testing.T) {
	t.Parallel()
	rowKey := func(number uint32, customer string) []byte {
		return meter.AppendWindow(rowRange(meter.PrefixOf(number).With(customer)).Start, 0)
	}
	row := (&meter.Row{Count: 3, Total: eval.AmountOf(13)}).AppendValue(nil, nil)
	counts := meter.Counts{Earlier: 3, Cursor: 3}
	refusal := make([]byte, dedup.KeyLen)
	dedup.NewKey(0, []byte("c1")).Put(refusal)
	for name, c := range map[string]struct {
		// A nil value deletes the key.
		key, value []byte
		says       string
	}{
		"another total":            {rowKey(1, "acme"), row, "a row of the meter m1 is damaged or missing"},
		"a missing row":            {rowKey(1, "acme"), nil, "a row of the meter m1 is damaged or missing"},
		"a forgotten row":          {rowKey(1, forgotten), row, "a row of the meter m1 is damaged or missing"},
		"a row of a removed meter": {rowKey(2, "acme"), row, "rows of a meter that doesn't exist"},
		"other counts":             {meterKey(metaCounts, 1), counts.Encode(), "damaged or missing"},
		"missing counts":           {meterKey(metaCounts, 1), nil, "the counts of the meter m1 are missing"},
		"another definition":       {meterKey(metaDefinition, 1), newMeter(t, 7).Definition, "a meter or the key"},
		"a missing refusal":        {refusal, nil, "the key of a refused event is damaged or missing"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, vfs.NewMem())
			for _, step := range lifeOfMeters(t) {
				play(t, s, step)
			}
			requireVerified(t, s)
			if c.value == nil {
				require.NoError(t, s.gen.db.Delete(c.key, pebble.NoSync))
			} else {
				require.NoError(t, s.gen.db.Set(c.key, c.value, pebble.NoSync))
			}
			err := verifyCheckpoint(t, s, false) // a purge may be running
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			require.ErrorContains(t, err, c.says)
		})
	}
}

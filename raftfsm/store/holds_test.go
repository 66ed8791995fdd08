package store

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// holding returns a step in which each customer holds 4 of 12 at a time. A ttl of 0 releases the holds.
func holding(topic, id string, now uint64, ttl uint32, customers ...string) Step {
	step := spending(topic, id, 12, customers...)
	for range customers {
		step.Holds = step.Holds.Append(meter.HolderOf("holder"), ttl)
	}
	step.Tick, step.Version = now, version.Holds
	return step
}

// lifeOfHolds returns log entries with everything that can happen to a hold. In the end, acme has spent
// 4, and holds 8.
func lifeOfHolds(t *testing.T) []Step {
	t.Helper()
	return []Step{
		changing(MeterChange{Create: newMeter(t, 1)}),
		holding("usage", "a", 0, 100, "acme", "acme", "acme", "acme", "bolt"),
		holding("only-held", "b", 0, 900, forgotten),
		spending("usage", "a", 0, "acme"),
		holding("usage", "a", 50, 900, "acme", "acme"),
		{Tick: 101, Expire: true},
		holding("usage", "c", 101, 900, "bolt"),
		holding("usage", "c", 102, 0, "bolt"),
		holding("usage", "d", 102, 900, "acme", "acme"),
		changing(MeterChange{Forget: meter.PrefixOf(1).With(forgotten)}),
		spending("usage", "e", 12, "acme"),
	}
}

func TestTheLifeOfHolds(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	var last []Outcome
	for _, step := range lifeOfHolds(t) {
		last = play(t, s, step)
		_, err := s.Flush()
		require.NoError(t, err)
		require.Empty(t, filesWith(t, fs, testDir, forgotten[4:]), "a hold contains no texts")
	}
	require.Equal(t, []Outcome{{Refusal: Refusal{meter.OverLimit, 1}, Totals: "4 8"}}, last)
	counts := meter.HoldCounts{Granted: 7, Refused: 2, Settled: 1, Released: 1, Expired: 2}
	require.Equal(t, Holds{HoldCounts: counts, Used: true, NextDeadline: 900}, s.Holds())
	require.Equal(t, []string{"m1 acme 4"}, rowsOf(t, s))
	require.Equal(t, Counters{Received: 1, Unique: 1}, s.State().Counters)
	require.False(t, s.HasTopic("only-held"))
}

// The Raft log has the payload of such a hold, which is probably that of the erased event.
func TestAHoldWithAnErasedKeyRequiresAPurge(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
	play(t, s, spending("usage", "a", 0, "acme"))
	erase(t, s, false, 1)
	retried := func(step Step) bool {
		step.Index = s.Applied().Index + 1
		play(t, s, step)
		return s.Retried() == step.Index
	}
	require.False(t, retried(holding("usage", "b", 0, 1, "acme")))
	rival := holding("usage", "b", 0, 1, "acme")
	rival.Holds = meter.Terms(nil).Append(meter.HolderOf("rival"), 1)
	require.False(t, retried(rival), "the 1 ms that the other hold has left is not the position 1")
	require.True(t, retried(holding("usage", "a", 0, 1, "acme")))
	require.True(t, retried(holding("usage", "a", 0, 0, "acme")))
}

func TestOnlyAHoldRaisesTheStoresVersion(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
	play(t, s, spending("usage", "a", 12, "acme", "acme", "acme"))
	require.Equal(t, byte(version.Meters), s.applied.encode()[0])
	require.True(t, play(t, s, holding("usage", "b", 0, 1, "acme"))[0].IsRefused())
	require.Equal(t, byte(version.Holds), s.applied.encode()[0])
}

func TestVerifyFindsDamagedHolds(t *testing.T) {
	t.Parallel()
	for _, kind := range []byte{kindHold, kindHeld} {
		for name, damage := range map[string]func(db *pebble.DB, key, value []byte) error{
			"missing": func(db *pebble.DB, key, _ []byte) error { return db.Delete(key, pebble.NoSync) },
			"doubled": func(db *pebble.DB, key, value []byte) error {
				key[len(key)-1]++
				return db.Set(key, value, pebble.NoSync)
			},
			"another amount": func(db *pebble.DB, key, value []byte) error {
				value[len(value)-1]++
				return db.Set(key, value, pebble.NoSync)
			},
		} {
			t.Run(fmt.Sprintf("%c %s", kind, name), func(t *testing.T) {
				t.Parallel()
				s := openStore(t, vfs.NewMem())
				for _, step := range lifeOfHolds(t)[:5] {
					play(t, s, step)
				}
				_, err := verifyDatabase(s.gen.db, true)
				require.NoError(t, err)
				_, err = view.Iterate(s.gen.db, layout.KeysOf(kind), func(it *pebble.Iterator) (bool, error) {
					return it.First(), damage(s.gen.db.DB, slices.Clone(it.Key()), slices.Clone(it.Value()))
				})
				require.NoError(t, err)
				_, err = verifyDatabase(s.gen.db, false)
				require.ErrorIs(t, err, errHolds)
				s.metering.unload() // as after a start
				require.ErrorIs(t, s.Write(RaftPosition{Index: 99, Term: 1}, nil, noMeta), oncelog.ErrCorrupt)
			})
		}
	}
}

// The hash fits, as it would if a faulty program had written the sum.
func TestVerifyAddsUpTheHolds(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for _, step := range lifeOfHolds(t)[:5] {
		play(t, s, step)
	}
	key, sum, applied := append([]byte{kindHeld}, "a row without holds"...), []byte("7"), s.applied
	applied.holds.hash += hashEntry(key, sum)
	require.NoError(t, s.gen.db.Set(key, sum, pebble.NoSync))
	require.NoError(t, s.gen.db.Set(appliedStateKey(), applied.encode(), pebble.NoSync))
	_, err := verifyDatabase(s.gen.db, true)
	require.ErrorIs(t, err, errHolds)
}

func TestOnlyTheFirstEventOfAnOpenHoldSettlesIt(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for _, step := range lifeOfHolds(t) {
		play(t, s, step)
	}
	events := []oncelog.Event{
		{Topic: "usage", EventID: "d0"},
		{Topic: "only-held", EventID: "b0"},
		{Topic: "usage", EventID: "d0"},
		{Topic: "other", EventID: "d0"},
		{Topic: "usage", EventID: "a0"}, // settled
		{Topic: "usage", EventID: "a4"}, // expired
		{Topic: "usage", EventID: "c0"}, // released
	}
	for range 2 {
		settles, err := s.Settles(events)
		require.NoError(t, err)
		require.Equal(t, []bool{true, true, false, false, false, false, false}, settles)
		s.metering.unload() // as after a start
	}
}

func TestRegroupedHoldsStayWithinTheReadersMemory(t *testing.T) {
	t.Parallel()
	s, m := openStore(t, vfs.NewMem()), newMeter(t, 1)
	play(t, s, changing(MeterChange{Create: m}))
	play(t, s, holding("usage", "b", 0, 100, "acme", "bolt", "cog"))
	errFull := errors.New("no memory is left")
	readWithin := func(free int, q oncelog.MeterQuery) error {
		selection, err := m.Plan.Select(&q)
		require.NoError(t, err)
		_, _, err = s.ReadRowsWithin(t.Context(), m, &selection,
			func(int64, eval.Group, meter.Row) error { return nil },
			func(int64, eval.Group, eval.Amount) error { return nil },
			func(bytes int) error {
				free -= bytes
				if free < 0 {
					return errFull
				}
				return nil
			})
		return err
	}
	require.ErrorIs(t, readWithin(2*heldSumBytes, oncelog.MeterQuery{By: []string{"c"}}), errFull)
	require.NoError(t, readWithin(heldSumBytes, oncelog.MeterQuery{By: []string{"c"}, Where: []string{"c=bolt"}}))
	require.NoError(t, readWithin(heldSumBytes, oncelog.MeterQuery{Ungrouped: true}))
}

func TestAVisitorsErrorEndsTheReadOfHolds(t *testing.T) {
	t.Parallel()
	s, m := openStore(t, vfs.NewMem()), newMeter(t, 1)
	play(t, s, changing(MeterChange{Create: m}))
	play(t, s, spending("usage", "a", 0, "acme"))
	play(t, s, holding("usage", "b", 0, 100, "acme"))
	all, err := m.Plan.Select(&oncelog.MeterQuery{})
	require.NoError(t, err)
	heldSums := func(rowErr error) (visited int) {
		_, _, err := s.ReadRowsAndHolds(t.Context(), m, &all,
			func(int64, eval.Group, meter.Row) error { return rowErr },
			func(int64, eval.Group, eval.Amount) error {
				visited++
				return nil
			})
		require.ErrorIs(t, err, rowErr)
		return visited
	}
	require.Equal(t, 1, heldSums(nil))
	require.Zero(t, heldSums(errors.New("no memory is left")))
}

package store

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// eraScript drives a store whose topic has keep-keys. Its event n has the event_id n, and is dated at second n.
type eraScript struct {
	*Store
	t *testing.T
}

// threeEras has the events 1 to 100, 101 to 200 and 201 to 300 in one era each.
func threeEras(t *testing.T, fs vfs.FS) eraScript {
	s := eraScript{openStore(t, fs), t}
	s.write(Step{Version: version.Eras, Eras: EraStep{HasNewRules: true}})
	s.publish(1, 100)
	s.change(era.End, 0)
	s.publish(101, 200)
	s.change(era.End, era.FirstNumber)
	s.publish(201, 300)
	return s
}

func (s eraScript) write(step Step) (outcomes []Outcome) {
	step.Index = s.Applied().Index + 1
	step.Tick = step.Index * 100_000
	step.Outcomes = &outcomes
	step.Rule = func(string) oncelog.RetentionRule { return oncelog.RetentionRule{KeepKeys: time.Minute} }
	require.NoError(s.t, s.Write(RaftPosition{Index: step.Index, Term: 1}, []Step{step}, noMeta))
	return outcomes
}

func datedEvent(n int) *oncelog.Event {
	e := event("logs", fmt.Sprint(n), `{}`)
	e.Timestamp = time.Unix(int64(n), 0)
	return e
}

func (s eraScript) publish(first, last int) []Outcome {
	step := Step{IDs: new(Range)}
	for n := first; n <= last; n++ {
		step.Records = AppendRecord(step.Records, datedEvent(n))
	}
	return s.write(step)
}

func (s eraScript) change(a era.Action, number uint32) {
	s.write(Step{Eras: EraStep{Changes: []era.Change{{Action: a, Number: number, Keep: time.Minute}}}})
}

func (s eraScript) removeOldEvents() { trim(s.t, s.Store, "logs", Keep{From: 201}) }

func TestAPowerLossDuringADropLosesNothing(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c, fs := newCrasher()
	s := threeEras(t, fs)
	s.removeOldEvents()
	_, err := s.Flush()
	require.NoError(t, err)
	before := s.State()
	crashes := c.during(func() {
		s.change(era.Drop, 0)
		require.NoError(t, s.compactEras(t.Context(), s.gen))
		_, err := s.Flush()
		require.NoError(t, err)
	})
	dropped := s.State()
	require.EqualValues(t, 100, dropped.Topics[0].ExpiredKeys)

	replays := 0
	for _, crash := range crashes {
		s := eraScript{openStore(t, crash.disk), t}
		if s.Applied() == before.Applied {
			require.Equal(t, before, s.State(), crash.op)
			_, found, err := s.Lookup(datedEvent(1))
			require.NoError(t, err)
			require.True(t, found, crash.op)
			s.change(era.Drop, 0)
			replays++
		}
		require.Equal(t, dropped, s.State(), crash.op)
		require.Equal(t, []Outcome{tooOld, {ID: 101, Duplicate: true}}, s.publish(100, 101), crash.op)
		require.Equal(t, []Outcome{{ID: 300, Duplicate: true}, {ID: 301}}, s.publish(300, 301), crash.op)
		require.NoError(t, s.Close())
		_, _, err = Verify(t.Context(), testDir, Options{FS: crash.disk})
		require.NoError(t, err, crash.op)
	}
	t.Logf("%d power losses, %d before the drop was on disk", len(crashes), replays)
	require.Positive(t, replays)
	require.Less(t, replays, len(crashes))
}

func TestADropFreesItsTablesAndAnErasureStillWorks(t *testing.T) {
	t.Parallel()
	s := threeEras(t, vfs.NewMem())
	s.removeOldEvents()
	_, err := s.Flush()
	require.NoError(t, err)
	s.change(era.Drop, era.FirstNumber)
	s.change(era.Drop, 0)
	require.Eventually(t, func() bool {
		size, err := s.gen.db.EstimateDiskUsage(eraRange(0).Start, eraRange(era.FirstNumber).End)
		return err == nil && size == 0
	}, time.Minute, time.Millisecond)
	awaitPurged(t, s.Store, erase(t, s.Store, true, 250))
}

// Under the topic's id, the cache of neighbors would let one node find a key that all others have dropped.
func TestNeighborsAreCachedUnderTheirOwnEra(t *testing.T) {
	t.Parallel()
	s := threeEras(t, vfs.NewMem())
	for id, number := range map[uint64]uint32{1: 0, 101: era.FirstNumber, 201: era.FirstNumber + 1} {
		entries, err := keySource{&txn{store: s.Store, gen: s.gen}}.AppendBlock(nil, id)
		require.NoError(t, err)
		require.Len(t, entries, 100)
		require.Equal(t, dedup.NewKey(number, fmt.Append(nil, id)), entries[0].Key)
	}
}

func TestALargeBatchFindsItsKeysInAllEras(t *testing.T) {
	t.Parallel()
	s := threeEras(t, vfs.NewMem())
	for i, o := range s.publish(1, closedKeys+1000) {
		require.Equal(t, Outcome{ID: uint64(i + 1), Duplicate: i < 300}, o)
	}
}

func TestAReadByKeyKnowsAllErasAndReportsAGap(t *testing.T) {
	t.Parallel()
	s := threeEras(t, vfs.NewMem())
	for _, id := range []uint64{1, 150, 300} {
		require.Equal(t, []uint64{id}, ids(collect(t, s.Store, oncelog.Query{EventID: fmt.Sprint(id)})))
	}
	s.removeOldEvents()
	require.Empty(t, collect(t, s.Store, oncelog.Query{EventID: "never sent", Whole: 1}))
	s.change(era.Drop, 0)
	require.Len(t, collect(t, s.Store, oncelog.Query{EventID: "300", Whole: 1}), 1)
	for id, horizon := range map[string]time.Time{"1": time.Unix(100, 0).UTC(), "150": {}} {
		var gap *oncelog.TrimmedError
		for _, err := range s.Events(t.Context(), oncelog.Query{EventID: id, Whole: 1}) {
			require.ErrorAs(t, err, &gap)
		}
		require.Equal(t, &oncelog.TrimmedError{From: 1, First: 201, KeyHorizon: horizon}, gap)
	}
}

func TestARetryOfAnErasedEventIsPurgedAfterItsKeyHasExpired(t *testing.T) {
	t.Parallel()
	s := threeEras(t, vfs.NewMem())
	erase(t, s.Store, false, 5)
	s.removeOldEvents()
	s.change(era.Drop, 0)
	require.Equal(t, []Outcome{tooOld}, s.publish(5, 5))
	require.Equal(t, s.Applied().Index, s.Retried())
	carries, err := s.HasErased(records(datedEvent(5)))
	require.NoError(t, err)
	require.True(t, carries)
}

func TestADropDeletesTheNotesOfItsRefusals(t *testing.T) {
	t.Parallel()
	const third = era.FirstNumber + 1
	s := threeEras(t, vfs.NewMem())
	s.write(Step{Erasures: []PurgeRequest{{Index: s.Applied().Index + 1, Scope: Scope{All: true}}}})
	s.write(Step{Records: records(datedEvent(301)), Limits: meter.Limits(nil).Append([]meter.Limit{{Meter: 1}}), IDs: new(Range)})
	note := func() []byte {
		value, err := view.GetIfAny(s.gen.db, refusalKey(dedup.NewKey(third, []byte("301"))))
		require.NoError(t, err)
		return value
	}
	require.NotNil(t, note())
	s.change(era.End, third)
	trim(t, s.Store, "logs", Keep{From: math.MaxUint64})
	s.change(era.Drop, third)
	require.Nil(t, note())
	require.Equal(t, []Outcome{tooOld}, s.publish(301, 301))
	require.Equal(t, s.Applied().Index, s.Retried(), "an erasure may have covered the refused event")
}

func TestAFaultyRetryIsNotStoredIfItsKeyExpiresOnTheWay(t *testing.T) {
	t.Parallel()
	s := threeEras(t, vfs.NewMem())
	s.removeOldEvents()
	retry := datedEvent(5)
	retry.Timestamp = time.Unix(9000, 0)
	_, found, err := s.ConfirmRetry(retry)
	require.NoError(t, err)
	require.True(t, found)
	s.change(era.Drop, 0)
	require.Equal(t, []Outcome{tooOld}, s.write(Step{Records: records(retry), IDs: new(Range)}))
}

func TestVerifyChecksTheEras(t *testing.T) {
	t.Parallel()
	setKey := func(s eraScript, number uint32, id uint64) error {
		key, value := dedup.NewKey(number, fmt.Append(nil, id)).Encode(), make([]byte, dedup.ValueLen)
		dedup.Value{ID: id}.Put(value)
		return s.gen.db.Set(key[:], value, pebble.NoSync)
	}
	setEra := func(s eraScript, change func(*era.Era)) error {
		h := *s.Eras()[0].History
		change(&h.Current)
		return s.gen.db.Set(erasKey(0), h.AppendTo(nil), pebble.NoSync)
	}
	for want, damage := range map[string]func(eraScript) error{
		"no live era":        func(s eraScript) error { return setKey(s, 0, 5) },
		"the wrong era":      func(s eraScript) error { return setKey(s, era.FirstNumber, 250) },
		"greatest timestamp": func(s eraScript) error { return setEra(s, func(e *era.Era) { e.Greatest-- }) },
		"keys don't match":   func(s eraScript) error { return setEra(s, func(e *era.Era) { e.RefusalHash++ }) },
		"no topic":           func(s eraScript) error { return s.gen.db.Delete(erasKey(0), pebble.NoSync) },
	} {
		fs := vfs.NewMem()
		s := threeEras(t, fs)
		s.removeOldEvents()
		s.change(era.Drop, 0)
		require.NoError(t, damage(s))
		require.NoError(t, s.flushAll(s.gen))
		require.NoError(t, s.Close())
		_, _, err := Verify(t.Context(), testDir, Options{FS: fs})
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, want)
	}
}

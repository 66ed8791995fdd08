package raftfsm

import (
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// In the model, a row is gone as soon as the horizon passes it. Removing rows changes nothing.

func (m *modelMeter) hasExpired(key modelKey) bool { return key.window < m.horizon }

func (m *modelMeter) rowOf(u *usage) modelKey {
	key, _, _ := m.measure(u)
	return key
}

// withWindows applies an operation on a meter. It returns the meter, unless that is missing or has no windows.
func (s *meterScenario) withWindows(o Operation) *modelMeter {
	each := s.model.meters[o.Subject]
	if each == nil || each.Window == "" {
		s.operate(o, BatchResult{Err: ErrUnknownMeter})
		return nil
	}
	s.operate(o, BatchResult{})
	return each
}

func (s *meterScenario) drawKeep() time.Duration {
	return rapid.SampledFrom([]time.Duration{time.Hour, time.Hour, time.Hour, time.Hour, time.Minute, 0}).Draw(s.t, "keep")
}

func (s *meterScenario) setKeep() {
	keep := s.drawKeep()
	if each := s.withWindows(NewSetKeep(s.drawLiveMeter(), keep)); each != nil {
		each.keep = keep
	}
}

// advanceHorizon may have been planned for another keep, or before a later horizon.
func (s *meterScenario) advanceHorizon() {
	keep := s.drawKeep()
	at := genTime.Draw(s.t, "horizon").AddDate(0, rapid.SampledFrom([]int{0, 0, 0, 1}).Draw(s.t, "months"), 0)
	each := s.withWindows(NewAdvanceHorizon(s.drawLiveMeter(), keep, at))
	if each == nil || keep == 0 || keep != each.keep {
		return
	}
	each.horizon = max(each.horizon, each.rowOf(&usage{at: at}).window)
	each.lostRows = true
	maps.DeleteFunc(each.rows, func(key modelKey, _ *modelRow) bool { return each.hasExpired(key) })
}

// removeAnyRows names rows that may be kept, missing, named twice, or changed by the same entry.
func (s *meterScenario) removeAnyRows() {
	number := s.drawLiveMeter()
	each := s.model.meters[number]
	if each == nil || each.Window == "" {
		s.withWindows(NewRemoveRows(number, make([]byte, 8)))
		return
	}
	var rows store.ExpiredRows
	for range rapid.IntRange(1, 6).Draw(s.t, "rows") {
		u, group := s.drawUsage(), meter.PrefixOf(number)
		for _, text := range []string{u.customer, u.topic}[:len(each.By)] {
			group = group.With(text)
		}
		rows = meter.AppendWindow(append(rows, group.Hashes()...), each.Plan.WindowOf(u.at))
	}
	s.withWindows(NewRemoveRows(number, rows))
}

// removeExpired removes all expired rows of a meter in small steps, as a leader would.
func (s *meterScenario) removeExpired(number uint32) {
	if each := s.model.meters[number]; each == nil || each.horizon == "" {
		return
	}
	for _, m := range s.plan().Meters() {
		var from []byte
		for more := m.Number == number; more; more = from != nil {
			rows, next, err := s.planner.store.FindExpiredRows(context.Background(), &m, from, 2)
			require.NoError(s.t, err)
			if from = next; rows != nil {
				s.withWindows(NewRemoveRows(number, rows))
			}
		}
	}
}

// requireRetention expects that the expired rows have been removed.
func (m *modelMeter) requireRetention(t *rapid.T, s *store.Store, got *meter.State) {
	require.Equal(t, m.keep, got.Retention.Keep)
	if m.horizon == "" {
		require.Zero(t, got.Status().Horizon)
		return
	}
	require.Equal(t, m.horizon, got.Status().Horizon.In(got.Location).Format(time.DateOnly))
	rows, _, err := s.CountRows(context.Background(), got.Number, math.MaxInt64)
	require.NoError(t, err)
	require.Len(t, m.rows, int(rows))
}

func TestExpiringRowsAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		drawMeterScenario(t, KindFunctions,
			func(s *meterScenario) { s.createMeter(modelMeters()["expiring"]) },
			(*meterScenario).setKeep, (*meterScenario).setKeep, (*meterScenario).publish, (*meterScenario).publish,
			(*meterScenario).advanceHorizon, (*meterScenario).advanceHorizon, (*meterScenario).advanceHorizon,
			(*meterScenario).removeAnyRows, (*meterScenario).removeAnyRows,
			func(s *meterScenario) { s.removeExpired(s.drawLiveMeter()) },
		).requireAgreement(t)
	})
}

const pinnedExpiry = `{"name":"rpm","topics":["call"],"sum":"n","by":["org"],"window":"5m","zone":"UTC",` +
	`"offsets":[{"from":-9300000000,"seconds":0}],"also":{"max":["absent"]},"keep":"2h","horizon":301000000000}`

// expiryScript applies commands to one replica that has the meter of pinnedExpiry.
type expiryScript struct {
	*replica
	h       history
	batches uint64
}

func newExpiryScript(t *testing.T) *expiryScript {
	s := &expiryScript{replica: newReplica(t)}
	t.Cleanup(s.close)
	s.apply(s.h.members(nodeA))
	require.NoError(t, s.run(s.operation(NewCreateMeter([]byte(pinnedExpiry)))).Err)
	return s
}

// run applies the commands as one entry.
func (s *expiryScript) run(entry []byte, more ...[]byte) BatchResult {
	for _, command := range more {
		entry = Join(entry, command)
	}
	Stamp(entry, 1)
	return s.apply(s.h.command(entry))
}

func (s *expiryScript) operation(o Operation) []byte {
	s.batches++
	return EncodeOperations(operationsOf(nodeA, 1, s.batches, 1, o))
}

// call returns the command for an event with a limit of 10, or for its hold.
func (s *expiryScript) call(id string, second, amount int64, isHold bool) []byte {
	s.batches++
	e := oncelog.Event{
		Topic: "call", EventID: id, Timestamp: time.Unix(second, 0), Source: "api", Payload: fmt.Appendf(nil, `{"org":"acme","n":%d}`, amount),
	}
	b := Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: s.batches, OldestOpen: 1, Events: 1}
	b.Limits = b.Limits.Append((&usage{limits: []usageLimit{{1, "10"}}}).encodedLimits())
	if isHold {
		b.Holds = b.Holds.Append(meter.HolderOf("me"), 60_000)
	}
	return EncodePublish(b, store.AppendRecord(nil, &e))
}

func acmeAt(second int64) store.ExpiredRows {
	return meter.AppendWindow(meter.PrefixOf(1).With("acme").Hashes(), second*int64(time.Second))
}

// As for [TestTheFormatOfMetersNeverChanges], don't update the golden file.
func TestTheFormatOfExpiryNeverChanges(t *testing.T) {
	t.Parallel()
	s := newExpiryScript(t)
	var got strings.Builder
	call := func(id string, second, amount int64, isHold bool) {
		o := s.run(s.call(id, second, amount, isHold)).Outcomes[0]
		fmt.Fprintf(&got, "%s: id %d, reason %d, totals %q\n", id, o.ID, o.Refusal.Reason, o.Totals)
	}
	operate := func(o Operation) {
		require.NoError(t, s.run(s.operation(o)).Err)
		m := s.store.Meters()[0]
		fmt.Fprintf(&got, "kind %d, code %d, %x: horizon %d\n", o.Kind(), o.Code, o.Argument, m.Status().Horizon.Unix())
	}
	call("before the first horizon", 299, 1, false)
	call("in the first window", 300, 2, false)
	call("held", 301, 3, true)
	call("in the second window", 600, 4, false)
	operate(NewAdvanceHorizon(1, time.Hour, time.Unix(600, 0)))
	operate(NewSetKeep(1, time.Hour))
	operate(NewAdvanceHorizon(1, time.Hour, time.Unix(899, 0)))
	operate(NewAdvanceHorizon(1, time.Hour, time.Unix(0, 0)))
	operate(NewRemoveRows(1, append(acmeAt(300), acmeAt(600)...)))
	call("late", 599, 1, false)
	call("a late refund", 599, -1, false)
	call("a late hold", 599, 1, true)
	call("held", 301, 3, true)
	call("held", 301, 4, true)
	call("held", 301, 30, false)

	m := s.store.Meters()[0]
	fmt.Fprintf(&got, "%s\nskipped %v\ncounts %x\ndigest %x\n", meterRows(t, s.store, m.Meter, oncelog.MeterQuery{}),
		m.Status().Skipped, m.Counts.Encode(), s.store.State().Digest)
	want, err := os.ReadFile("testdata/expiry.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

// Another node may have applied these commands in separate entries and transactions.
func TestARowCanChangeExpireAndBeForgottenWithinAnEntry(t *testing.T) {
	t.Parallel()
	forget, remove := NewForgetRows(meter.PrefixOf(1).With("acme")), NewRemoveRows(1, acmeAt(300))
	for _, operations := range [][]Operation{{remove}, {remove, remove}, {forget, remove}, {remove, forget}} {
		s := newExpiryScript(t)
		s.run(s.call("stored", 300, 1, false))
		commands := [][]byte{s.call("same entry", 300, 1, false), s.operation(NewAdvanceHorizon(1, 2*time.Hour, time.Unix(600, 0)))}
		for _, o := range operations {
			commands = append(commands, s.operation(o))
		}
		s.run(commands[0], append(commands[1:], s.call("late", 300, 0, false))...)
		rows, hash, err := s.store.CountRows(t.Context(), 1, math.MaxInt64)
		require.NoError(t, err)
		require.Zero(t, rows)
		require.Zero(t, hash)
	}
}

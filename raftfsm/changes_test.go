package raftfsm

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// try applies an operation that may be rejected.
func (w *wallet) try(o Operation) error {
	number := uint64(len(w.logs))
	w.logs = append(w.logs, w.h.publish(operationsOf(nodeA, 1, number, number, o)))
	return w.apply(w.logs[number]).Err
}

var pinnedChanges = []oncelog.MeterChange{
	{Protected: new(true)},
	{Topics: []string{"usage", "batch"}, Where: []string{"org!=internal"}, Aliases: []string{"usd=cost", "usd=price"}},
	{Where: []string{}, Aliases: []string{}, Protected: new(false)},
}

// As for [TestTheFormatOfMetersNeverChanges], don't update the golden file.
func TestTheFormatOfChangesNeverChanges(t *testing.T) {
	t.Parallel()
	w := newWallet(t, pinnedBalance)
	var got strings.Builder
	for i, c := range pinnedChanges {
		o := NewChangeMeter(1, c)
		require.NoError(t, w.try(o))
		number := uint64(len(w.logs))
		w.add(w.h.publish(batchOf(nodeA, 1, number, number, event("usage", fmt.Sprint(i), `{"org":"acme","usd":1,"cost":null,"price":"2.5"}`))))
		_, digest := w.fsm.State()
		fmt.Fprintf(&got, "kind %d, code %d, %s\n    %s\n    %s\n", o.Kind(), o.Code, o.Argument, w.store.Meters()[0].EncodedChanges, digest)
	}
	want, err := os.ReadFile("testdata/changes.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

func TestTheVersionForChangesIncludesErasButKeepsTheRulesOfNotices(t *testing.T) {
	t.Parallel()
	withAliases := strings.Replace(pinnedBalance, `"wallet"`, `"other","after":0,"aliases":["usd=cost"]`, 1)
	for _, o := range []Operation{NewChangeMeter(1, pinnedChanges[1]), NewCreateMeter([]byte(withAliases))} {
		require.Equal(t, KindChanges, o.Kind())
		w := newWallet(t, pinnedBalance)
		require.NoError(t, w.try(NewChangeMeter(1, oncelog.MeterChange{Protected: new(false)})))
		require.ErrorIs(t, w.try(NewChangeMeter(1, oncelog.MeterChange{Topics: []string{"batch"}})), ErrBadChange)
		require.EqualValues(t, 9, w.store.Version())
		require.False(t, w.fsm.Uses(KindChanges))

		w.operate(1, o)
		require.EqualValues(t, version.Changes, w.store.Version())
		require.True(t, w.fsm.Uses(KindChanges))
		// As after the first rule for keys, even a removed balance keeps the keys of its grants.
		for _, m := range w.store.Meters() {
			w.operate(2, NewRemoveMeter(m.Number))
		}
		w.operate(3, NewRetention(oncelog.RetentionRule{Topic: "g*", MaxEvents: 1, KeepKeys: oncelog.MinKeepKeys}))
		require.True(t, w.fsm.KeysExpire("gift"))
		require.False(t, w.fsm.KeysExpire("grant"))
		follower := newReplica(t)
		w.send(follower) // this verifies the hashes
		follower.close()

		w = newWallet(t, pinnedBalance)
		w.operate(1, NewSetThresholds(1, walletThresholds))
		w.operate(2, o)
		require.True(t, new(w.store.Meters()[0].Status()).HasOldRules())
	}
}

func TestTheStateMachineChecksAChangeAgain(t *testing.T) {
	t.Parallel()
	w := newWallet(t, pinnedBalance)
	require.ErrorIs(t, w.try(NewChangeMeter(2, pinnedChanges[0])), ErrUnknownMeter)
	require.ErrorIs(t, w.try(NewChangeMeter(1, oncelog.MeterChange{Aliases: []string{"org=team"}})), ErrBadChange)

	// Whichever comes second is rejected.
	w.operate(1, NewSetThresholds(1, walletThresholds))
	require.ErrorIs(t, w.try(NewChangeMeter(1, oncelog.MeterChange{Topics: []string{"usage", "b*"}})), ErrBadChange)
	w.operate(1, NewChangeMeter(1, pinnedChanges[1]))
	require.ErrorIs(t, w.try(NewSetThresholds(1, oncelog.Thresholds{Notices: "batch", Balance: []string{"1"}})), errBadThresholds)

	w.book(t, "acme", use(2, 2, 1))
	w.operate(3, NewCreateMeter([]byte(strings.Replace(pinnedBalance, `"wallet"`, `"building","after":0`, 1))))
	require.ErrorIs(t, w.try(NewChangeMeter(2, pinnedChanges[1])), ErrBadChange)
	w.operate(4, NewBackfillMeter(store.Backfill{Meter: 2, Through: 9}))

	withCondition := func(i int) Operation {
		return NewChangeMeter(2, oncelog.MeterChange{Where: []string{fmt.Sprint("n>", i)}})
	}
	for i := 1; i < oncelog.MaxMeterRevisions; i++ {
		w.operate(5, withCondition(i))
	}
	require.ErrorIs(t, w.try(withCondition(0)), ErrBadChange)
	w.operate(6, withCondition(oncelog.MaxMeterRevisions-1))
	w.operate(6, NewChangeMeter(2, pinnedChanges[0]))
	require.Len(t, w.store.Meters()[1].Status().Revisions, oncelog.MaxMeterRevisions)
}

func TestARestoreListsTheChangesThatItLeavesOut(t *testing.T) {
	t.Parallel()
	w := newWallet(t, pinnedBalance)
	leftOut := w.fsm.LeftOut()
	var requests []any
	for _, o := range []Operation{
		NewChangeMeter(1, pinnedChanges[0]), NewRemoveMeter(1), NewChangeMeter(1, pinnedChanges[1]),
		NewChangeMeter(1, oncelog.MeterChange{Topics: []string{"usage"}}), NewChangeMeter(1, pinnedChanges[2]), NewRemoveMeter(1),
		NewCreateMeter([]byte(strings.Replace(pinnedBalance, `"wallet"`, `"wallet","aliases":["usd=cost,net"]`, 1))),
	} {
		_ = w.try(o) // the first removal and the dropped topic are rejected
		for _, c := range leftOut.Next(w.logs[len(w.logs)-1]).Changes {
			requests = append(requests, c.Request)
		}
	}
	require.Equal(t, []any{
		MeterChangeRequest{"wallet", pinnedChanges[0]},
		MeterChangeRequest{"wallet", pinnedChanges[1]},
		MeterChangeRequest{"wallet", pinnedChanges[2]},
		MeterRemovalRequest{"wallet"},
		oncelog.Meter{
			Name: "wallet", Topics: []string{"usage"}, Sum: "usd", By: []string{"org"}, Zone: "UTC", Grants: "grant",
			Aliases: []string{"usd=cost,net"},
		},
	}, requests)

	var texts []string
	for _, c := range w.fsm.ManualChanges()[1:4] {
		texts = append(texts, c.Text)
	}
	require.Equal(t, []string{
		`protect the meter "wallet"`,
		`change the meter "wallet" (topics, conditions, aliases) before you copy the events that followed`,
		`change the meter "wallet" (conditions, aliases) before you copy the events that followed, and stop protecting it`,
	}, texts)
}

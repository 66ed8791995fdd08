package raftfsm

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// These numbers are part of the format, so never change a row.
func TestWhichVersionOfTheStoreOperationsNeed(t *testing.T) {
	t.Parallel()
	create := func(definition string) Operation { return NewCreateMeter([]byte(definition)) }
	plain, balance := create(pinnedMeter), create(pinnedBalance)
	classic := create(strings.Replace(pinnedBalance, `,"statements":true`, "", 1))
	worker := NewPutConsumer(consumer.Put{Name: "c", Tracks: true})
	for name, c := range map[string]struct {
		operations []Operation
		want       uint8
	}{
		"a token":                  {[]Operation{put(1, "t")}, 3},
		"a rule":                   {[]Operation{NewRetention(oncelog.RetentionRule{Topic: "a", MaxEvents: 1})}, 3},
		"a consumer":               {[]Operation{worker}, 3},
		"a schema":                 {[]Operation{NewSchema("a", []byte("{}"))}, 4},
		"an erasure":               {[]Operation{NewErasure(ErasurePlan{Expired: true})}, 4},
		"a meter":                  {[]Operation{plain, NewRemoveMeter(1)}, 5},
		"a rule with a prefix":     {[]Operation{NewRetention(oncelog.RetentionRule{Topic: "a*", MaxEvents: 1})}, 6},
		"a consumer's conditions":  {[]Operation{putWhere([]string{"a=1"})}, 6},
		"a balance":                {[]Operation{classic}, 8},
		"a repeated balance":       {[]Operation{classic, balance}, 8},
		"statements":               {[]Operation{balance}, 9},
		"functions":                {[]Operation{create(pinnedFunctions)}, 10},
		"a later keep":             {[]Operation{plain, NewSetKeep(1, 1000*time.Hour)}, 10},
		"keys that expire":         {[]Operation{NewRetention(oncelog.RetentionRule{MaxEvents: 1, KeepKeys: time.Hour})}, 11},
		"thresholds":               {[]Operation{balance, NewSetThresholds(1, walletThresholds)}, 12},
		"the new rules":            {[]Operation{balance, NewSetNewRules(1, walletThresholds)}, 13},
		"a change":                 {[]Operation{plain, NewChangeMeter(1, oncelog.MeterChange{Protected: new(true)})}, 14},
		"a change without effect":  {[]Operation{plain, NewChangeMeter(1, oncelog.MeterChange{Protected: new(false)})}, 5},
		"a pause":                  {[]Operation{worker, NewPauseConsumer(consumer.Pause{Name: "c"})}, 15},
		"cleared reasons":          {[]Operation{worker, NewClearReasons(consumer.Clear{Name: "c"})}, 16},
		"a rejected pause":         {[]Operation{NewPauseConsumer(consumer.Pause{Name: "c"})}, 3},
		"housekeeping":             {[]Operation{NewExpireHolds(), NewBackfillMeter(store.Backfill{Meter: 1})}, 3},
		"housekeeping of eras":     {[]Operation{newEraChange(era.Change{Action: era.End, Keep: time.Hour})}, 3},
		"housekeeping of horizons": {[]Operation{plain, NewAdvanceHorizon(1, time.Hour, time.Unix(1, 0))}, 5},
	} {
		w := &wallet{replica: newReplica(t)}
		w.add(w.h.members(nodeA))
		for _, o := range c.operations {
			require.Equal(t, name == "a rejected pause", w.try(o) != nil, name)
		}
		require.Equal(t, c.want, w.store.Version(), name)
		w.close()
	}
}

func TestEvenARefusedHoldRaisesTheVersion(t *testing.T) {
	t.Parallel()
	w := newWallet(t, pinnedMeter)
	b := batchOf(nodeA, 1, 2, 2, event("other", "1", "{}"))
	b.Limits, b.Holds = b.Limits.Append([]meter.Limit{{Meter: 1}}), b.Holds.Append(meter.HolderOf("me"), 1000)
	require.True(t, w.apply(w.h.publish(b)).Outcomes[0].IsRefused())
	require.EqualValues(t, version.Holds, w.store.Version())
}

func TestTheFormatsRiseToTheStoresLatestVersion(t *testing.T) {
	t.Parallel()
	for kind := KindOpen; kind <= LatestKind; kind++ {
		earlier, f := formats[kind-1], formats[kind]
		require.GreaterOrEqual(t, f.store, earlier.store, "kind %d", kind)
		// The gate would let such a kind pass while some members don't know it. Schemas and erasures came in one release.
		isHidden := kind > KindErasures && f.store == earlier.store && f.inUse == nil
		require.False(t, isHidden, "kind %d needs a version of its own, or inUse", kind)
	}
	require.EqualValues(t, version.Latest, formats[LatestKind].store, "version.Latest")
}

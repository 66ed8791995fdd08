package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/testenv"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

func TestWhichDefinitionsMatchABalance(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(usageEvent("early", "acme", 9, ""), grantEvent("top-up", 50, forever), usageEvent("erased", "acme", 1, ""))
	eraseAndPurge(t, b.Node, oncelog.Erasure{IDs: []uint64{3}})
	b.create("second", new(uint64(1)))
	require.Equal(t, "50", b.statement("second", "").Rows[0].ClosingCredit)
	status, err := b.Meter(t.Context(), "second", oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 1}, []uint64{status.CountsAfter, status.Erased})
	for i, c := range []struct {
		meter oncelog.Meter
		want  error
	}{
		{berlinWallet("second", nil), nil},
		{berlinWallet("second", new(uint64(1))), nil},
		{berlinWallet("wallet", new(uint64(0))), nil},
		{berlinWallet("second", new(uint64(0))), oncelog.ErrFixed},
		{berlinWallet("wallet", new(uint64(1))), oncelog.ErrFixed},
		{berlinWallet("third", nil), oncelog.ErrRefused},
		{berlinWallet("third", new(uint64(4))), oncelog.ErrInvalid},
		{oncelog.Meter{Name: "plain", Topics: []string{"usage"}, After: new(uint64(0))}, oncelog.ErrInvalid},
	} {
		_, created, err := b.CreateMeter(t.Context(), c.meter)
		require.ErrorIs(t, err, c.want, "case %d", i)
		require.False(t, created)
	}
}

func TestASecondBalanceDoesNotBlockTheFirstOnesGrants(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(grantEvent("march", 20, march))
	b.create("a-successor", new(uint64(1)))
	b.book(grantEvent("only the first balance has this allowance", -20, march))
	status, err := b.Meter(t.Context(), "a-successor", oncelog.Linearizable)
	require.NoError(t, err)
	require.Len(t, status.Skipped, 1)
}

func TestABalanceIsNotBuiltFromAPartOfItsEvents(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(grantEvent("removed", 20, march))
	b.book(grantEvent("top-up", 50, forever))
	removeEvents(t, b.Node, oncelog.RetentionRule{Topic: "grant", MaxEvents: 1})
	require.NoError(t, b.RemoveRetention(t.Context(), "grant")) // or the next grant could displace the top-up
	// A node that doesn't know of the removal yet proposes the balance.
	definition, err := meter.Define(new(berlinWallet("second", new(uint64(0)))))
	require.NoError(t, err)
	_, err = b.asCluster().Propose(t.Context(), raftfsm.NewCreateMeter(definition))
	require.NoError(t, err)
	_, _, creating := b.CreateMeter(t.Context(), berlinWallet("second", new(uint64(0))))
	_, reading := b.MeterTotals(t.Context(), "second", oncelog.MeterQuery{}, oncelog.Linearizable)
	limited := usageEvent("1", "acme", 1, "")
	limited.Limits = oncelog.Limits{"second": "0"}
	_, publishing := b.Publish(t.Context(), limited)
	for _, err := range []error{creating, reading, publishing} {
		require.ErrorContains(t, err, "retention has removed events")
		require.NotErrorIs(t, err, oncelog.ErrNotReady, "clients would wait forever")
	}
	require.Empty(t, b.meters.Uncounted(), "retention doesn't wait for it")
	b.book(grantEvent("only the first balance has this allowance", -20, march))
	b.create("third", new(uint64(1)))
}

func TestABalanceIsRebuiltUnderLoadWhileItsLeaderIsKilled(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	clock := clockAt(endOfMarch.Add(-time.Hour))
	nodes := startCluster(t, func(c *Config) { c.Clock = clock.now })
	b, random := bookkeeper{t, nodes[0].Node}, rand.New(rand.NewPCG(92, 2))
	b.create("wallet", nil)
	filler := someEvent("")
	filler.Payload = []byte(`{"text":"` + strings.Repeat("x", 60_000) + `"}`)
	for range 20 { // each round gives the building about one step
		events := drawBookings(random, clock.now(), 200)
		for _, e := range events[:16] {
			filler.EventID = e.EventID
			events = append(events, filler)
		}
		b.book(events...)
		clock.set(clock.now().AddDate(0, 0, 4))
	}
	name := handOver(t, b.Node, "n3")
	i := slices.IndexFunc(nodes, func(n *restartable) bool { return n.c.Name == name })
	leader := nodes[i]
	b.Node = nodes[(i+1)%3].Node

	var running sync.WaitGroup
	defer running.Wait()
	load, stop := context.WithCancel(t.Context())
	defer stop()
	for seed := range uint64(3) {
		running.Go(func() {
			for random := rand.New(rand.NewPCG(seed, 3)); load.Err() == nil; {
				_, _ = b.PublishBatch(t.Context(), drawBookings(random, clock.now(), 200)) // the kill may fail a batch
			}
		})
	}
	// The call waits for all members, which can take longer than the building.
	running.Go(func() {
		for load.Err() == nil { // under this load, a call can time out
			if _, _, err := b.CreateMeter(load, berlinWallet("rebuilt", new(uint64(0)))); err == nil {
				return
			}
		}
	})
	const stepTimeout = 3 * time.Minute // enough to retry a request
	firstStep, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	require.NoError(t, leader.group.FSM.Wait(firstStep, func() bool {
		all := leader.group.Store.Meters()
		return len(all) == 2 && all[1].Cursor > 0
	}))
	clock.set(clock.now().AddDate(0, 1, 0))
	require.NoError(t, leader.Crash())
	// Crash takes a while to return, so only the dead leader still shows the moment of the kill.
	atKill := leader.group.Store.Meters()[1]
	require.False(t, atKill.IsReady(), "the leader was killed in the middle of the building")
	// A slow machine makes the steps longer, but must not make more of them.
	for steps, seen := 0, atKill; !seen.IsReady(); steps++ {
		require.Less(t, steps, 100, "the balance doesn't gain on the log")
		testenv.Eventually(t, func() bool {
			all := b.group.Store.Meters()
			return len(all) == 2 && (all[1].Cursor > seen.Cursor || all[1].IsReady())
		}, stepTimeout, 10*time.Millisecond, "the next step")
		seen = b.group.Store.Meters()[1]
	}
	testenv.Eventually(t, func() bool {
		status, err := b.Meter(t.Context(), "rebuilt", oncelog.Stale)
		return err == nil && status.Ready && b.group.Store.LastID() > status.Earlier
	}, stepTimeout, 10*time.Millisecond, "the live balance counts new events")
	stop()
	running.Wait()

	require.Greater(t, b.group.Store.Meters()[1].Earlier, atKill.Earlier, "events arrived during the building")
	for _, month := range []string{"2026-03", "2026-04", "2026-05", "2026-06", "2026-07"} {
		live := b.statement("wallet", month)
		require.Greater(t, live.Through, live.After)
		require.Equal(t, live, b.statement("rebuilt", month))
	}
}

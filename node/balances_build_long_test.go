//go:build long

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
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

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
				_, _ = b.service().PublishBatch(t.Context(), drawBookings(random, clock.now(), 200)) // the kill may fail a batch
			}
		})
	}
	// The call waits for all members, which can take longer than the building.
	running.Go(func() {
		for load.Err() == nil { // under this load, a call can time out
			if _, _, err := b.meters.CreateMeter(load, berlinWallet("rebuilt", new(uint64(0)))); err == nil {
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
		status, err := b.meters.Meter(t.Context(), "rebuilt", oncelog.Stale)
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

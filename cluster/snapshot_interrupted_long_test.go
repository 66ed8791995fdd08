//go:build long

package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
)

// startWithJoiner starts one node with a store of about that size. A single voter keeps its term on a busy machine.
func startWithJoiner(tb testing.TB, program string, mebibytes int) (c *Cluster, leader, joiner *Node) {
	tb.Helper()
	options := Options{Nodes: 1, Joiners: 1, Timeout: patience, Dir: tb.TempDir(), Links: true, RaftProfile: "slow"}
	c, err := StartProcesses(tb.Context(), program, options)
	require.NoError(tb, err)
	nodetest.CloseLater(tb, c)
	c.publishNoise(tb, mebibytes)
	return c, c.nodes[0], c.nodes[1]
}

// votes returns an error unless the leader counts the node as a voter.
func (n *Node) votes(ctx context.Context, leader *Node) error {
	view, err := leader.client.Cluster(ctx)
	isVoter := func(m oncelog.Member) bool { return m.Name == n.Name() && m.Role == oncelog.Follower }
	if err != nil || slices.ContainsFunc(view.Nodes, isVoter) {
		return err
	}
	return fmt.Errorf("the advice is %q", view.Health.Advice)
}

// Each fault loses a table, which is much of such a small store. So only the benchmark limits the bytes.
func TestANodeJoinsAlthoughItsCopyIsInterrupted(t *testing.T) {
	t.Parallel()
	joinWithFaults(t, ownProgram(t), 24, 500*time.Millisecond, 5)
}

// joinWithFaults lets a node join under load. Its link carries a fifth of the store in each interval, and then
// breaks. The node is also killed twice. The result is how many times the store it has received.
func joinWithFaults(tb testing.TB, program string, mebibytes int, interval time.Duration, maxBreaks int) float64 {
	tb.Helper()
	c, leader, joiner := startWithJoiner(tb, program, mebibytes)
	ctx, began := tb.Context(), time.Now()
	size := float64(mebibytes << 20)
	testsHooks.Proxies(c)[1].CutNew(true) // until the link is slow
	require.NoError(tb, joiner.Start())
	links, err := c.Links(ctx)
	require.NoError(tb, err)
	link := links.Between(leader, joiner)
	received := func() float64 { return float64(link.Traffic().Passed[faultnet.ToTarget]) / size }
	var events, breaks, kills int
	var nextBreak time.Time
	for joiner.votes(ctx, leader) != nil {
		require.Less(tb, time.Since(began), patience+60*interval)
		if time.Now().After(nextBreak) && breaks <= maxBreaks {
			link.Cut()
			link.Heal()
			link.Throttle(int(size / 5 / interval.Seconds()))
			nextBreak = time.Now().Add(interval)
			breaks++
		}
		if kills < 2 && received() > 0.3*float64(kills+1) && received() < 0.9 {
			require.NoError(tb, joiner.Kill())
			require.NoError(tb, joiner.Start())
			kills++
		}
		if _, err := leader.client.Publish(ctx, anEvent("load", rand.Text())); err == nil {
			events++
		}
		sleep(ctx, 2*time.Millisecond)
	}
	tb.Logf("%d MiB in %s, with %d breaks, %d kills and %d new events: received %.3f times the store",
		mebibytes, time.Since(began).Round(time.Second), breaks-1, kills, events, received())
	requireCopied(tb, c, joiner)
	return received()
}

func requireCopied(tb testing.TB, c *Cluster, joiner *Node) {
	tb.Helper()
	stats, err := c.WaitCaughtUp(tb.Context())
	require.NoError(tb, err)
	require.NotEmpty(tb, stats[0].Digest)
	require.Equal(tb, stats[0].Digest, stats[1].Digest)
	require.True(tb, gotACopy(tb, joiner))
}

func TestCopiesFromAndToTheLastRelease(t *testing.T) {
	t.Parallel()
	earlier, now := lastRelease.build(t), nodetest.Program(t)
	for from, to := range map[string]string{earlier: now, now: earlier} {
		c, leader, joiner := startWithJoiner(t, from, 2)
		// The purge drops the first entries of the Raft log.
		_, err := leader.client.Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			e, err := leader.client.Erasures(t.Context())
			return err == nil && len(e.Pending) == 0
		}, patience, poll.Interval)
		joiner.spec.Binary = to
		require.NoError(t, joiner.Start())
		require.NoError(t, c.Await(t.Context(), "a vote", func(ctx context.Context) error { return joiner.votes(ctx, leader) }))
		requireCopied(t, c, joiner)
	}
}

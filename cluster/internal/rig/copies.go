package rig

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// What Raft logs about snapshots.
const (
	SnapshotTaken     = "snapshot complete up to"
	SnapshotInstalled = "Installed remote snapshot"
)

// errNoSnapshot means that a node isn't receiving a snapshot.
var errNoSnapshot = errors.New("it receives no snapshot")

// CheckReceiving returns an error unless the node is receiving a snapshot.
func CheckReceiving(_ context.Context, n *cluster.Node) error {
	incoming, err := filepath.Glob(filepath.Join(n.Dir(), "store", "incoming-*"))
	if err == nil && len(incoming) == 0 {
		err = errNoSnapshot
	}
	return err
}

// GotACopy reports whether a node has received a copy of the store since its start.
func GotACopy(t testing.TB, n *cluster.Node) bool {
	return Metric(t, n, "oncelog_store_snapshots_received_total") > 0
}

// CheckJoined returns an error unless the leader counts the node as a voter.
func CheckJoined(ctx context.Context, n, leader *cluster.Node) error {
	view, err := leader.Client().Cluster(ctx)
	isVoter := func(m oncelog.Member) bool { return m.Name == n.Name() && m.Role == oncelog.Follower }
	if err != nil || slices.ContainsFunc(view.Nodes, isVoter) {
		return err
	}
	return fmt.Errorf("the advice is %q", view.Health.Advice)
}

// PublishNoise publishes events of half a MiB that can't be compressed.
func PublishNoise(t testing.TB, c *cluster.Cluster, mebibytes int) {
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	noise := make([]byte, 384<<10)
	for range 2 * mebibytes {
		_, _ = rand.Read(noise)
		e := Event("noise", rand.Text())
		e.Payload = fmt.Appendf(nil, `{"noise":"%s"}`, base64.StdEncoding.EncodeToString(noise))
		_, err := log.Publish(t.Context(), e)
		require.NoError(t, err)
	}
}

// StartWithJoiner starts one node with a store of about that size. A single voter keeps its term on a busy machine.
func StartWithJoiner(tb testing.TB, program string, mebibytes int) (c *cluster.Cluster, leader, joiner *cluster.Node) {
	tb.Helper()
	options := cluster.Options{Nodes: 1, Joiners: 1, Timeout: Patience, Dir: tb.TempDir(), Links: true, RaftProfile: "slow"}
	c, err := cluster.StartProcesses(tb.Context(), program, options)
	require.NoError(tb, err)
	nodetest.CloseLater(tb, c)
	PublishNoise(tb, c, mebibytes)
	return c, c.Nodes()[0], c.Nodes()[1]
}

// JoinWithFaults lets a node join under load. Its link carries a fifth of the store in each interval, and then
// breaks. The node is also killed twice. The result is how many times the store it has received.
func JoinWithFaults(tb testing.TB, program string, mebibytes int, interval time.Duration, maxBreaks int) float64 {
	tb.Helper()
	c, leader, joiner := StartWithJoiner(tb, program, mebibytes)
	ctx, began := tb.Context(), time.Now()
	size := float64(mebibytes << 20)
	Hooks.Proxies(c)[1].CutNew(true) // until the link is slow
	require.NoError(tb, joiner.Start())
	links, err := c.Links(ctx)
	require.NoError(tb, err)
	link := links.Between(leader, joiner)
	received := func() float64 { return float64(link.Traffic().Passed[faultnet.ToTarget]) / size }
	var events, breaks, kills int
	var nextBreak time.Time
	for CheckJoined(ctx, joiner, leader) != nil {
		require.Less(tb, time.Since(began), Patience+60*interval)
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
		if _, err := leader.Client().Publish(ctx, Event("load", rand.Text())); err == nil {
			events++
		}
		sleep.For(ctx, 2*time.Millisecond)
	}
	tb.Logf("%d MiB in %s, with %d breaks, %d kills and %d new events: received %.3f times the store",
		mebibytes, time.Since(began).Round(time.Second), breaks-1, kills, events, received())
	RequireCopied(tb, c, joiner)
	return received()
}

// RequireCopied requires that a joiner has received a copy of the store, and that the nodes agree.
func RequireCopied(tb testing.TB, c *cluster.Cluster, joiner *cluster.Node) {
	tb.Helper()
	stats, err := c.WaitCaughtUp(tb.Context())
	require.NoError(tb, err)
	require.NotEmpty(tb, stats[0].Digest)
	require.Equal(tb, stats[0].Digest, stats[1].Digest)
	require.True(tb, GotACopy(tb, joiner))
}

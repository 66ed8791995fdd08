//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// healTime limits how long the nodes may take to be ready after the links are healed.
const healTime = 30 * time.Second

// Cuts off each pair of nodes from each other, in both directions and in one, while the third node
// reaches both. The nodes that the leader reaches must always accept events.
func TestEachPairCutOff(t *testing.T) {
	t.Parallel()
	ch := newChaos(t, rig.Seed(t))
	links, err := ch.cluster.Links(t.Context())
	require.NoError(t, err)
	ch.underLoad(t, func(ctx context.Context) {
		nodes := ch.nemesis.started()
		for i, a := range nodes {
			for _, b := range nodes[i+1:] {
				ch.cutPair(ctx, t, links, a, b, "both ways", func() { links.Cut(a, b) })
				ch.cutPair(ctx, t, links, a, b, "one way", func() { links.Silence(a, b) })
				ch.cutPair(ctx, t, links, a, b, "the other way", func() { links.Silence(b, a) })
			}
		}
	})
	ch.requireWhole(t)
	t.Log(ch.summary(t))
}

// cutPair cuts off two nodes from each other until the nodes that the leader reaches have accepted
// events, and requires that the cluster recovers.
func (ch *chaos) cutPair(ctx context.Context, t *testing.T, links *cluster.Links, a, b *cluster.Node, name string, cut func()) {
	t.Helper()
	before := totalLost(ch.cluster)
	cut()
	// Each node sends a request to every other node once a second.
	require.NoError(t, ch.cluster.Await(ctx, "the link to fail something", func(context.Context) error {
		if totalLost(ch.cluster) == before {
			return errors.New("nothing is lost")
		}
		return nil
	}))
	leader := ch.leaderBy(t, a, b)
	apart := a
	if leader == a {
		apart = b
	}
	probe := ch.traffic.asker(testsOwn)
	for _, n := range ch.nemesis.started() {
		if n == apart && (leader == a || leader == b) {
			continue
		}
		for range 5 {
			answer := probe.publish(ctx, n, 1)
			require.Contains(t, []history.Outcome{history.Stored, history.Duplicate}, answer, "%s accepts events while %s and %s are cut off from each other, %s", n, a, b, name)
		}
	}
	links.Heal()
	healed := time.Now()
	waiting, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	require.NoError(t, ch.cluster.WaitReady(waiting))
	t.Logf("%s led; %s and %s were cut off from each other, %s; whole %s after healing",
		leader.Name(), a.Name(), b.Name(), name, time.Since(healed).Round(time.Millisecond))
}

// leaderBy returns the leader that the third node follows, which reaches both a and b.
func (ch *chaos) leaderBy(t *testing.T, a, b *cluster.Node) (leader *cluster.Node) {
	t.Helper()
	started := ch.nemesis.started()
	third := started[slices.IndexFunc(started, func(n *cluster.Node) bool { return n != a && n != b })]
	require.NoError(t, ch.cluster.Await(t.Context(), "a leader", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
		defer cancel()
		view, err := third.Client().Cluster(ctx)
		if err != nil {
			return err
		}
		if leader = ch.cluster.Node(view.Leader); leader == nil || !leader.Alive() {
			return fmt.Errorf("%s follows %q, which is not alive", third, view.Leader)
		}
		return nil
	}))
	return leader
}

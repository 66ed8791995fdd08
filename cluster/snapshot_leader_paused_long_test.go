//go:build long

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/loadgen"
)

// errNoSnapshot means that a node isn't receiving a snapshot.
var errNoSnapshot = errors.New("it receives no snapshot")

// snapshotGivenUp is what a node logs when it stops waiting for the rest of a snapshot.
const snapshotGivenUp = "dropping an unfinished copy of the store"

// receives returns an error unless the node is receiving a snapshot.
func (n *Node) receives(context.Context) error {
	incoming, err := filepath.Glob(filepath.Join(n.Dir(), "store", "incoming-*"))
	if err == nil && len(incoming) == 0 {
		err = errNoSnapshot
	}
	return err
}

// A follower was down and is far behind. The leader is paused while it sends the follower a
// snapshot. The follower must vote, and take the next leader's snapshot instead.
func TestALeaderPausedWhileItSendsASnapshot(t *testing.T) {
	c, err := StartProcesses(t.Context(), ownProgram(t), Options{Timeout: patience, Dir: t.TempDir(), Links: true})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	links, err := c.Links(t.Context())
	require.NoError(t, err)
	behind := c.others(c.mustLead(t))[0]
	require.NoError(t, behind.Kill())
	newTrial(t, c, func(cfg *loadgen.Config) {
		cfg.Workload.Events, cfg.Workload.PayloadBytes, cfg.Batch = 2000, 20_000, 50
	}).run(t, nil)

	tr := newTrial(t, c, func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Rate = 400
	})
	report := tr.run(t, func(ctx context.Context) {
		paused := c.mustLead(t) // on a busy machine, the other node may lead by now
		link := links.Between(paused, behind)
		link.Throttle(1 << 20)
		require.NoError(t, behind.Start())
		require.NoError(t, c.Await(ctx, fmt.Sprintf("%s to receive a snapshot", behind), behind.receives))
		require.NoError(t, paused.Pause())
		link.Silence(faultnet.ToTarget) // bytes in the link must not complete the snapshot
		begin, before := time.Now(), tr.meter.ResetGap()
		next, err := c.LeaderAmong(ctx, c.others(paused)...)
		require.NoError(t, err)
		led := time.Since(begin)
		require.NoError(t, tr.meter.WaitAcked(ctx, before+100))
		stored := time.Since(begin)
		t.Logf("%s was paused while it sent a snapshot to %s: %s led after %s at most, 100 events were stored after %s; longest time without one %s",
			paused, behind, next, led.Round(time.Millisecond), stored.Round(time.Millisecond), tr.meter.LongestGap().Round(time.Millisecond))
		require.Positive(t, logged(t, behind, snapshotGivenUp), "it was in the middle of the snapshot")
		links.Heal()
		require.NoError(t, paused.Continue())
	})
	tr.verify(t, report)
}

// duringCopy calls fault while the leader slowly sends a snapshot to a follower.
func (m *nemesis) duringCopy(ctx context.Context, random *rand.Rand, fault func(link *faultnet.Link, leader, behind *Node) error) error {
	if err := needsTime(ctx); err != nil {
		return err
	}
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	waiting, cancel := context.WithTimeout(ctx, 25*time.Second)
	defer cancel()
	links, err := m.cluster.Links(waiting)
	if err != nil {
		return fmt.Errorf("%w: the nodes do not all know each other", errNotNow)
	}
	defer links.Heal()
	// After each copy, its sender keeps all entries for a minute, unless it restarts.
	if sender := m.cluster.Node(forgetfulNode); sender.Alive() {
		if err := errors.Join(sender.Kill(), sender.Start()); err != nil {
			return err
		}
		if err := m.cluster.WaitReady(waiting); err != nil {
			return fmt.Errorf("%w: not all nodes are ready", errNotNow)
		}
	}
	m.askTransfer(ctx, m.leader(ctx, random), forgetfulNode)
	leader, behind := m.leader(ctx, random), m.follower(ctx, random)
	if leader == behind {
		return fmt.Errorf("%w: the leader has changed", errNotNow)
	}
	if err := behind.Kill(); err != nil {
		return err
	}
	if err := m.outrun(waiting, leader, behind); err != nil {
		return errors.Join(err, behind.Start())
	}
	links.Between(leader, behind).Throttle(256 << 10)
	if err := behind.Start(); err != nil {
		return err
	}
	for behind.receives(ctx) != nil {
		if !sleep(waiting, time.Millisecond) {
			return fmt.Errorf("%w: %s needed no snapshot", errNotNow, behind)
		}
	}
	err = fault(links.Between(leader, behind), leader, behind)
	links.Heal()
	m.settle(ctx, random)
	return err
}

// outrun returns when the leader has dropped the entries that an absent node needs, or when ctx ends.
func (m *nemesis) outrun(ctx context.Context, leader, behind *Node) error {
	// The usual load takes too long to fill the leader's log.
	asker := m.traffic.asker(testsOwn)
	before, err := leader.said(snapshotTaken)
	for now := before; err == nil && now < before+3 && sleep(ctx, time.Millisecond); {
		asker.publishBulk(ctx, leader)
		now, err = leader.said(snapshotTaken)
	}
	needsCopy := func(m oncelog.Member) bool { return m.Name == behind.Name() && m.CatchUp == oncelog.FromCopy }
	for err == nil && sleep(ctx, poll.Interval) {
		if view, err := leader.client.Cluster(ctx); err == nil && slices.ContainsFunc(view.Nodes, needsCopy) {
			break
		}
	}
	sleep(ctx, time.Second) // the node may have more entries than it has reported
	return err
}

// pauseInSnapshot pauses the leader while it sends a snapshot to a follower.
func pauseInSnapshot(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.duringCopy(ctx, random, func(link *faultnet.Link, leader, behind *Node) error {
		d := between(random, time.Second, 12*time.Second)
		m.note("pause %s, which sends %s a snapshot, for %s", leader, behind, d.Round(time.Millisecond))
		if err := leader.Pause(); err != nil {
			return err
		}
		link.Silence(faultnet.ToTarget)
		sleep(ctx, d)
		link.Heal()
		return leader.Continue()
	})
}

// interruptCopy breaks the link of a copy, or kills one of its two nodes, several times.
func interruptCopy(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.duringCopy(ctx, random, func(link *faultnet.Link, leader, behind *Node) (err error) {
		for left := 5; left > 0 && err == nil && behind.receives(ctx) == nil; left-- {
			switch random.IntN(6) {
			case 0:
				m.note("kill %s, which sends %s a copy", leader, behind)
				return errors.Join(leader.Kill(), leader.Start())
			case 1, 2:
				m.note("kill %s, which receives a copy", behind)
				err = errors.Join(behind.Kill(), behind.Start())
			default:
				m.note("break the link of the copy from %s to %s", leader, behind)
				link.Cut()
				link.Heal()
			}
			link.Throttle(256 << 10)
			sleep(ctx, between(random, 100*time.Millisecond, time.Second))
		}
		return err
	})
}

//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// duringCopy calls fault while the leader slowly sends a snapshot to a follower.
func (m *nemesis) duringCopy(ctx context.Context, random *rand.Rand, fault func(link *faultnet.Link, leader, behind *cluster.Node) error) error {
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
	if sender := m.cluster.Node(rig.ForgetfulNode); sender.Alive() {
		if err := errors.Join(sender.Kill(), sender.Start()); err != nil {
			return err
		}
		if err := m.cluster.WaitReady(waiting); err != nil {
			return fmt.Errorf("%w: not all nodes are ready", errNotNow)
		}
	}
	m.askTransfer(ctx, m.leader(ctx, random), rig.ForgetfulNode)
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
	for rig.CheckReceiving(ctx, behind) != nil {
		if !sleep.For(waiting, time.Millisecond) {
			return fmt.Errorf("%w: %s needed no snapshot", errNotNow, behind)
		}
	}
	err = fault(links.Between(leader, behind), leader, behind)
	links.Heal()
	m.settle(ctx, random)
	return err
}

// outrun returns when the leader has dropped the entries that an absent node needs, or when ctx ends.
func (m *nemesis) outrun(ctx context.Context, leader, behind *cluster.Node) error {
	// The usual load takes too long to fill the leader's log.
	asker := m.traffic.asker(testsOwn)
	before, err := rig.CountLogged(leader, rig.SnapshotTaken)
	for now := before; err == nil && now < before+3 && sleep.For(ctx, time.Millisecond); {
		asker.publishBulk(ctx, leader)
		now, err = rig.CountLogged(leader, rig.SnapshotTaken)
	}
	needsCopy := func(m oncelog.Member) bool { return m.Name == behind.Name() && m.CatchUp == oncelog.FromCopy }
	for err == nil && sleep.For(ctx, poll.Interval) {
		if view, err := leader.Client().Cluster(ctx); err == nil && slices.ContainsFunc(view.Nodes, needsCopy) {
			break
		}
	}
	sleep.For(ctx, time.Second) // the node may have more entries than it has reported
	return err
}

// pauseInSnapshot pauses the leader while it sends a snapshot to a follower.
func pauseInSnapshot(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.duringCopy(ctx, random, func(link *faultnet.Link, leader, behind *cluster.Node) error {
		d := rig.Between(random, time.Second, 12*time.Second)
		m.note("pause %s, which sends %s a snapshot, for %s", leader, behind, d.Round(time.Millisecond))
		if err := leader.Pause(); err != nil {
			return err
		}
		link.Silence(faultnet.ToTarget)
		sleep.For(ctx, d)
		link.Heal()
		return leader.Continue()
	})
}

// interruptCopy breaks the link of a copy, or kills one of its two nodes, several times.
func interruptCopy(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.duringCopy(ctx, random, func(link *faultnet.Link, leader, behind *cluster.Node) (err error) {
		for left := 5; left > 0 && err == nil && rig.CheckReceiving(ctx, behind) == nil; left-- {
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
			sleep.For(ctx, rig.Between(random, 100*time.Millisecond, time.Second))
		}
		return err
	})
}

//go:build long

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// wipe removes a node's data. The node restarts as a new node with the same name.
func (m *nemesis) wipe(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	m.note("wipe %s", n)
	old, err := rig.NodeID(n)
	if err != nil {
		return err
	}
	return m.replace(ctx, random, n, old)
}

// replace starts a node as a new one, with an empty directory. It returns when the new node has a
// vote instead of the old one, whose id is old.
func (m *nemesis) replace(ctx context.Context, random *rand.Rand, n *cluster.Node, old string) error {
	if err := n.Kill(); err != nil {
		return err
	}
	sleep.For(ctx, rig.Between(random, 0, 2*time.Second))
	if err := errors.Join(os.RemoveAll(n.Dir()), n.Start()); err != nil {
		return err
	}
	return m.awaitVote(context.WithoutCancel(ctx), n, old)
}

// replaceAndReturn replaces a machine, and lets the old machine return later.
func (m *nemesis) replaceAndReturn(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	m.note("replace the machine of %s", n)
	id, err := rig.NodeID(n)
	if err != nil {
		return err
	}
	old, err := rig.Hooks.Twin(n)
	if err = errors.Join(err, n.Kill()); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(n.Dir(), old.Dir()), m.replace(ctx, random, n, id)); err != nil {
		return err
	}
	return m.comeBackRemoved(ctx, random, n, old)
}

// comeBackRemoved starts the old machine of a node that was removed or replaced, either at the
// node's address or at another one. It must stop on its own and log the reason.
func (m *nemesis) comeBackRemoved(ctx context.Context, random *rand.Rand, n, old *cluster.Node) (err error) {
	sleep.For(ctx, rig.Between(random, 0, 3*time.Second))
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	if random.IntN(2) == 0 {
		rig.ListenAt(old, n.Addresses())
		rig.Spec(old).RaftAddr, rig.Spec(old).RaftAdvertise = rig.Spec(n).RaftAddr, rig.Spec(n).RaftAdvertise
		if rig.Running(n) {
			if err := n.Kill(); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, n.Start()) }()
		}
	}
	m.note("the old machine of %s returns at %s", n, rig.Spec(old).RaftAddr)
	if err := m.comeBack(context.WithoutCancel(ctx), saysLeft, old); err != nil {
		return errors.Join(err, old.Kill())
	}
	m.took("removed machine returns")
	return errors.Join(os.RemoveAll(old.Dir()), os.Remove(old.LogPath()))
}

// join starts a node that has never started, or has left.
func join(ctx context.Context, m *nemesis, _ *rand.Rand) error {
	for _, n := range m.cluster.Nodes() {
		if rig.Started(n) {
			continue
		}
		m.note("join %s", n)
		if err := n.Start(); err != nil {
			return err
		}
		return m.awaitVote(context.WithoutCancel(ctx), n, "")
	}
	return fmt.Errorf("%w: all have joined", errNotNow)
}

// leave removes one of four nodes, possibly the leader. The node must stop cleanly on its own.
func leave(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.leave(ctx, random, false)
}

// leaveByForce removes one of four nodes after killing it.
func leaveByForce(ctx context.Context, m *nemesis, random *rand.Rand) error {
	return m.leave(ctx, random, true)
}

func (m *nemesis) leave(ctx context.Context, random *rand.Rand, force bool) error {
	if len(m.started()) < len(m.cluster.Nodes()) {
		return fmt.Errorf("%w: no more than the founders are there", errNotNow)
	}
	n := m.any(random)
	by := rig.Others(m.cluster, n)[random.IntN(len(m.cluster.Nodes())-1)]
	m.note("leave %s, told to %s, by force: %t", n, by, force)
	m.setDoomed(n, true)
	defer m.setDoomed(n, false)
	ctx = context.WithoutCancel(ctx)
	if force {
		if err := n.Kill(); err != nil {
			return err
		}
	}
	asking, cancel := context.WithTimeout(ctx, 5*time.Second)
	_, err := by.Client().Leave(asking, n.Name(), force)
	cancel()
	if err != nil && !errors.Is(err, oncelog.ErrRefused) {
		m.note("leave %s: %v; no link fails until it is clear", n, err)
		err = m.leaveForSure(ctx, n, by, force)
	}
	return m.finishLeave(ctx, random, n, force, err)
}

// finishLeave checks that a node that has left stops and stays away. err is the cluster's final response.
func (m *nemesis) finishLeave(ctx context.Context, random *rand.Rand, n *cluster.Node, force bool, err error) error {
	if errors.Is(err, oncelog.ErrRefused) {
		err = fmt.Errorf("%w: %w", errNotNow, err)
		if force {
			err = errors.Join(err, n.Start())
		}
		return err
	}
	if err != nil {
		return err
	}
	old, err := rig.Hooks.Twin(n)
	if err = errors.Join(err, m.bury(ctx, n, old.Dir())); err != nil {
		return err
	}
	return m.comeBackRemoved(ctx, random, n, old)
}

// leaveForSure repeats the request until the node has left, or the cluster refuses to let it leave.
func (m *nemesis) leaveForSure(ctx context.Context, n, by *cluster.Node, force bool) (refused error) {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	err := m.cluster.Await(ctx, n.Name()+" to leave", func(ctx context.Context) error {
		asking, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err := by.Client().Leave(asking, n.Name(), force)
		if errors.Is(err, oncelog.ErrRefused) {
			refused = err
			return nil
		}
		return err
	})
	return errors.Join(err, refused)
}

// bury waits until a node that has left has stopped, and moves its data to another directory.
func (m *nemesis) bury(ctx context.Context, n *cluster.Node, dir string) error {
	if err := m.awaitEnd(ctx, n); err != nil {
		return err
	}
	if run := rig.Hooks.ForgetRun(n); run.Err != nil && !run.Stopped {
		return fmt.Errorf("%s has left, and did not stop in order: %w", n.Name(), run.Err)
	}
	return os.Rename(n.Dir(), dir)
}

// awaitEnd waits until a node has stopped on its own and its end was reported.
func (m *nemesis) awaitEnd(ctx context.Context, n *cluster.Node) error {
	err := m.cluster.Await(ctx, n.Name()+" to stop by itself", func(context.Context) error {
		if rig.Running(n) {
			return fmt.Errorf("%s runs on", n)
		}
		return nil
	})
	if err == nil && !endsSoon(ctx, n) {
		err = fmt.Errorf("the end of %s was not told", n)
	}
	return err
}

// awaitVote waits until a node has a vote under another id than old. While links fail, this could
// take forever, so after 10 s it prevents further link faults.
func (m *nemesis) awaitVote(ctx context.Context, n *cluster.Node, old string) error {
	voted := func(ctx context.Context) error {
		return poll.Each(m.cluster.Alive(), func(by *cluster.Node) error { return rig.CheckVotes(ctx, by, []*cluster.Node{n}, old) })
	}
	begin := time.Now()
	for time.Since(begin) < 10*time.Second {
		if voted(ctx) == nil {
			m.note("%s votes after %s", n, time.Since(begin).Round(time.Millisecond))
			return nil
		}
		sleep.For(ctx, poll.Interval)
	}
	m.note("%s does not vote yet; no link fails until it does", n)
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	return m.cluster.Await(ctx, n.Name()+" to vote", voted)
}

//go:build long

package nemesis

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// processFaults are the faults that affect whole nodes.
var processFaults = []fault{
	{"kill leader", func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		return m.kill(ctx, random, m.leader(ctx, random))
	}},
	{"kill follower", func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		return m.kill(ctx, random, m.follower(ctx, random))
	}},
	{"kill leader after leader", killTwoLeaders},
	{"kill all", killAll},
	{"kill at the start", killAtTheStart},
	{"pause leader", func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		return m.pause(ctx, random, m.leader(ctx, random))
	}},
	{"pause follower", func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		return m.pause(ctx, random, m.follower(ctx, random))
	}},
	{"pause in snapshot", pauseInSnapshot},
	{"interrupt copy", interruptCopy},
	{"stutter", stutter},
	{"slow disk", slowDisk},
	{"lasting slow disk", lastingSlowDisk},
	{"failing disk", failingDisk},
	{"full disk", fullDisk},
	{"hung disk", hungDisk},
	{"clock", clock},
	{"clock far off", clockFarOff},
	onAny("restart", (*nemesis).restart),
	{"transfer", transfer},
	{"transfer to a node that is behind", transferToBehind},
	onAny("wipe", (*nemesis).wipe),
	{"join", join},
	onAny("replaced machine returns", (*nemesis).replaceAndReturn),
	{"leave", leave},
	{"leave by force", leaveByForce},
	{"leave while a node is behind", leaveWhileBehind},
	onAny("copy", (*nemesis).clone),
	onAny("restore", (*nemesis).restore),
	onAny("set back", (*nemesis).setBack),
	onAny("set back while another restarts", (*nemesis).setBackAndRestart),
	damaging("damage", allHarms, false),
	damaging("damage while a node is behind", allHarms, true),
	damaging("damage the newest entries", logHarms, true),
	damaging("damage the journal", journalHarms, false),
	damaging("damage the journal while a node is behind", journalHarms, true),
	{"recover", recoverAlone},
	{"recover after damage", recoverAfterDamage},
	{"two at a time", twoAtATime},
}

// strike is what a fault does to one node.
type strike func(m *nemesis, ctx context.Context, random *rand.Rand, n *cluster.Node) error

// onAny returns a fault that affects a random node.
func onAny(name string, hit strike) fault {
	return fault{name, func(ctx context.Context, m *nemesis, random *rand.Rand) error {
		return hit(m, ctx, random, m.any(random))
	}}
}

// twoAtATime causes two faults that may overlap, each on a different node. One affects a node's
// data, and the other makes a node unavailable for a while. Alternatively, a recovery follows as
// soon as a new node has a vote.
func twoAtATime(ctx context.Context, m *nemesis, random *rand.Rand) error {
	if random.IntN(4) == 0 {
		return errors.Join(m.wipe(ctx, random, m.any(random)), recoverAlone(ctx, m, random))
	}
	data := []strike{(*nemesis).clone, (*nemesis).restore, (*nemesis).wipe}
	away := []strike{(*nemesis).kill, (*nemesis).pause, (*nemesis).restart}
	hits := []strike{data[random.IntN(len(data))], away[random.IntN(len(away))]}
	a, b := m.pair(random)
	failed := make([]error, len(hits))
	var both sync.WaitGroup
	for i, n := range []*cluster.Node{a, b} {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		both.Go(func() {
			sleep.For(ctx, rig.Between(own, 0, time.Second))
			failed[i] = hits[i](m, ctx, own, n)
		})
	}
	both.Wait()
	return errors.Join(failed...)
}

// kill kills a node and restarts it later.
func (m *nemesis) kill(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	d := rig.Between(random, 0, 3*time.Second)
	m.note("kill %s for %s", n, d.Round(time.Millisecond))
	if err := n.Kill(); err != nil {
		return err
	}
	sleep.For(ctx, d)
	err := n.Start()
	m.settle(ctx, random)
	return err
}

// killTwoLeaders kills the leader and then the next one, so that the remaining nodes have no
// majority for a while.
func killTwoLeaders(ctx context.Context, m *nemesis, random *rand.Rand) error {
	first := m.leader(ctx, random)
	m.note("kill leader after leader, first %s", first)
	err := first.Kill()
	sleep.For(ctx, rig.Between(random, 300*time.Millisecond, 2*time.Second))
	second := m.leader(ctx, random)
	if second == first {
		return errors.Join(err, first.Start())
	}
	m.note("kill leader after leader, second %s", second)
	err = errors.Join(err, second.Kill())
	sleep.For(ctx, rig.Between(random, 0, 2*time.Second))
	err = errors.Join(err, first.Start())
	sleep.For(ctx, rig.Between(random, 0, 2*time.Second))
	err = errors.Join(err, second.Start())
	m.settle(ctx, random)
	return err
}

// killAll kills all nodes at the same time and restarts them in random order, with pauses.
func killAll(ctx context.Context, m *nemesis, random *rand.Rand) error {
	m.note("kill all")
	err := m.cluster.Kill()
	sleep.For(ctx, rig.Between(random, 0, time.Second))
	nodes := m.started()
	for _, i := range random.Perm(len(nodes)) {
		err = errors.Join(err, nodes[i].Start())
		sleep.For(ctx, rig.Between(random, 0, time.Second))
	}
	m.settle(ctx, random)
	return err
}

// killAtTheStart kills a node several times while it's starting.
func killAtTheStart(ctx context.Context, m *nemesis, random *rand.Rand) error {
	n := m.any(random)
	m.note("kill %s at the start", n)
	for range 3 {
		if err := n.Kill(); err != nil {
			return err
		}
		if err := n.Start(); err != nil {
			return err
		}
		sleep.For(ctx, rig.Between(random, 0, 700*time.Millisecond))
	}
	m.settle(ctx, random)
	return nil
}

// pause suspends a node and resumes it later. Some pauses are longer than all of a node's timeouts.
func (m *nemesis) pause(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	d := rig.Between(random, time.Second, 5*time.Second)
	if random.IntN(4) == 0 {
		d += 9 * time.Second
	}
	m.note("pause %s for %s", n, d.Round(time.Millisecond))
	if err := n.Pause(); err != nil {
		return err
	}
	sleep.For(ctx, d)
	err := n.Continue()
	m.settle(ctx, random)
	return err
}

// stutter pauses and resumes a node in quick succession.
func stutter(ctx context.Context, m *nemesis, random *rand.Rand) (err error) {
	n, d := m.any(random), rig.Between(random, time.Second, 4*time.Second)
	m.note("stutter of %s for %s", n, d.Round(time.Millisecond))
	for end := time.Now().Add(d); time.Now().Before(end) && err == nil; {
		err = n.Pause()
		sleep.For(ctx, rig.Between(random, 10*time.Millisecond, 300*time.Millisecond))
		err = errors.Join(err, n.Continue())
		if !sleep.For(ctx, rig.Between(random, 10*time.Millisecond, 100*time.Millisecond)) {
			break
		}
	}
	return err
}

// restart stops a node cleanly and starts it again.
func (m *nemesis) restart(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	m.note("restart %s", n)
	stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	err := n.Stop(stopping)
	sleep.For(ctx, rig.Between(random, 0, time.Second))
	err = errors.Join(err, n.Start())
	m.settle(ctx, random)
	return err
}

// transfer asks a random node to transfer the leadership, which may fail.
func transfer(ctx context.Context, m *nemesis, random *rand.Rand) error {
	n, to := m.any(random), ""
	if random.IntN(2) == 0 {
		to = m.any(random).Name()
	}
	m.askTransfer(ctx, n, to)
	return nil
}

// askTransfer asks a node to make another one the leader, and logs the response.
func (m *nemesis) askTransfer(ctx context.Context, n *cluster.Node, to string) {
	asking, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	name, err := n.Client().TransferLeadership(asking, to)
	m.note("transfer by %s to %q: %q leads, error %v", n, to, name, err)
}

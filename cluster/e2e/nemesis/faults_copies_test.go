//go:build long

package nemesis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// What nodes log when their directory doesn't belong to a member of the cluster, or no longer does.
const (
	saysCloned    = "the data directory is a copy of another node's"
	saysMisplaced = "to replace a lost node, stop this one and start it with an empty data directory"
	saysGivenUp   = "given up by a recovery"
	saysLeft      = "the node has left its cluster"
)

// clone starts a copy of a node's directory next to the node, at other ports. The copy must stop on
// its own, and the node must keep running.
func (m *nemesis) clone(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	ctx = context.WithoutCancel(ctx)
	twin, err := rig.Hooks.Twin(n)
	if err != nil {
		return err
	}
	if random.IntN(2) == 0 {
		rig.Spec(twin).Join = nil
	}
	m.note("copy %s, start the copy with --join %v", n, rig.Spec(twin).Join)
	if err := m.setAside(n, twin.Dir()); err != nil {
		return err
	}
	if err := m.cluster.Await(ctx, n.Name()+" to be ready", func(ctx context.Context) error {
		return rig.CheckReady(ctx, n)
	}); err != nil {
		return err
	}
	begin := time.Now()
	if err := twin.Start(); err != nil {
		return err
	}
	if err := m.awaitEnd(ctx, twin); err != nil {
		return errors.Join(fmt.Errorf("%w: %w", cluster.ErrBroken, err), twin.Kill())
	}
	m.note("the copy of %s has stopped after %s: %v", n, time.Since(begin).Round(time.Millisecond), twin.Err())
	if said, err := rig.CountLogged(twin, saysCloned); said == 0 || err != nil {
		return errors.Join(fmt.Errorf("%w: the copy of %s has stopped and did not say %q", cluster.ErrBroken, n, saysCloned), err)
	}
	return errors.Join(os.RemoveAll(twin.Dir()), os.Remove(twin.LogPath()))
}

// setAside copies a node's directory while the node is down.
func (m *nemesis) setAside(n *cluster.Node, dir string) error {
	if err := n.Kill(); err != nil {
		return err
	}
	return errors.Join(os.CopyFS(dir, os.DirFS(n.Dir())), n.Start())
}

// restore replaces a node's data with a backup of the running cluster, as if that were the way to
// replace a lost node. The node must not accept events, and must log what to do instead. Then
// restore does that.
func (m *nemesis) restore(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	path := n.Dir() + ".backup"
	content, err := m.backUp(ctx, n, path)
	if err != nil {
		return fmt.Errorf("%w: no backup: %w", errNotNow, err)
	}
	defer func() { _ = os.Remove(path) }()
	m.note("restore a backup into %s", n)
	old, err := rig.NodeID(n)
	if err == nil {
		err = errors.Join(n.Kill(), os.RemoveAll(n.Dir()))
	}
	if err == nil {
		_, err = content.Restore(n.Dir(), n.Name())
	}
	if err = errors.Join(err, content.Close()); err != nil {
		return err
	}
	m.traffic.astray.Store(runOf{n.Name(), n.Runs() + 1}, true)
	before, err := rig.CountLogged(n, saysMisplaced)
	if err = errors.Join(err, n.Start()); err != nil {
		return err
	}
	until := time.Now().Add(rig.Between(random, 0, 3*time.Second))
	err = m.cluster.Await(context.WithoutCancel(ctx), n.Name()+" to say that it takes no events", func(ctx context.Context) error {
		if m.publish(ctx, n) {
			return poll.Permanent(fmt.Errorf("%w: %s accepts events outside of its cluster", cluster.ErrBroken, n))
		}
		said, err := rig.CountLogged(n, saysMisplaced)
		if err == nil && (said == before || time.Now().Before(until) && ctx.Err() == nil) {
			err = errors.New("not yet")
		}
		return err
	})
	return errors.Join(err, m.replace(ctx, random, n, old))
}

// backUp makes one of the nodes other than n create a backup.
func (m *nemesis) backUp(ctx context.Context, n *cluster.Node, path string) (f *backup.File, err error) {
	err = poll.ErrNoneAlive
	for _, by := range m.cluster.Alive() {
		if by == n {
			continue
		}
		if f, err = rig.BackUp(ctx, by, path); err == nil {
			break
		}
	}
	return f, err
}

// setBack gives a node an earlier copy of its own directory, as when a virtual machine is reset to
// a snapshot. The node must catch up and accept events. The others notice what it lacks only while
// one of them knows, so no link fails until then.
func (m *nemesis) setBack(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	return m.setBackBeside(ctx, random, n, nil)
}

// setBackAndRestart sets a node back while another one is down.
func (m *nemesis) setBackAndRestart(ctx context.Context, random *rand.Rand, n *cluster.Node) error {
	partner := n
	for partner == n {
		partner = m.any(random)
	}
	return m.setBackBeside(ctx, random, n, partner)
}

// setBackBeside sets a node back. If partner isn't nil, partner restarts at the same time.
func (m *nemesis) setBackBeside(ctx context.Context, random *rand.Rand, n, partner *cluster.Node) (err error) {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	earlier := n.Dir() + ".earlier"
	if err := m.setAside(n, earlier); err != nil {
		return err
	}
	d := rig.Between(random, time.Second, 6*time.Second)
	m.note("set back %s by %s", n, d.Round(time.Millisecond))
	sleep.For(ctx, d)
	if err := n.Kill(); err != nil {
		return err
	}
	if partner != nil {
		if err := m.spread(ctx); err != nil {
			return err
		}
		own, back := rand.New(rand.NewPCG(random.Uint64(), 0)), make(chan error)
		go func() {
			sleep.For(ctx, rig.Between(own, 0, time.Second))
			back <- []strike{(*nemesis).kill, (*nemesis).restart}[own.IntN(2)](m, ctx, own, partner)
		}()
		defer func() { err = errors.Join(err, <-back) }()
		sleep.For(ctx, rig.Between(random, 0, time.Second))
	}
	if err := errors.Join(os.RemoveAll(n.Dir()), os.Rename(earlier, n.Dir()), n.Start()); err != nil {
		return err
	}
	begin := time.Now()
	err = m.cluster.Await(context.WithoutCancel(ctx), n.Name()+" to be level", func(ctx context.Context) error {
		return m.hasRecovered(ctx, n)
	})
	m.note("%s is level after %s", n, time.Since(begin).Round(time.Millisecond))
	return err
}

// hasRecovered returns an error unless a node that has lost entries has them again, and accepts events.
func (m *nemesis) hasRecovered(ctx context.Context, n *cluster.Node) error {
	if err := rig.CheckReady(ctx, n); err != nil {
		return err
	}
	if own, err := rig.Identity(n); err != nil || own.Regression != nil {
		return errors.Join(err, fmt.Errorf("it lacks %+v", own.Regression))
	}
	if !m.publish(ctx, n) {
		return errors.New("it takes no events")
	}
	return nil
}

// spread waits until every running node has everything that was acknowledged before. Otherwise, if
// one node is set back and another restarts, only the latter may have the newest events, and it
// rightly stops once the others continue without them.
func (m *nemesis) spread(ctx context.Context) error {
	return m.cluster.Await(context.WithoutCancel(ctx), "all to have what was acknowledged", func(ctx context.Context) error {
		return poll.Each(m.cluster.Alive(), func(n *cluster.Node) error {
			_, err := rig.Stats(ctx, n, oncelog.Linearizable)
			return err
		})
	})
}

// recoverAlone ends all nodes, and makes the node with the latest Raft log continue alone. The
// others restart with their old directories, and must stop. Then recoverAlone replaces them, one
// after another.
func recoverAlone(ctx context.Context, m *nemesis, random *rand.Rand) error {
	if err := needsTime(ctx); err != nil {
		return err
	}
	others, err := m.goOnAlone(ctx, random)
	for _, n := range others {
		old, failed := rig.NodeID(n)
		if err = errors.Join(err, failed); err != nil {
			return err
		}
		err = m.replace(ctx, random, n, old)
	}
	return err
}

// goOnAlone ends all nodes, and starts the node with the latest Raft log with a peers.json. That
// node has everything that was acknowledged, so nothing is lost. goOnAlone returns the others after
// they have restarted and stopped.
//
// No link fails during that time, because only the node that continues can tell the others that
// they no longer belong to the cluster.
func (m *nemesis) goOnAlone(ctx context.Context, random *rand.Rand) (others []*cluster.Node, err error) {
	m.linkFaults.Lock()
	defer m.linkFaults.Unlock()
	nodes := m.started()
	if err := m.cluster.Kill(); err != nil {
		return nil, err
	}
	last, err := latest(nodes)
	if err != nil {
		return nil, err
	}
	m.note("recover with %s alone", last)
	if err := errors.Join(writePeers(last), last.Start()); err != nil {
		return nil, err
	}
	if err := m.cluster.Await(context.WithoutCancel(ctx), last.Name()+" to continue alone", func(ctx context.Context) error {
		return rig.CheckReady(ctx, last)
	}); err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(nodes, func(n *cluster.Node) bool { return n == last })
	random.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	if random.IntN(2) == 0 {
		sleep.For(ctx, rig.Between(random, 0, 4*time.Second))
	}
	if replaced := others[0]; random.IntN(3) == 0 {
		old, err := rig.NodeID(replaced)
		if err = errors.Join(err, os.RemoveAll(replaced.Dir())); err != nil {
			return nil, err
		}
		if err := replaced.Start(); err != nil {
			return nil, err
		}
		voted := func(ctx context.Context) error { return rig.CheckVotes(ctx, last, others[:1], old) }
		if err := m.cluster.Await(context.WithoutCancel(ctx), replaced.Name()+" to vote", voted); err != nil {
			return nil, err
		}
		others = others[1:]
	}
	return others, m.comeBack(context.WithoutCancel(ctx), saysGivenUp, others...)
}

// comeBack starts nodes that no longer belong to the cluster. They must stop on their own and log
// the reason.
func (m *nemesis) comeBack(ctx context.Context, why string, nodes ...*cluster.Node) error {
	said := make([]int, len(nodes))
	for i, n := range nodes {
		m.setDoomed(n, true)
		defer m.setDoomed(n, false)
		var err error
		if said[i], err = rig.CountLogged(n, why); errors.Is(err, os.ErrNotExist) {
			err = nil // it has no output yet
		}
		if err = errors.Join(err, n.Start()); err != nil {
			return err
		}
	}
	for i, n := range nodes {
		if err := m.awaitRejection(ctx, n, why, said[i]); err != nil {
			return err
		}
	}
	return nil
}

// awaitRejection waits until a node has stopped and logged why, more often than before. If a node
// finds out only while it's running, it logs that at its next start.
func (m *nemesis) awaitRejection(ctx context.Context, n *cluster.Node, why string, before int) error {
	for range 2 {
		if err := m.awaitEnd(ctx, n); err != nil {
			return err
		}
		if said, err := rig.CountLogged(n, why); err != nil || said > before {
			return err
		}
		if err := n.Start(); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: %s has stopped and did not say %q", cluster.ErrBroken, n, why)
}

// latest returns the stopped node with the latest Raft log, in Raft's order.
func latest(nodes []*cluster.Node) (best *cluster.Node, err error) {
	var end store.RaftPosition
	for _, n := range nodes {
		last, err := lastEntry(n)
		if err != nil {
			return nil, err
		}
		if best == nil || last.Compare(end) > 0 {
			best, end = n, last
		}
	}
	return best, nil
}

// lastEntry reads the position of the last entry in a stopped node's Raft log.
func lastEntry(n *cluster.Node) (last store.RaftPosition, err error) {
	log, err := raftlog.Open(n.Dir(), raftlog.Options{})
	if err != nil {
		return last, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return log.LastEntry()
}

// writePeers gives each of the survivors a peers.json that makes them continue without the others.
func writePeers(survivors ...*cluster.Node) error {
	var peers []map[string]string
	for _, n := range survivors {
		id, err := rig.NodeID(n)
		if err != nil {
			return err
		}
		peers = append(peers, map[string]string{"id": id, "address": n.Addresses().Raft})
	}
	text, err := json.Marshal(peers)
	for _, n := range survivors {
		err = errors.Join(err, os.WriteFile(filepath.Join(n.Dir(), "peers.json"), text, 0o600))
	}
	return err
}

package membership

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm"
)

// The first attempt lists a dead node, and only the survivor that is behind makes it.
func TestARepeatedRecoveryElectsTheNewestLog(t *testing.T) {
	t.Parallel()
	for name, attempt := range map[string]func(*simNode){"today": (*simNode).start, "0.5.0": (*simNode).recoverLike050} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSimWorld(t, 3)
				defer w.close()
				ahead, behind, dead := w.nodes[0], w.nodes[1], w.nodes[2]
				w.propose(ahead, []*simNode{dead})
				w.stop()
				for _, list := range [][]*simNode{w.nodes, {behind, dead}} {
					w.writePeers(list...)
					attempt(behind)
					w.stop()
				}
				w.writePeers(behind, ahead)
				w.start(behind, ahead)
				w.requireLeader(ahead.last(), behind, ahead)
			})
		})
	}
}

// The newest log ends with a leader's configuration that happens to equal the recovery file.
func TestARecoveryRightAfterARemovalElectsTheNewestLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, 3)
		defer w.close()
		survivors, ahead := w.nodes[:2], w.nodes[0]
		w.propose(ahead, w.nodes[2:])
		kept := ahead.last()
		ahead.store(&raft.Log{
			Index: kept.Index + 1, Term: kept.Term,
			Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(configurationOf(survivors)),
		})
		w.stop()
		w.writePeers(survivors...)
		w.start(survivors...)
		w.requireLeader(kept, survivors...)
	})
}

// In an earlier attempt, the node heard of a term that the new attempt's entry doesn't reach.
func TestARepeatedRecoveryGetsPastTheTermsOfTheLastAttempt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, 3)
		defer w.close()
		n := w.nodes[0]
		require.NoError(t, n.Dir.Update(func(s *datadir.Identity) {
			s.Regression = &datadir.LogRegression{Voted: 3 << 32, Intact: true}
		}))
		w.stop()
		w.writePeers(n)
		w.start(n)
		w.requireLeader(n.last(), n)
	})
}

// abandonRecovery makes an attempt with a random list, in which one listed node never runs. Each of
// the others ignores the file, crashes while it applies the file, applies it with 0.5.0, or waits.
func (w *simWorld) abandonRecovery(random *rand.Rand, up []*simNode) {
	list := slices.Clone(w.nodes)
	random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	list = list[:1+random.IntN(len(list))]
	absent := list[random.IntN(len(list))]
	w.writePeers(list...)
	for _, n := range list {
		if !slices.Contains(up, n) {
			continue
		}
		steps := []func(){func() {}, func() { n.crashInRecovery(random.IntN(6)) }, n.recoverLike050}
		if n != absent {
			steps = append(steps, n.start, n.start)
		}
		steps[random.IntN(len(steps))]()
	}
	time.Sleep(time.Duration(random.IntN(4)) * time.Second)
	w.stop()
	require.Empty(w.t, w.elected, "the absent node may have the newest data")
}

// interruptRecovery starts all survivors, and stops them around the time when they hear of each other.
// If they have a leader by then, they first finish the recovery.
func (w *simWorld) interruptRecovery(random *rand.Rand, up []*simNode) {
	list := slices.Clone(up)
	slices.Reverse(list) // the same nodes in another order get other terms
	w.writePeers(list...)
	w.start(up...)
	time.Sleep(time.Duration(900+random.IntN(300)) * time.Millisecond)
	synctest.Wait()
	if slices.ContainsFunc(up, func(n *simNode) bool { return n.Group.State() == raft.Leader }) {
		w.requireLeader(w.commits[0], up...)
	}
	w.stop()
}

// recoverLike050 applies the recovery file as 0.5.0 did, on top of the entries of earlier attempts.
func (n *simNode) recoverLike050() {
	n.open()
	defer n.closeFiles()
	path, log := filepath.Join(n.path, recoveryFile), n.Group.Log
	c, err := readPeers(path)
	require.NoError(n.t, err)
	require.NoError(n.t, completeMembers(c.Servers, configurationOf(n.world.nodes).Servers, n.id))
	last, err := log.LastEntry()
	require.NoError(n.t, err)
	entry := &raft.Log{
		Index: last.Index + 1, Term: recoveryTerm(last.Term, c),
		Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c),
	}
	require.NoError(n.t, errors.Join(
		log.RaiseTerm(entry.Term), log.StoreLog(entry), withholdVotes(n.Dir, c), log.AcceptLoss(),
		n.Dir.Recover(raftfsm.Successor(n.world.cluster, c), nil), os.Remove(path),
	))
}

// crashInRecovery applies the recovery file, but crashes after some steps of the disk.
func (n *simNode) crashInRecovery(steps int) {
	n.open()
	defer n.closeFiles()
	n.disk.crashIn = steps + 1
	n.Group.Log.Fail = func(error) {} // Recover also returns the error
	if err := Recover(n.Group, n.path, n.Dir); err != nil {
		require.ErrorIs(n.t, err, errSimCrash)
	}
}

var errSimCrash = errors.New("the node has crashed")

// simDisk is the file of a Raft log. It can fail right before or after a write.
type simDisk struct {
	raftlog.Store
	// crashIn counts the steps until the failure, two for each write. With 0, the disk never fails.
	crashIn int
}

func (d *simDisk) StoreLogs(entries []*raft.Log) error {
	return d.write(func() error { return d.Store.StoreLogs(entries) })
}

func (d *simDisk) DeleteRange(from, to uint64) error {
	return d.write(func() error { return d.Store.DeleteRange(from, to) })
}

func (d *simDisk) SetUint64(key []byte, value uint64) error {
	return d.write(func() error { return d.Store.SetUint64(key, value) })
}

func (d *simDisk) write(write func() error) error {
	switch d.crashIn {
	case 0:
		return write()
	case 1:
		return errSimCrash
	case 2:
		return errors.Join(write(), errSimCrash)
	}
	d.crashIn -= 2
	return write()
}

package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// damageVariable chooses the damages of TestOneDamagedFileLosesNothing: "all", or the seed of a
// sample.
const damageVariable = "ONCELOG_DAMAGE"

// All nodes crash, and one file of one node is damaged. That node and the third one start first, so
// they could elect a leader without the intact node. Nothing that was acknowledged is lost, and only
// the damaged node may stop.
func TestOneDamagedFileLosesNothing(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Parallel()
	for i, s := range []struct {
		name          string
		leads, behind bool
		// always are the damages that every sample has.
		always []string
	}{
		{"leader, third behind", true, true, []string{"raft.db older", "raft.journal deleted"}},
		{"follower, third behind", false, true, []string{"raft.db newest meta page", "raft.journal newest record"}},
		{"leader, third up to date", true, false, []string{"raft.db format"}},
		{"follower, third up to date", false, false, []string{"node.json value of cluster_id"}},
	} {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			damages := allDamages()
			if chosen := os.Getenv(damageVariable); chosen != "all" {
				seed, _ := strconv.ParseUint(chosen, 10, 64)
				sampled := damages[rand.New(rand.NewPCG(seed, uint64(i))).IntN(len(damages))]
				damages = slices.DeleteFunc(damages, func(d damage) bool { return !slices.Contains(s.always, d.String()) })
				require.Len(t, damages, len(s.always))
				damages = append(damages, sampled)
			}
			c := crashCluster(t, s.leads, s.behind)
			for _, d := range damages {
				t.Run(d.String(), func(t *testing.T) { c.survives(t, d) })
			}
		})
	}
}

// crashed is a cluster whose nodes have crashed.
type crashed struct {
	victim, intact, third Config
	// images has a copy of each node's directory under the node's name, and an earlier one of the
	// victim under the name "older".
	images string
	// acknowledged has the receipts of all events in the log.
	acknowledged []oncelog.Receipt
	// lastIndex is where the victim's Raft log ends before the damage.
	lastIndex uint64
	// synced is the victim's file committed from before the last events.
	synced []byte
	// peers is a peers.json that lists the victim and the intact node.
	peers string
}

// The first event takes the whole allowance, so the second one is refused.
var spent, overspent = usageEvent("spent", "acme", 100, "100"), usageEvent("overspent", "acme", 1, "100")

// electingTiming is quicker than the slow profile, because each damage needs an election on real time.
var electingTiming = Timing{Heartbeat: time.Second, Election: 1500 * time.Millisecond, Lease: time.Second}

// crashCluster runs a cluster, and copies its directories while it is idle, as a crash would leave
// them. If leads is set, the victim is the leader. If behind is set, the third node misses the last
// events.
func crashCluster(t *testing.T, leads, behind bool) *crashed {
	t.Helper()
	nodes := startCluster(t, func(c *Config) { c.Timing = electingTiming })
	for range 2 { // with these elections, every node has most likely voted
		handOver(t, nodes[0].Node, "")
	}
	for _, n := range nodes {
		awaitJournal(t, n.Node)
	}
	leader, others := leaderOf(t, nodes)
	victim, intact, third := others[0], leader, others[1]
	if leads {
		victim, intact = intact, victim
	}
	c := &crashed{victim: victim.c, intact: intact.c, third: third.c, images: t.TempDir(), peers: peersFile(victim, intact)}
	publish := func(events ...oncelog.Event) {
		receipts, err := leader.publish(t.Context(), events)
		require.NoError(t, err)
		c.acknowledged = append(c.acknowledged, receipts...)
		awaitSameState(t, nodes)
	}
	save := func(n *restartable, name string) {
		awaitRecorded(t, n.Node)
		copyWhileOpen(t, filepath.Join(c.images, name), n.c.DataDir)
	}
	caller{t, leader.Node}.want("PUT /meters/tokens", `{"topics":["usage"],"sum":"tokens","by":["customer"]}`, 201)
	awaitMeter(t, leader.Node, "tokens")
	for round := range 3 {
		for i := range 5 {
			publish(bulky(50*round+10*i, 50*round+10*i+10)...)
		}
		_, err := victim.group.Store.Flush()
		require.NoError(t, err)
		if round == 0 {
			save(victim, "older")
		}
	}
	if behind {
		require.NoError(t, third.Close())
		nodes = []*restartable{victim, intact}
	}
	heard, err := os.ReadFile(filepath.Join(victim.c.DataDir, committedFile))
	require.NoError(t, err)
	c.synced = slices.Clone(heard)
	publish(spent, overspent)
	require.Equal(t, oncelog.Refused, c.acknowledged[len(c.acknowledged)-1].Status)
	c.acknowledged = c.acknowledged[:len(c.acknowledged)-1]
	for _, n := range []*restartable{victim, intact, third} {
		save(n, n.c.Name)
	}
	if !leads { // the follower crashed before it heard that the last entry is committed
		const position = 20 // bytes at the start of the file
		edit(func(b []byte) []byte { return append(heard[:position], b[position:]...) })(
			t, filepath.Join(c.images, victim.c.Name, committedFile), "")
	}
	closeAll(t, nodes)
	undamaged := t.TempDir()
	require.NoError(t, os.CopyFS(undamaged, os.DirFS(filepath.Join(c.images, victim.c.Name))))
	whole, err := Verify(t.Context(), undamaged, nil)
	require.NoError(t, err)
	c.lastIndex = whole.LastIndex
	return c
}

func closeAll(t *testing.T, nodes []*restartable) {
	t.Helper()
	var closing sync.WaitGroup
	for _, n := range nodes {
		closing.Go(func() {
			if err := n.Close(); err != nil && !n.failed {
				t.Errorf("the intact node %s has stopped: %v", n.c.Name, err)
			}
		})
	}
	closing.Wait()
}

// restore returns a stopped node with a copy of its image.
func (c *crashed) restore(t *testing.T, config Config) *restartable {
	t.Helper()
	config.DataDir, config.Logger = filepath.Join(t.TempDir(), config.Name), testlog.New(t)
	require.NoError(t, os.CopyFS(config.DataDir, os.DirFS(filepath.Join(c.images, config.Name))))
	return &restartable{t: t, c: config}
}

// survives restarts the cluster from its images, with one damage.
func (c *crashed) survives(t *testing.T, d damage) {
	t.Helper()
	victim, intact, third := c.restore(t, c.victim), c.restore(t, c.intact), c.restore(t, c.third)
	victim.failed = true
	d.apply(t, victim.c.DataDir, filepath.Join(c.images, "older"))
	verified, verdict := Verify(t.Context(), victim.c.DataDir, nil)
	if verdict == nil && verified.LastIndex != c.lastIndex {
		t.Errorf("verify finds nothing, but the log ends at %d instead of %d", verified.LastIndex, c.lastIndex)
	}

	defer func() {
		closeAll(t, slices.DeleteFunc([]*restartable{victim, intact, third}, func(n *restartable) bool { return n.Node == nil }))
	}()
	var stopped error
	var starting sync.WaitGroup
	starting.Go(func() { victim.Node, stopped = newAgain(t, victim.c) })
	third.restart()
	starting.Wait()
	if stopped == nil {
		tryToLead(t, third.Node)
		tryToLead(t, victim.Node)
	}
	intact.restart()
	tryToLead(t, intact.Node) // sooner than Raft's timeout
	if stopped == nil {
		stopped = c.recovers(t, victim.Node)
	}
	if stopped != nil && victim.Node != nil {
		_ = victim.Close() // it returns the same error, or none
	}
	c.requireAll(t, intact.Node)
	c.requireAll(t, third.Node)

	if stopped == nil {
		awaitSameState(t, []*restartable{victim, intact, third})
		t.Logf("outcome: recovered; verify: %v", verdict)
		return
	}
	t.Logf("outcome: stopped: %v", stopped)
	part, _, _ := strings.Cut(d.file, "/")
	for _, err := range []error{stopped, verdict} {
		require.Error(t, err, "verify finds nothing")
		require.Contains(t, strings.ReplaceAll(err.Error(), filepath.Dir(victim.c.DataDir), ""), part)
	}
	require.ErrorContains(t, stopped, "an empty directory")
}

// tryToLead lets a node stand for election until it knows a leader, a few times at most.
func tryToLead(t *testing.T, n *Node) {
	t.Helper()
	for range 3 {
		_, known, changed := n.group.Leader()
		if known {
			return
		}
		n.group.Stand(t.Context())
		select {
		case <-changed:
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// recovers waits until a damaged node has everything and votes again, or returns why it stopped.
func (c *crashed) recovers(t *testing.T, n *Node) (stopped error) {
	t.Helper()
	begun := time.Now()
	require.Eventually(t, func() bool {
		if stopped = n.failed(); stopped != nil {
			return true
		}
		// A short timeout notices sooner that the node has stopped. It grows, so that a slow check can finish.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Since(begun)/2)
		defer cancel()
		return n.Ready(ctx) == nil && n.dir.Identity().Regression == nil && c.check(ctx, n) == nil
	}, time.Minute, 20*time.Millisecond, "the damaged node recovers or stops")
	return stopped
}

func (c *crashed) requireAll(t *testing.T, n *Node) {
	t.Helper()
	awaitReady(t, n)
	require.NoError(t, c.check(t.Context(), n))
	receipts, err := n.publish(t.Context(), []oncelog.Event{usageEvent(overspent.EventID, "acme", 1, "1000")})
	require.NoError(t, err)
	require.Equal(t, oncelog.Refused, receipts[0].Status, "a refusal is final")
	caller{t, n}.want("GET /meters/tokens/totals", "", 200, `"sum":{"tokens":"100"}`)
}

// check returns an error unless a node has exactly the acknowledged events.
func (c *crashed) check(ctx context.Context, n *Node) error {
	var found []oncelog.Receipt
	for r, err := range n.service().Events(ctx, oncelog.Query{}, oncelog.Linearizable) {
		if err != nil {
			return err
		}
		found = append(found, oncelog.Receipt{Key: r.Key(), ID: r.ID})
	}
	if !slices.EqualFunc(found, c.acknowledged, func(a, b oncelog.Receipt) bool { return a.Key == b.Key && a.ID == b.ID }) {
		return fmt.Errorf("%s has %d events; %d were acknowledged", n.config.Name, len(found), len(c.acknowledged))
	}
	return nil
}

// A node without others can't get lost entries back. It doesn't continue without them, unless an
// operator accepts the loss.
func TestASingleNodeDoesNotContinueWithoutItsEntries(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, err := New(c)
	require.NoError(t, err)
	awaitJournal(t, n)
	images := t.TempDir()
	for i, name := range []string{"older", "crashed"} {
		_, err = n.publish(t.Context(), bulky(i, i+1))
		require.NoError(t, err)
		awaitRecorded(t, n)
		require.Eventually(t, func() bool { return len(n.group.FSM.Kinds()) == 1 }, time.Minute, time.Millisecond)
		copyWhileOpen(t, filepath.Join(images, name), c.DataDir)
	}
	peers := fmt.Sprintf(`[{"id":%q,"address":%q}]`, n.ID(), n.raftAddr())
	require.NoError(t, n.Close())
	c.DataDir = filepath.Join(images, "crashed")
	path := filepath.Join(c.DataDir, raftlog.File)
	for _, file := range []string{raftlog.File, raftlog.JournalFile} {
		putOlder(t, filepath.Join(c.DataDir, file), filepath.Join(images, "older", file))
	}

	for range 2 {
		_, err = Verify(t.Context(), c.DataDir, nil)
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		_, err = New(c)
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, path)
		require.ErrorContains(t, err, "peers.json")
	}

	require.NoError(t, os.WriteFile(filepath.Join(c.DataDir, "peers.json"), []byte(peers), 0o600))
	n = start(t, c)
	receipts, err := n.publish(t.Context(), bulky(0, 2))
	require.NoError(t, err)
	require.Equal(t, []oncelog.Status{oncelog.Duplicate, oncelog.Stored}, []oncelog.Status{receipts[0].Status, receipts[1].Status})
	require.Eventually(t, func() bool { return n.dir.Identity().Regression == nil }, time.Minute, 10*time.Millisecond)
}

// A power failure can garble the page that each disk was writing. Every node then has evidence of a
// loss, but together they have everything.
func TestAClusterResumesAfterTornWritesOnAllNodes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 10))
		require.NoError(t, err)
		closeAll(t, nodes)
		for _, n := range nodes {
			flip(func(b []byte) int { return boltFile(b).olderMeta() + boltTxAt })(t, filepath.Join(n.c.DataDir, raftlog.File), "")
		}

		// The evidence is gone from raft.db after the first start, but the node remembers it.
		nodes[0].restart()
		require.Contains(t, nodes[0].status().Problem, "its Raft log was damaged")
		require.NoError(t, nodes[0].Close())
		_, err = Verify(t.Context(), nodes[0].c.DataDir, nil)
		require.ErrorContains(t, err, "hasn't caught up yet")

		for _, n := range nodes {
			n.restart()
		}
		for _, n := range nodes {
			awaitReady(t, n.Node)
			require.Eventually(t, func() bool { return n.status().Problem == "" }, time.Minute, 10*time.Millisecond)
		}
		requireCounters(t, nodes, store.Counters{Received: 10, Unique: 10})
	})
}

// A flipped bit can hide entries in the middle of the log, which the store still needs.
func TestAGapInTheLogIsNamed(t *testing.T) {
	t.Parallel()
	c := testNode(t, "format-1")
	c.DataDir = firstFormat(t)
	path := filepath.Join(c.DataDir, raftlog.File)
	v, err := Verify(t.Context(), c.DataDir, nil)
	require.NoError(t, err)
	hidden := v.LastIndex - 1
	require.Greater(t, hidden, v.Store.Applied.Index)
	s, err := raftboltdb.NewBoltStore(path)
	require.NoError(t, err)
	require.NoError(t, errors.Join(s.DeleteRange(hidden<<8, v.LastIndex<<8-1), s.Close()))

	_, verdict := Verify(t.Context(), c.DataDir, nil)
	_, startErr := New(c)
	for _, err := range []error{startErr, verdict} {
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, path)
		require.ErrorContains(t, err, "an empty directory")
	}
}

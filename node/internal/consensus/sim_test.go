package consensus

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// simFault is a fault of a node.
type simFault struct {
	begin, end func(*simNode)
	// limit is the maximum time until another node leads, if the fault affects the leader.
	limit func(Timing) time.Duration
}

// simFaults returns the faults that make the cluster lose its leader, by name.
func simFaults() map[string]simFault {
	// A takeover needs about a dozen writes to disk, one after the other, and the same number of
	// messages.
	atOnce := func(Timing) time.Duration { return 100 * time.Millisecond }
	return map[string]simFault{
		"killed":      {(*simNode).kill, (*simNode).start, atOnce},
		"port closed": {func(n *simNode) { n.closePort(true) }, func(n *simNode) { n.closePort(false) }, atOnce},
		"silent": {
			func(n *simNode) { n.silence(true) }, func(n *simNode) { n.silence(false) },
			func(t Timing) time.Duration { return t.Heartbeat*3/2 + 100*time.Millisecond },
		},
	}
}

// The nodes repeatedly lose their leader, while clients write and read through every node. A term
// never has two leaders, another node takes over in time, and no read misses anything that was
// acknowledged before it.
func TestSimulatedElections(t *testing.T) {
	t.Parallel()
	for _, p := range []RaftProfile{RaftFast, RaftDefault, RaftSlow} {
		timing, err := p.Timing()
		require.NoError(t, err)
		for name, fault := range simFaults() {
			t.Run(string(p)+"/"+name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { simulate(t, timing, fault) })
			})
		}
	}
}

// simElections is the number of times that a simulation loses its leader.
var simElections = testenv.Cases(20)

func simulate(t *testing.T, timing Timing, fault simFault) {
	w := newSimWorld(t, timing, simLatency)
	defer w.close()
	stop := w.startClients()
	var took []time.Duration
	for range simElections {
		leader := w.settle()
		before := w.readCount()
		lost := time.Now()
		fault.begin(leader)
		w.awaitLeader(leader)
		took = append(took, time.Since(lost))
		w.await(func() bool { return w.readCount() > before+10 })
		fault.end(leader)
	}
	stop()
	slices.Sort(took)
	t.Logf("%d leaders lost, another led after %s, at most %s", len(took), took[len(took)/2], took[len(took)-1])
	require.LessOrEqual(t, took[len(took)-1], fault.limit(timing))
}

// Two random faults at a time affect random nodes, mixed with unnecessary elections and leadership
// transfers. Everything that TestSimulatedElections checks still holds, except for the time limit.
// In the end, all nodes have all entries.
func TestSimulatedFaultsAtOnce(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	for profile, latency := range map[RaftProfile]time.Duration{RaftFast: simLatency, RaftDefault: farLatency} {
		t.Run(string(profile), func(t *testing.T) {
			t.Parallel()
			timing, err := profile.Timing()
			require.NoError(t, err)
			synctest.Test(t, func(t *testing.T) { simulateFaultsAtOnce(t, timing, latency) })
		})
	}
}

func simulateFaultsAtOnce(t *testing.T, timing Timing, latency time.Duration) {
	w := newSimWorld(t, timing, latency)
	defer w.close()
	stop := w.startClients()
	var faults []simFault
	for _, name := range slices.Sorted(maps.Keys(simFaults())) { // A map's order would defeat the seed.
		faults = append(faults, simFaults()[name])
	}
	faults = append(faults,
		simFault{begin: func(n *simNode) { n.cutStreams(true) }, end: func(n *simNode) { n.cutStreams(false) }},
		simFault{begin: (*simNode).startElection, end: func(*simNode) {}},
		simFault{begin: (*simNode).handOver, end: func(*simNode) {}},
	)
	w.settle()
	for range 3 * simElections {
		endFirst := w.beginFault(faults)
		time.Sleep(w.random.Duration(timing.Heartbeat))
		endSecond := w.beginFault(faults)
		time.Sleep(w.random.Duration(4 * timing.Heartbeat))
		endFirst()
		endSecond()
		time.Sleep(w.random.Duration(100 * latency)) // Raft uses a pipeline only if it has worked well for a while
	}
	w.settle()
	stop()
	w.await(func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *simNode) bool { return n.store.Applied().Index < w.acked })
	})
	t.Logf("%d leaders, %d reads, %d entries", len(w.leaders), w.reads, w.acked)
}

// With distant followers, many entries are under way at the same time, so that each one takes only
// a little longer than a round trip. When a follower's connections break, it soon gets what was
// under way.
func TestEntriesOfADistantLeaderDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	timing, err := RaftDefault.Timing()
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, timing, farLatency)
		defer w.close()
		leader := w.settle()
		w.await(func() bool { return leader.group.FollowersFar() })
		w.write(leader)
		writeAll := func() time.Duration {
			begin := time.Now()
			var writers sync.WaitGroup
			for range 5 * maxAppendEntries {
				writers.Go(func() { w.write(leader) })
				time.Sleep(time.Millisecond)
			}
			writers.Wait()
			return time.Since(begin)
		}
		last := leader.group.LastIndex()
		require.Less(t, writeAll(), 5*maxAppendEntries*time.Millisecond+5*farLatency)
		require.GreaterOrEqual(t, leader.group.CommitIndex(), last+5*maxAppendEntries)
		time.AfterFunc(5*maxAppendEntries*time.Millisecond+farLatency, func() { // the last entries are under way
			leader.cutStreams(true)
			leader.cutStreams(false)
		})
		require.Less(t, writeAll(), commitTimeout)
		w.await(func() bool { return leader.group.FollowersFar() })
		w.latency.Store(int64(simLatency))
		w.await(func() bool { return !leader.group.FollowersFar() })
		time.Sleep(timing.Heartbeat) // the leader has heard both followers
		begin := time.Now()
		w.write(leader)
		require.Less(t, time.Since(begin), commitTimeout/2, "the entry is not left in a pipeline that ends")
	})
}

// A distant follower that was away gets its many small entries in a few round trips.
func TestADistantFollowerCatchesUp(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	withLeader(t, farLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		follower := others[0]
		follower.kill()
		w.await(func() bool { return leader.group.FollowersFar() })
		var writers sync.WaitGroup
		for range maxAppendEntries {
			writers.Go(func() {
				for range 100 {
					w.write(leader)
				}
			})
		}
		writers.Wait()
		follower.start()
		begin := time.Now()
		w.await(func() bool { return follower.store.Applied() == leader.store.Applied() })
		require.Less(t, time.Since(begin), 2*time.Second)
	})
}

// withLeader runs a test with three nodes that have a leader.
func withLeader(
	t *testing.T, latency time.Duration, test func(t *testing.T, w *simWorld, leader *simNode, others []*simNode),
) {
	t.Helper()
	timing, err := RaftDefault.Timing()
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		w := newSimWorld(t, timing, latency)
		defer w.close()
		leader := w.settle()
		test(t, w, leader, slices.DeleteFunc(slices.Clone(w.nodes), func(n *simNode) bool { return n == leader }))
	})
}

// A leader that has lost its Raft streams but still responds on its port is running, and will
// reconnect. So no other node takes over.
func TestSimulatedLeaderWithoutStreamsStays(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		term := leader.group.CurrentTerm()
		lost := lostLeader{Leader: leader.id, Term: term}
		for range simElections {
			leader.cutStreams(true)
			for _, n := range others {
				require.Equal(t, lossReport{}, n.group.report(t.Context(), lost), "its port answers")
				require.False(t, n.group.isBestCandidate(t.Context(), lost))
			}
			time.Sleep(w.timing.Heartbeat / 10)
			leader.cutStreams(false)
			require.Equal(t, leader.id, w.settle().id)
			require.Equal(t, term, leader.group.CurrentTerm(), "there was no election")
		}
	})
}

// A voter hasn't lost the leader if it still hears from it, follows another leader, or is in
// another term. This holds even if the leader's port refuses connections.
func TestAVoterReportsOnlyTheLeaderThatItHasLost(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		n, lost := others[0], lostLeader{Leader: leader.id, Term: leader.group.CurrentTerm()}
		require.Equal(t, lossReport{}, n.group.report(t.Context(), lostLeader{Leader: others[1].id, Term: lost.Term}),
			"it follows another")
		leader.mu.Lock()
		leader.portClosed = true // its streams stay open
		leader.mu.Unlock()
		require.True(t, n.group.processEnded(t.Context(), lost.Leader))
		require.Equal(t, lossReport{}, n.group.report(t.Context(), lost), "it hears the leader")
		leader.kill()
		w.awaitLeader(leader)
		w.await(func() bool { return n.group.CurrentTerm() > lost.Term })
		require.Equal(t, lossReport{}, n.group.report(t.Context(), lost), "it is in a later term")
	})
}

func TestOnlyTheLeaderHasAReadIndex(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		w.write(leader)
		request := indexRequest{others[0].id, leader.group.CurrentTerm()}.encode()
		reply, err := leader.group.ServeIndex(t.Context(), request)
		require.NoError(t, err)
		index, _, err := decodeReadIndex(reply)
		require.NoError(t, err)
		require.GreaterOrEqual(t, index, w.acked)
		_, err = others[1].group.ServeIndex(t.Context(), request)
		require.ErrorIs(t, err, ErrNotLeader)
	})
}

// A node with an earlier version sends an empty request. The leader then asks the voters.
func TestAnEmptyIndexRequestIsConfirmedByTheVoters(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, _ *simWorld, leader *simNode, _ []*simNode) {
		reply, err := leader.group.ServeIndex(t.Context(), nil)
		require.NoError(t, err)
		index, _, err := decodeReadIndex(reply)
		require.NoError(t, err)
		require.Equal(t, leader.group.CommitIndex(), index)
	})
}

// On an idle leader, Raft tells its followers what is committed only after commitTimeout. A read on
// a follower soon after a write doesn't wait for that.
func TestAReadOnAFollowerDoesNotWaitForAnIdleLeader(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		for range 100 {
			time.Sleep(w.random.Duration(4 * quietTime))
			w.write(leader)
			begin := time.Now()
			w.read(others[0])
			require.Less(t, time.Since(begin), 25*time.Millisecond)
		}
		require.Equal(t, 100, w.readCount())
	})
}

// All nodes quickly apply an event, even if it is the last one for a long time and no client reads.
func TestFollowersOfAnIdleLeaderApplyItsLastEntry(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		for range 100 {
			time.Sleep(w.random.Duration(4 * quietTime))
			w.write(leader)
			begin, last := time.Now(), leader.group.LastIndex()
			w.await(func() bool {
				return others[0].store.Applied().Index >= last && others[1].store.Applied().Index >= last
			})
			require.Less(t, time.Since(begin), 5*quietTime)
		}
	})
}

// A follower has an entry that the next leader doesn't have. Raft must not mistake it for the entry
// at the leader's read index.
func TestACommitIsLearntOfTheLeadersEntriesOnly(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		w.write(leader)
		n, term, last := others[0], leader.group.CurrentTerm(), leader.group.LastIndex()
		w.await(func() bool { return n.group.CommitIndex() == last })
		fromLeader := func(r raft.AppendEntriesRequest) {
			address, id := n.group.LeaderWithID()
			r.RPCHeader = raft.RPCHeader{
				ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(address),
			}
			answer := make(chan raft.RPCResponse, 1)
			n.group.Transport.handle(t.Context(), raft.RPC{Command: &r, RespChan: answer}, term)
			require.NoError(t, (<-answer).Error)
		}
		for _, w := range w.nodes {
			w.silence(true)
		}
		fromLeader(raft.AppendEntriesRequest{
			Term: term, PrevLogEntry: last, PrevLogTerm: term, Entries: []*raft.Log{
				{Index: last + 1, Term: term, Type: raft.LogNoop},
			},
		})
		fromLeader(raft.AppendEntriesRequest{Term: term + 1})
		require.Equal(t, last+1, n.group.LastIndex())
		n.group.learnCommit(last+1, term+1)
		n.group.learnCommit(last+1, 0)
		synctest.Wait()
		require.Equal(t, last, n.group.CommitIndex())
		for _, w := range w.nodes {
			w.silence(false)
		}
	})
}

// A leader that was paused hears a heartbeat of its successor just before it receives a command. It
// must not write that command with the successor's term: the successor's entry at the same index
// would look identical, so the two logs would differ forever.
func TestADeposedLeaderWritesNoEntryInTheNewTerm(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, _ *simWorld, leader *simNode, others []*simNode) {
		g, successor := leader.group, others[0]
		last := g.LastIndex()
		heartbeat := raft.AppendEntriesRequest{RPCHeader: header, Term: g.CurrentTerm() + 1}
		heartbeat.ID, heartbeat.Addr = []byte(successor.id.String()), []byte(successor.address())
		var response raft.AppendEntriesResponse
		require.NoError(t, successor.group.Transport.NetworkTransport.AppendEntries(raft.ServerID(leader.id.String()),
			leader.address(), &heartbeat, &response))
		require.True(t, response.Success)

		err := g.Barrier(0).Error()
		require.Equal(t, last, g.LastIndex(), "it has written an entry")
		require.ErrorIs(t, err, raft.ErrNotLeader)
	})
}

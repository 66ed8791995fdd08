package consensus

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// proposeBusily proposes commands on a node until stop is called, which returns their errors.
func proposeBusily(n *simNode) (stop func() []error) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	failed := make([][]error, 4)
	for i := range failed {
		clients.Go(func() {
			n.world.repeat(ctx, func() {
				if _, err := n.group.Propose(raftfsm.EncodeOpen(n.world.cluster)); err != nil {
					failed[i] = append(failed[i], err)
				}
			})
		})
	}
	return func() []error {
		cancel()
		clients.Wait()
		return slices.Concat(failed...)
	}
}

// Under load, the chosen voter wins the first election, and no command has an unknown outcome.
func TestAHandoverUnderLoad(t *testing.T) {
	t.Parallel()
	for name, latency := range map[string]time.Duration{"near": simLatency, "far": farLatency} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withLeader(t, latency, func(t *testing.T, w *simWorld, leader *simNode, _ []*simNode) {
				for range 5 {
					next, term := w.nodes[(slices.Index(w.nodes, leader)+1)%3], leader.group.CurrentTerm()
					w.await(func() bool { return leader.group.FollowersFar() == (latency == farLatency) })
					stop := proposeBusily(leader)
					time.Sleep(20 * latency)
					require.NoError(t, leader.group.HandOver(t.Context(), next.server()))
					for _, err := range stop() {
						require.ErrorIs(t, err, oncelog.ErrNotApplied)
					}
					leader = w.settle()
					require.Equal(t, next.id, leader.id)
					require.Equal(t, term+1, leader.group.CurrentTerm())
				}
			})
		})
	}
}

func TestAHandoverSkipsAVoterThatIsBehind(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		others[0].silence(true)
		w.write(leader)
		stop := proposeBusily(leader)
		for range 2 {
			require.ErrorIs(t, leader.group.HandOver(t.Context(), others[0].server()), errBehind)
		}
		require.Empty(t, stop(), "commands were never paused")
		require.NoError(t, leader.group.HandOver(t.Context(), others[0].server(), others[1].server()))
		require.Equal(t, others[1].id, w.awaitLeader(nil).id)
	})
}

// The voter has all entries, but is paused before it hears that it should take over.
func TestCommandsResumeAfterAHandoverToASilentVoter(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		time.Sleep(time.Second) // both followers get all entries
		others[0].silence(true)
		begin := time.Now()
		require.ErrorContains(t, leader.group.HandOver(t.Context(), others[0].server()), "didn't take over in time")
		_, err := leader.group.Propose(raftfsm.EncodeOpen(w.cluster))
		require.NoError(t, err)
		require.Less(t, time.Since(begin), 2*w.timing.Election)
	})
}

// A leader sends heartbeats, so nobody replaces it, but it can't get its first command applied.
func TestALeaderThatCannotOpenItsTermMakesWay(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]func(leader *simNode, others []*simNode){
		// Raft rejects all commands until its request to the silent node times out, even in a later term.
		"Raft rejects its commands": func(leader *simNode, others []*simNode) {
			others[0].silence(true)
			leader.group.LeadershipTransferToServer(others[0].server().ID, others[0].address())
			time.Sleep(time.Millisecond)
		},
		"its entries get lost": func(leader *simNode, _ []*simNode) { leader.losesEntries.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
				time.Sleep(time.Second) // both followers get all entries
				hinder(leader, others)
				term := leader.group.CurrentTerm()
				leader.startElection()
				w.await(func() bool { return leader.group.CurrentTerm() > term && leader.group.State() == raft.Leader })
				begin := time.Now()
				next := w.awaitLeader(nil)
				require.Less(t, time.Since(begin), 9*w.timing.Election)
				require.NotEqual(t, leader.id, next.id)
			})
		})
	}
}

// The leader's entries no longer arrive, so no voter can catch up, and it must force an election.
func TestYieldForcesAnElectionInFavorOfASuccessor(t *testing.T) {
	t.Parallel()
	for chosen := range 2 {
		withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
			time.Sleep(time.Second) // both followers get all entries
			term := leader.group.CurrentTerm()
			loseAnEntry(leader)
			require.NoError(t, leader.group.Yield(t.Context(), []uuid.UUID{others[chosen].id}, true))
			require.Equal(t, others[chosen].id, w.awaitLeader(leader).id)
			require.Equal(t, term+1, others[chosen].group.CurrentTerm())
		})
	}
}

func TestYieldCallsNoElectionThatItsSuccessorWouldLose(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		time.Sleep(time.Second)
		term, behind := leader.group.CurrentTerm(), []uuid.UUID{others[0].id}
		others[0].disk.slowSync.Store(int64(5 * time.Second))
		w.write(leader)
		loseAnEntry(leader)
		require.ErrorIs(t, leader.group.Yield(t.Context(), behind, false), errBehind)
		require.True(t, leader.group.leadsIn(term))
		require.NoError(t, leader.group.Yield(t.Context(), behind, true))
		require.Equal(t, Candidacy{Term: term + 1, Why: oncelog.LeaderHanded}, others[1].group.Candidacy())
		others[0].disk.slowSync.Store(0)
	})
}

func loseAnEntry(leader *simNode) {
	leader.losesEntries.Store(true)
	leader.group.Apply(raftfsm.EncodeOpen(leader.world.cluster), time.Second)
	time.Sleep(100 * time.Millisecond)
}

//go:build long

package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMachinesVanishOneByOne(t *testing.T) {
	inFleet(t, 3, fiveVoters, func(t *testing.T, f *fleet) {
		for range 4 {
			f.crash(f.running()[0])
			f.grow(1)
			time.Sleep(6 * time.Second)
			f.requireIntact()
		}
		require.Equal(t, []string{"n5", "n6", "n7"}, f.voterNames())
	})
}

func TestSixOfNineReplicasStopTogether(t *testing.T) {
	inFleet(t, 9, fiveVoters, func(t *testing.T, f *fleet) {
		require.Contains(t, f.all[:6], f.leader())
		pause := f.longestPause(f.all[8], func() { f.stop(f.all[:6]...) })
		require.Less(t, pause, 500*time.Millisecond)
		require.Equal(t, []string{"n7", "n8", "n9"}, f.voterNames())
		f.crash(f.leader())
		f.requireIntact()
	})
}

func TestADeadVotersVoteMovesWithinTenSeconds(t *testing.T) {
	inFleet(t, 6, fiveVoters, func(t *testing.T, f *fleet) {
		f.crash(f.leader())
		time.Sleep(10 * time.Second)
		require.Equal(t, namesOfNodes(f.running()), f.voterNames())
	})
}

func TestAStandByIsOnlyReadyOnceAllVotersRespond(t *testing.T) {
	inFleet(t, 4, func(c *Config) { c.MaxVoters = 3 }, func(t *testing.T, f *fleet) {
		voters, others := f.roles()
		dead := without(voters, f.leader())[0]
		f.crash(dead)
		require.NoError(t, others[0].Ready(t.Context()), "a voter's later death changes nothing")
		reasons := readinessOf(t, f.start().Node, func(string) {})
		require.Contains(t, reasons[len(reasons)-1], "the voter "+dead.c.Name+" doesn't respond")
		require.NotContains(t, f.voterNames(), dead.c.Name)
	})
}

func TestReplicasThatStopTogetherKeepTheirVotes(t *testing.T) {
	inFleet(t, 6, fiveVoters, func(t *testing.T, f *fleet) {
		before, begun := f.voterNames(), time.Now()
		f.publish(f.all[0])
		f.stop(f.all...)
		require.Less(t, time.Since(begun), 5*time.Second)
		for _, n := range f.all {
			require.Len(t, n.group.Voters(), 5)
			n.restart()
		}
		f.requireIntact()
		require.Equal(t, before, f.voterNames())
	})
}

func TestOfReplicasThatStopOneByOneTheLastThreeVote(t *testing.T) {
	inFleet(t, 6, fiveVoters, func(t *testing.T, f *fleet) {
		f.publish(f.all[0])
		for _, n := range f.all {
			f.stop(n)
		}
		f.all[3].restart()
		f.all[5].restart()
		f.requireIntact()
		require.Equal(t, []string{"n4", "n5", "n6"}, f.voterNames())
	})
}

func TestAMemberWithoutMaxVotersKeepsItsVoteWhileItIsSilent(t *testing.T) {
	inFleet(t, 5, func(c *Config) { c.MaxVoters = 3 }, func(t *testing.T, f *fleet) {
		fixed := f.grow(1, func(c *Config) { c.MaxVoters = 0 })[0]
		time.Sleep(2 * time.Second)
		require.Len(t, f.voterNames(), 3)
		f.crash(fixed)
		time.Sleep(10 * time.Second)
		f.stop(f.leader())
		time.Sleep(10 * time.Second)
		require.Contains(t, f.voterNames(), fixed.c.Name)
	})
}

func TestADeadVoterLosesItsVoteAfterAllOthersHaveRestarted(t *testing.T) {
	inFleet(t, 4, fiveVoters, func(t *testing.T, f *fleet) {
		voters, _ := f.roles()
		f.crash(f.all...)
		rest := without(f.all, voters[0])
		for _, n := range rest {
			n.restart()
		}
		time.Sleep(15 * time.Second)
		require.Equal(t, namesOfNodes(rest), f.voterNames())
	})
}

func TestAVoterIsNeverForgotten(t *testing.T) {
	inFleet(t, 3, forgetsSoon, func(t *testing.T, f *fleet) {
		f.crash(f.all[0])
		time.Sleep(30 * time.Second)
		require.Equal(t, []string{"n1", "n2", "n3"}, f.voterNames())
	})
}

func TestAMemberIsForgottenAlthoughNoNodeLivesThatLong(t *testing.T) {
	const forgetAfter = 40 * time.Second
	inFleet(t, 3, func(c *Config) { c.MaxVoters, c.ForgetAfter = 5, forgetAfter }, func(t *testing.T, f *fleet) {
		for begun := time.Now(); time.Since(begun) < forgetAfter+15*time.Second; time.Sleep(4 * time.Second) {
			f.grow(1)
			f.stop(f.running()[0])
		}
		require.Less(t, time.Since(f.running()[0].started), forgetAfter)
		members := f.leader().cluster.Members()
		require.NotContains(t, members, f.all[0].group.Self)
		require.Contains(t, members, f.all[len(f.all)-4].group.Self)
		require.Equal(t, namesOfNodes(f.running()), f.voterNames())
	})
}

// On overloaded machines, an election can take longer than a stopping node usually waits for a leader.
func TestStoppingVotersStayThroughASlowElection(t *testing.T) {
	inFleet(t, 6, func(c *Config) { c.MaxVoters = 3 }, func(t *testing.T, f *fleet) {
		voters, others := f.roles()
		// Statuses still arrive, but no leader can keep its lease.
		for _, a := range voters {
			for _, b := range voters {
				f.network.Delay(a.c.Name, b.c.Name, 400*time.Millisecond)
			}
		}
		time.AfterFunc(11*time.Second, f.network.Heal)
		f.stop(voters...)
		require.Equal(t, namesOfNodes(others), f.voterNames())
		f.requireIntact()
	})
}

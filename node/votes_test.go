package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestTheSettingsAboutVotesAreChecked(t *testing.T) {
	t.Parallel()
	for want, c := range map[string]Config{
		"max-voters 4: must be 3, 5 or 7":               {MaxVoters: 4},
		"non-voting: such a node can't found a cluster": {NonVoting: true},
		"forget-after 5s: must be at least 10s":         {MaxVoters: 3, ForgetAfter: 5 * time.Second},
		"failure-zone: ":                                {FailureZone: "a\nb"},
	} {
		c.DataDir = t.TempDir()
		_, err := New(c)
		require.ErrorIs(t, err, ErrConfig)
		require.ErrorContains(t, err, want)
	}
	require.Equal(t, time.Hour, Config{MaxVoters: 5}.withDefaults().ForgetAfter)
	require.Zero(t, Config{}.withDefaults().ForgetAfter)
}

func TestARollingDeploymentReplacesEveryReplicaTwice(t *testing.T) {
	inFleet(t, 3, fiveVoters, func(t *testing.T, f *fleet) {
		for range 6 {
			added := f.grow(1)[0]
			pause := f.longestPause(added, func() { f.stop(f.running()[0]) })
			require.Less(t, pause, 500*time.Millisecond)
		}
		require.Equal(t, []string{"n7", "n8", "n9"}, f.voterNames())
		f.requireIntact()
	})
}

func TestMachinesVanishOneByOne(t *testing.T) {
	testenv.Long(t)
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
	testenv.Long(t)
	inFleet(t, 9, fiveVoters, func(t *testing.T, f *fleet) {
		voters, others := f.roles()
		require.Len(t, voters, 5)
		pause := f.longestPause(others[1], func() { f.stop(append(voters, others[0])...) })
		require.Less(t, pause, 500*time.Millisecond)
		require.Equal(t, namesOfNodes(others[1:]), f.voterNames())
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

func TestFourReplicasSurviveTheLossOfAnyZone(t *testing.T) {
	zones := map[string]string{"n1": "a", "n2": "a", "n3": "b", "n4": "c"}
	inFleet(t, 4, func(c *Config) { c.MaxVoters, c.FailureZone = 5, zones[c.Name] }, func(t *testing.T, f *fleet) {
		voters := f.voterNames()
		require.Len(t, voters, 3)
		require.Equal(t, []string{"n3", "n4"}, voters[1:])
		f.crash(f.all[0], f.all[1])
		f.requireIntact()
	})
}

func TestADistantCopyNeverVotes(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Config){"with max-voters": fiveVoters, "without": fixedVoters} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 3, change, func(t *testing.T, f *fleet) {
				for _, n := range f.all {
					f.network.Delay("n4", n.c.Name, 50*time.Millisecond)
					f.network.Delay(n.c.Name, "n4", 50*time.Millisecond)
				}
				f.grow(1, func(c *Config) { c.NonVoting = true })
				f.stop(without(f.all[:3], f.leader())[0])
				time.Sleep(10 * time.Second)
				require.Equal(t, []string{"n1", "n2", "n3"}, f.voterNames())
				require.Less(t, f.publish(f.leader()), 50*time.Millisecond)
				f.requireIntact()
			})
		})
	}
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
	testenv.Long(t)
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
	testenv.Long(t)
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

func forgetsSoon(c *Config) { c.MaxVoters, c.ForgetAfter = 5, 10*time.Second }

func TestReplicasThatWereScaledAwayAreForgotten(t *testing.T) {
	inFleet(t, 5, forgetsSoon, func(t *testing.T, f *fleet) {
		f.publish(f.all[0])
		f.stop(f.all[3:]...)
		erasure, err := f.all[0].service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}}, "")
		require.NoError(t, err)
		require.Subset(t, erasure.Pending, []string{"n4", "n5"})
		f.awaitMembers(3)
		testenv.Eventually(t, func() bool {
			erasures, err := f.all[0].service().Erasures(t.Context())
			return err == nil && len(erasures.Pending) == 0
		}, 5*time.Minute, time.Second, "the erasure is complete")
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
	testenv.Long(t)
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

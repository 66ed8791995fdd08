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

func TestARollingDeploymentReplacesAllFounders(t *testing.T) {
	inFleet(t, 3, fiveVoters, func(t *testing.T, f *fleet) {
		for range 4 {
			added := f.grow(1)[0]
			pause := f.longestPause(added, func() { f.stop(f.running()[0]) })
			require.Less(t, pause, 500*time.Millisecond)
		}
		require.Equal(t, []string{"n5", "n6", "n7"}, f.voterNames())
		f.requireIntact()
	})
}

func TestFourReplicasSurviveTheLossOfAnyZone(t *testing.T) {
	zones := map[string]string{"n1": "a", "n2": "a", "n3": "b", "n4": "c"}
	inFleet(t, 4, func(c *Config) { c.MaxVoters, c.FailureZone = 5, zones[c.Name] }, func(t *testing.T, f *fleet) {
		voters := f.voterNames()
		f.crash(f.all[0], f.all[1])
		f.requireIntact()
		require.Equal(t, []string{"n3", "n4"}, voters[1:], "each zone had one vote")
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

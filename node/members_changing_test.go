package node

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestAVoterThatMissedTwoPromotionsStillElectsALeader(t *testing.T) {
	inFleet(t, 3, fixedVoters, func(_ *testing.T, f *fleet) {
		absent := f.all[2]
		f.stop(absent)
		f.publish(f.grow(2)[0])
		f.crash(f.all[0], f.all[1])
		time.Sleep(3 * time.Second) // a leader that was elected between the two crashes steps down
		absent.restart()
		f.requireIntact()
	})
}

// The others need the node's vote, but it has the longest log.
func TestAVoterWhoseDemotionReachedNobodyElseStillStands(t *testing.T) {
	inFleet(t, 4, fixedVoters, func(t *testing.T, f *fleet) {
		leader := f.leader()
		f.publish(leader)
		others := without(f.all, leader)
		demoted := others[2]
		for _, n := range others[:2] {
			f.network.Block(leader.c.Name, n.c.Name)
		}
		leader.group.DemoteVoter(raft.ServerID(demoted.ID()), 0, 0)
		time.Sleep(100 * time.Millisecond)
		require.Len(t, demoted.group.Voters(), 3)
		require.Len(t, others[0].group.Voters(), 4)
		f.crash(leader)
		f.requireIntact()
		require.NotEqual(t, raft.Shutdown, demoted.group.State())
	})
}

func TestAHangingMemberDelaysNoOtherFollower(t *testing.T) {
	inFleet(t, 3, fixedVoters, func(t *testing.T, f *fleet) {
		leader := f.leader()
		others := without(f.all, leader)
		f.isolate(others[0])
		for range 5 {
			f.publish(leader)
			time.Sleep(100 * time.Millisecond)
			require.Equal(t, leader.group.Store.LastID(), others[1].group.Store.LastID())
		}
		f.network.Heal()
	})
}

package membership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAStandByIsToldFromANodeThatIsJoining(t *testing.T) {
	t.Parallel()
	moving := &Placement{MaxVoters: 3, Zone: "a"}
	for name, test := range map[string]struct {
		maxVoters int
		role      oncelog.Role
		isMember  bool
		reported  *Placement
		want      string
	}{
		"a voter":                       {3, oncelog.Follower, true, moving, "follower"},
		"a stand-by":                    {3, oncelog.Nonvoter, true, moving, "stand-by"},
		"silent since this node began":  {3, oncelog.Nonvoter, true, nil, "stand-by"},
		"not added yet":                 {3, oncelog.Nonvoter, false, moving, "joining"},
		"without the setting":           {3, oncelog.Nonvoter, true, &Placement{}, "joining"},
		"the leader lacks the setting":  {0, oncelog.Nonvoter, true, moving, "joining"},
		"a far copy":                    {3, oncelog.Nonvoter, true, &Placement{MaxVoters: 3, NonVoting: true}, "non-voting"},
		"a far copy of a fixed cluster": {0, oncelog.Nonvoter, true, &Placement{NonVoting: true}, "non-voting"},
	} {
		id := uuid.New()
		view := oncelog.Cluster{MaxVoters: test.maxVoters, Nodes: []oncelog.Member{{ID: id.String(), Role: test.role}}}
		var servers []raft.Server
		if test.isMember {
			servers = append(servers, raft.Server{ID: raft.ServerID(id.String())})
		}
		answers, settings := make(map[uuid.UUID]Answer), Placement{}
		if test.reported != nil {
			settings = *test.reported
			answers[id] = Answer{Status: Status{Placement: settings}}
		}
		addPlacements(&view, servers, answers)
		m := &view.Nodes[0]
		require.Equal(t, test.want, m.RoleText(), name)
		require.Equal(t, test.want == "stand-by", m.StandBy, name)
		shown := Placement{MaxVoters: m.MaxVoters, Zone: m.FailureZone, NonVoting: m.NonVoting}
		require.Equal(t, settings, shown, name)
	}
}

func TestTheLeadersMaxVotersApplies(t *testing.T) {
	t.Parallel()
	leader, other := uuid.New(), uuid.New()
	answers := map[uuid.UUID]Answer{leader: {}, other: {Status: Status{Placement: Placement{MaxVoters: 5}}}}
	require.Zero(t, maxVotersOf(leader, answers))
	require.Equal(t, 5, maxVotersOf(uuid.Nil, answers))
}

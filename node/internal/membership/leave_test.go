package membership

import (
	"context"
	"net"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/rpc"
)

func TestMayLeave(t *testing.T) {
	t.Parallel()
	voter, nonvoter := voterOf("c", "n3"), serverOf("c", "n3", raft.Nonvoter)
	for name, test := range map[string]struct {
		target         raft.Server
		left           quorum
		answers, force bool
		refused        string
	}{
		"three of four are left": {voter, quorum{3, 3}, true, false, ""},
		"two of three are left":  {voter, quorum{2, 2}, true, false, ""},
		"one of two is left":     {voter, quorum{1, 1}, true, false, ""},
		"a majority is left":     {voter, quorum{4, 3}, true, false, ""},
		"half is left": {
			voter, quorum{4, 2}, true, false, "2 of the other 4 voters would be up to date, and 3 are needed",
		},
		"one of three is down already":   {voter, quorum{2, 1}, true, false, "start the others"},
		"not even by force":              {voter, quorum{2, 1}, false, true, "2 are needed"},
		"the last voter":                 {voter, quorum{0, 0}, true, true, "last voter"},
		"a dead node":                    {voter, quorum{2, 2}, false, false, "does not answer"},
		"a dead node, by force":          {voter, quorum{2, 2}, false, true, ""},
		"a nonvoter":                     {nonvoter, quorum{3, 2}, true, false, ""},
		"a nonvoter, without a majority": {nonvoter, quorum{3, 1}, true, false, ""},
		"a dead nonvoter":                {nonvoter, quorum{3, 3}, false, false, "does not answer"},
		"a dead nonvoter, by force":      {nonvoter, quorum{3, 3}, false, true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reason := mayLeave(test.target, test.left, test.answers, test.force)
			if test.refused == "" {
				require.Empty(t, reason)
				return
			}
			require.Contains(t, reason, test.refused)
		})
	}
}

// For a while, a dead node and its replacement have the same name. Only an id can then specify
// which of them should leave.
func TestANameOfTwoNodesIsAmbiguous(t *testing.T) {
	t.Parallel()
	m := &Cluster{}
	servers := []raft.Server{voterOf("a", "n1"), voterOf("b", "n1"), voterOf("c", "n2")}
	_, err := m.findServer(servers, "n1")
	require.ErrorContains(t, err, "2 nodes are named n1; name one by its id: a, b")
	s, err := m.findServer(servers, "b")
	require.NoError(t, err)
	require.Equal(t, servers[1], s)
}

// The node may have accepted events with a 202 since it sent its status.
func TestAnUnreachableNodeDoesNotCountAsPaused(t *testing.T) {
	t.Parallel()
	client := rpc.NewClient(func(context.Context, uuid.UUID) (net.Conn, error) { return nil, net.ErrClosed })
	err := (&Cluster{Client: client}).pause(t.Context(), raft.Server{ID: raft.ServerID(uuid.NewString())})
	require.ErrorIs(t, err, rpc.ErrNotSent)
	require.NoError(t, client.Close())
}

package membership

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/node/transport"
)

// serverOf returns a server. Tests don't depend on its address.
func serverOf(id, name string, suffrage raft.ServerSuffrage) raft.Server {
	return raft.Server{ID: raft.ServerID(id), Address: transport.ServerAddress(id, "h:2", name), Suffrage: suffrage}
}

func voterOf(id, name string) raft.Server { return serverOf(id, name, raft.Voter) }

func TestDecideMembership(t *testing.T) {
	t.Parallel()
	member := func(id, name string, status oncelog.Liveness) gossip.Member {
		return gossip.Member{Meta: gossip.Meta{ID: id, Name: name, RaftAddr: "h:2"}, Status: status}
	}
	alive := func(id, name string) gossip.Member { return member(id, name, oncelog.Alive) }
	three := []raft.Server{voterOf("a", "n1"), voterOf("b", "n2"), voterOf("c", "n3")}
	two := []gossip.Member{alive("a", "n1"), alive("b", "n2")}
	for name, test := range map[string]struct {
		servers []raft.Server
		members []gossip.Member
		stable  bool
		want    change
	}{
		"all is well":              {three, append(two, alive("c", "n3")), true, change{}},
		"one is dead":              {three, append(two, member("c", "n3", oncelog.Failed)), true, change{}},
		"one is unknown to gossip": {three, two, true, change{}},
		"a new node": {
			three, append(two, alive("d", "n4")), true, change{addNonvoter, "d", "n4", "h:2"},
		},
		"a new node that has failed": {three, append(two, member("d", "n4", oncelog.Failed)), true, change{}},
		"a node that has left":       {three, append(two, member("d", "n4", oncelog.Left)), true, change{}},
		"two new nodes, one at a time": {
			three, append(two, alive("d", "n4"), alive("e", "n5")), true,
			change{addNonvoter, "d", "n4", "h:2"},
		},
		"a name that is taken": {three, append(two, alive("d", "n2")), true, change{}},
		"a replacement": {
			three, append(two, alive("d", "n3")), true, change{addNonvoter, "d", "n3", "h:2"},
		},
		"a replacement, not stable": {
			append(three, serverOf("d", "n3", raft.Nonvoter)), append(two, alive("d", "n3")), false, change{},
		},
		"a replacement, stable": {
			append(three, serverOf("d", "n3", raft.Nonvoter)), append(two, alive("d", "n3")), true,
			change{promote, "d", "n3", "h:2"},
		},
		"the dead node was replaced": {
			append(three, voterOf("d", "n3")), append(two, alive("d", "n3"), member("c", "n3", oncelog.Failed)), true,
			change{kind: removeReplaced, id: "c", name: "n3"},
		},
		"the dead node was replaced, and gossip has forgotten it": {
			append(three, voterOf("d", "n3")), append(two, alive("d", "n3")), true,
			change{kind: removeReplaced, id: "c", name: "n3"},
		},
		"a fourth node, while one is dead": {
			append(three, serverOf("d", "n4", raft.Nonvoter)), append(two, alive("d", "n4")), true,
			change{promote, "d", "n4", "h:2"},
		},
		"five, of which two are dead, and one was replaced": {
			append(three, voterOf("e", "n5"), voterOf("f", "n6"), voterOf("d", "n3")),
			append(two, alive("d", "n3"), alive("f", "n6")), true,
			change{kind: removeReplaced, id: "c", name: "n3"},
		},
		"too few would be alive": {
			append(three, voterOf("d", "n3")), []gossip.Member{alive("d", "n3")}, true, change{},
		},
		"the replacement is dead": {append(three, voterOf("d", "n3")), append(two, alive("c", "n3")), true, change{}},
		"equal names from the start, and the first is alive": {
			[]raft.Server{voterOf("a", "n"), voterOf("b", "n")}, []gossip.Member{alive("a", "n")}, true, change{},
		},
		"a node that has moved": {
			[]raft.Server{{ID: "a", Address: transport.ServerAddress("a", "h:1", "n1")}, three[1], three[2]},
			two, true,
			change{readdress, "a", "n1", "h:2"},
		},
		"dead nodes without a name": {
			[]raft.Server{
				{ID: "a", Address: "a@h:2"}, {ID: "b", Address: "b@h:2"},
			}, []gossip.Member{alive("b", "")}, true, change{},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newView(test.servers, test.members)
			v.joining = v.nonMembers()
			for _, s := range test.servers {
				v.stable[string(s.ID)] = test.stable
			}
			require.Equal(t, test.want, v.decide())
		})
	}
}

func TestFailureTolerance(t *testing.T) {
	t.Parallel()
	for q, want := range map[quorum]int{
		{1, 1}: 0, {2, 2}: 0, {3, 3}: 1, {3, 2}: 0, {3, 1}: 0, {4, 4}: 1, {5, 5}: 2, {5, 4}: 1, {7, 7}: 3, {0, 0}: 0,
	} {
		require.Equal(t, want, q.tolerance(), "%+v", q)
	}
}

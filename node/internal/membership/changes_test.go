package membership

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/node/internal/consensus"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// If a node wasn't caught up at one check, its time starts over.
func TestCaughtUpSinceStartsAgainAfterAGap(t *testing.T) {
	t.Parallel()
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	servers := []raft.Server{voterOf("a", "n1"), voterOf("b", "n2")}
	all, onlyA := func(raft.Server) bool { return true }, func(s raft.Server) bool { return s.ID == "a" }
	s := caughtUpSince(nil, at(1), servers, all)
	s = caughtUpSince(s, at(2), servers, onlyA)
	require.Equal(t, map[string]time.Time{"a": at(1)}, s)
	s = caughtUpSince(s, at(3), servers, all)
	require.Equal(t, map[string]time.Time{"a": at(1), "b": at(3)}, s)
}

func TestInvariantsAreChecked(t *testing.T) {
	t.Parallel()
	if !invariant.Enabled {
		t.Skip(`needs the tag oncelog_invariants: "make test" runs it`)
	}
	self := uuid.New()
	m := Cluster{Group: &consensus.Group{Self: self}}
	require.PanicsWithValue(t, "membership: the leader takes itself for dead",
		func() { _ = m.applyChange(change{kind: removeReplaced, id: self.String()}, 1) })
}

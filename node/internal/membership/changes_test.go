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

func TestANodeKeepsUpIfItHasTheCommitOfARecentCheck(t *testing.T) {
	t.Parallel()
	now := time.Unix(100, 0)
	current := check{at: now, term: 5, commit: 3000}
	ago := func(age time.Duration, term uint64) check { return check{at: now.Add(-age), term: term, commit: 1500} }
	for name, c := range map[string]struct {
		previous check
		applied  uint64
		keepsUp  bool
	}{
		"within maxLag at the first check": {check{}, 3000 - maxLag, true},
		"beyond maxLag at the first check": {check{}, 2999 - maxLag, false},
		"at the previous commit":           {ago(2*time.Second, 5), 1500, true},
		"before the previous commit":       {ago(time.Second, 5), 1499, false},
		"after a gap in the checks":        {ago(2*time.Second+1, 5), 1500, false},
		"in a new term":                    {ago(time.Second, 4), 1500, false},
	} {
		require.Equal(t, c.keepsUp, Status{Applied: c.applied}.keepsUp(c.previous, current), name)
	}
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

package gate

import (
	"context"
	"log/slog"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// next is a kind of command that doesn't exist yet.
const next = raftfsm.LatestKind + 1

var n1, n2, n3 = uuid.UUID{1}, uuid.UUID{2}, uuid.UUID{3}

// leader is the gate of a leader whose log is applied immediately.
type leader struct {
	*Gate
	t       *testing.T
	members map[uuid.UUID]string
	// running contains the status of each member that responds.
	running map[uuid.UUID]membership.Status
	absent  map[uuid.UUID]oncelog.Member
	index   uint64
	asked   int
}

func newLeader(t *testing.T) *leader {
	t.Helper()
	s, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	fsm, err := raftfsm.New(s, func(err error) { t.Error(err) })
	require.NoError(t, err)
	l := &leader{Gate: &Gate{FSM: fsm}, t: t, members: map[uuid.UUID]string{n1: "n1", n2: "n2", n3: "n3"}}
	l.restart()
	l.apply(raft.LogConfiguration, raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(n1.String())}}}))
	return l
}

// restart makes the gate forget everything that isn't in the log.
func (l *leader) restart() {
	l.Gate = &Gate{FSM: l.FSM, Roster: l, Group: l, Logger: slog.New(slog.DiscardHandler)}
	l.Absent = func() map[uuid.UUID]oncelog.Member { return l.absent }
}

func (l *leader) Members() map[uuid.UUID]string { return l.members }

func (l *leader) AskMembers(context.Context) map[uuid.UUID]membership.Status {
	l.asked++
	return l.running
}

func (l *leader) Leads() (uint64, error) { return 1, nil }

func (l *leader) Propose(command []byte) (any, error) { return l.apply(raft.LogCommand, command), nil }

func (l *leader) apply(kind raft.LogType, data []byte) any {
	l.index++
	return l.FSM.Apply(&raft.Log{Index: l.index, Term: 1, Type: kind, Data: data})
}

// run sets which members are running, and which kinds they know.
func (l *leader) run(kinds raftfsm.Kinds) {
	l.running = make(map[uuid.UUID]membership.Status)
	for id, kind := range kinds {
		l.running[id] = membership.Status{Commands: uint8(kind)}
	}
}

func (l *leader) round() {
	l.t.Helper()
	require.NoError(l.t, l.record(l.running))
}

func (l *leader) requireRefused(kind raftfsm.Kind, reason string) {
	l.t.Helper()
	err := l.Check(l.t.Context(), kind)
	require.ErrorIs(l.t, err, oncelog.ErrNotReady)
	require.ErrorContains(l.t, err, reason)
}

// Asking takes a second while a member is frozen.
func TestTheKindsOfTheLastReleaseNeedNoQuestions(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	for kind := raftfsm.KindPublish; kind <= raftfsm.KindJobs; kind++ {
		require.NoError(t, l.Check(t.Context(), kind))
	}
	require.Zero(t, l.asked)
}

func TestASkippedReleaseStopsNoMember(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.run(raftfsm.Kinds{n1: raftfsm.LatestKind, n2: raftfsm.LatestKind, n3: raftfsm.KindFunctions})
	l.round()
	l.requireRefused(raftfsm.KindThresholds, "node n3 runs an earlier version")
	require.NoError(t, l.Check(t.Context(), raftfsm.KindFunctions))

	l.restart()
	delete(l.running, n3)
	l.round()
	l.requireRefused(raftfsm.KindThresholds, "node n3 runs an earlier version")

	l.run(raftfsm.Kinds{n1: raftfsm.LatestKind, n2: raftfsm.LatestKind, n3: raftfsm.LatestKind})
	l.round()
	require.NoError(t, l.Check(t.Context(), raftfsm.KindThresholds))
	require.Zero(t, l.asked)
}

func TestAKindThatDoesNotExistYetWaitsForAllMembers(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: raftfsm.LatestKind})
	l.requireRefused(next, "node n3 runs an earlier version")
	l.round()
	delete(l.running, n3)
	l.requireRefused(next, "node n3 runs an earlier version")
	l.restart()
	l.requireRefused(next, "node n3 runs an earlier version")
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: next})
	require.NoError(t, l.Check(t.Context(), next))
}

func TestAMemberThatIsDownCountsAsRecorded(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.run(raftfsm.Kinds{n1: next, n2: next})
	l.round()
	l.requireRefused(next, "the version of node n3 is unknown")
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: next})
	l.round()
	l.restart()
	delete(l.running, n3)
	l.round()
	require.NoError(t, l.Check(t.Context(), next))

	l.members[uuid.UUID{4}] = "n4"
	l.requireRefused(next, "the version of node n4 is unknown")
}

func TestASilentStandByBlocksNoKind(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: raftfsm.KindFunctions})
	l.round()
	neverHeard := uuid.UUID{4}
	l.members[neverHeard] = "n4"
	l.absent = map[uuid.UUID]oncelog.Member{n3: {}, neverHeard: {}}
	l.requireRefused(next, "node n3 runs an earlier version") // it has just returned

	delete(l.running, n3)
	require.NoError(t, l.Check(t.Context(), next))
	require.NoError(t, l.Check(t.Context(), raftfsm.KindThresholds))
}

// The member goes back to an earlier version, responds once, and stops before the next round.
func TestAnOlderMemberLowersTheRecord(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: next})
	l.round()
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: raftfsm.LatestKind})
	l.requireRefused(next, "node n3 runs an earlier version")
	delete(l.running, n3)
	l.requireRefused(next, "node n3 runs an earlier version")
	l.round()
	require.Equal(t, raftfsm.Kinds{n1: next, n2: next, n3: raftfsm.LatestKind}, l.FSM.Kinds())
}

func TestTheRecordIsOnlyWrittenIfAMemberLacksIt(t *testing.T) {
	t.Parallel()
	l := newLeader(t)
	l.run(raftfsm.Kinds{n1: next, n2: next, n3: next})
	l.round()
	written := l.index
	l.running[n2] = membership.Status{Commands: uint8(next), Applied: written - 1, Kinds: raftfsm.Kinds{}}
	l.round()
	require.Equal(t, written, l.index, "n2 is about to apply it, and n3 can't keep it")
	l.running[n3] = membership.Status{Commands: uint8(next), Applied: written, Kinds: raftfsm.Kinds{}}
	l.round()
	require.Equal(t, written+1, l.index, "n3 was upgraded after it had skipped the record")
}

package retention

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/leaderclock"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// timedLog is a log that gets an event every minute. The first node is its leader.
type timedLog struct {
	*Trimmer
	t     *testing.T
	store *store.Store
	fsm   *raftfsm.FSM
	index uint64
	// ran is how long the log has existed, and down is how much of that time no node was running.
	ran, down time.Duration
	// clocks is how far each node's clock is ahead.
	clocks []time.Duration
	// stored contains the value of ran at the time of each event.
	stored []time.Duration
	// earlier means that the nodes have an earlier version, whose retention hasn't removed
	// anything.
	earlier bool
}

const maxAge = time.Hour

func newTimedLog(t *testing.T, clocks ...time.Duration) *timedLog {
	t.Helper()
	s, err := store.Open("data", store.Options{FS: vfs.NewMem(), MemTableBytes: 1 << 20, FilterBytes: 64 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	fsm, err := raftfsm.New(s, func(err error) { t.Error(err) })
	require.NoError(t, err)
	l := &timedLog{t: t, store: s, fsm: fsm, clocks: clocks}
	l.Trimmer = &Trimmer{
		Cluster: &part.Funcs{ProposeFunc: l.propose, CatchUpFunc: func(context.Context) error { return nil }},
		Leads:   func() error { return nil }, Consumers: fsm.Consumers,
		Rules: fsm.Retention, TimeCheckpoints: fsm.TimeCheckpoints, Tick: func() uint64 { return uint64((l.ran - l.down).Milliseconds()) },
		Now: func() (time.Time, error) {
			var voters []uuid.UUID
			answers := make(map[uuid.UUID]membership.Status)
			for i := range l.clocks {
				voters = append(voters, uuid.UUID{byte(i + 1)})
				answers[voters[i]] = membership.Status{Clock: l.clock(i)}
			}
			return leaderclock.QuorumTime(voters, answers)
		},
		Store: s, Logger: slog.New(slog.DiscardHandler),
	}
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(uuid.UUID{1}.String()), Address: "127.0.0.1:7000"}}}
	l.apply(raft.LogConfiguration, raft.EncodeConfiguration(members))
	require.NoError(t, l.Set(t.Context(), oncelog.RetentionRule{MaxAge: maxAge}))
	return l
}

// clock returns the time on a node's clock.
func (l *timedLog) clock(node int) time.Time {
	return time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC).Add(l.ran + l.clocks[node])
}

func (l *timedLog) apply(kind raft.LogType, data []byte) any {
	l.index++
	return l.fsm.Apply(&raft.Log{Index: l.index, Term: 1, Type: kind, Data: data})
}

func (l *timedLog) commit(command []byte) error {
	raftfsm.Stamp(command, l.clock(0).UnixNano())
	results, ok := l.apply(raft.LogCommand, command).([]raftfsm.BatchResult)
	require.True(l.t, ok)
	return results[0].Err
}

func (l *timedLog) batch() raftfsm.Batch {
	return raftfsm.Batch{Session: raftfsm.SessionID{Node: uuid.UUID{1}, Run: 1}, Number: l.index, OldestOpen: l.index}
}

func (l *timedLog) propose(_ context.Context, operations ...raftfsm.Operation) (uint64, error) {
	b := l.batch()
	b.Operations = operations
	return 0, l.commit(raftfsm.EncodeOperations(b))
}

// pass lets time pass, with an event every minute.
func (l *timedLog) pass(d time.Duration) {
	l.t.Helper()
	for end := l.ran + d; l.ran < end; l.ran += time.Minute {
		b := l.batch()
		b.Events = 1
		b.Records = store.AppendRecord(nil, &oncelog.Event{Topic: "t", EventID: fmt.Sprint(l.index), Source: "s", Payload: []byte("{}")})
		require.NoError(l.t, l.commit(raftfsm.EncodePublish(b, b.Records)))
		l.stored = append(l.stored, l.ran)
		if l.earlier {
			continue
		}
		require.NoError(l.t, l.Work(l.t.Context()))
		if removed := l.removed(); removed > 0 {
			require.GreaterOrEqual(l.t, l.ran-l.stored[removed-1], maxAge, "event %d is removed early", removed)
		}
	}
}

// removed returns the number of removed events.
func (l *timedLog) removed() uint64 { return l.store.State().Topics[0].FirstID - 1 }

// requireTidy requires that events are removed soon after they exceed the rule.
func (l *timedLog) requireTidy() {
	l.t.Helper()
	require.Less(l.t, l.ran-l.stored[l.removed()], maxAge+maxAge/32+3*time.Minute)
}

// No matter how a clock is corrected, no event ever looks older than it is. While the clocks are
// steady, events are removed on time.
func TestACorrectedClockRemovesNothingEarly(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for name, clocks := range map[string][][]time.Duration{
		"a node that is alone was a day behind":   {{-day}, {0}},
		"and is corrected in steps":               {{-day}, {-day / 2}, {-time.Minute}, {0}},
		"the leader of three was a day behind":    {{-day, 0, 0}, {0, 0, 0}},
		"two of three were":                       {{-day, -day, 0}, {0, 0, 0}},
		"all clocks jump a year ahead, and again": {{0, 0, 0}, {365 * day, 365 * day, 365 * day}, {730 * day, 730 * day, 730 * day}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newTimedLog(t, clocks[0]...)
			l.apply(raft.LogCommand, raftfsm.EncodeOpen(uuid.UUID{9}))
			for _, l.clocks = range clocks {
				l.pass(5 * time.Minute) // too short for any event to be old
				require.Zero(t, l.removed())
			}
			l.pass(3 * maxAge)
			l.requireTidy()
		})
	}
}

// Time in which no node is running doesn't count, because after a power loss, nobody knows whether
// the clock is correct.
func TestEventsDoNotAgeWhileNoNodeRuns(t *testing.T) {
	t.Parallel()
	l := newTimedLog(t, 0)
	l.apply(raft.LogCommand, raftfsm.EncodeOpen(uuid.UUID{9}))
	l.pass(30 * time.Minute)
	l.ran, l.down = l.ran+48*time.Hour, 48*time.Hour
	l.pass(25 * time.Minute)
	require.Zero(t, l.removed())
	l.pass(2 * maxAge)
	l.requireTidy()
}

// Events from before an upgrade are removed as early as before. If a clock is corrected after the
// upgrade, they aren't removed too early.
func TestEventsOfAnEarlierVersionAgeToo(t *testing.T) {
	t.Parallel()
	l := newTimedLog(t, 0)
	l.earlier = true
	l.pass(3 * maxAge)
	l.earlier = false
	l.pass(time.Minute)
	l.requireTidy()
	l.clocks[0] = 24 * time.Hour
	l.pass(2 * maxAge)
	l.requireTidy()
}

func TestTheCutoffAgreesWithTheRuleAfterAShutdown(t *testing.T) {
	t.Parallel()
	l := newTimedLog(t, 0, 0, 0)
	requireCutoff := func(least, most uint64) {
		first, err := l.Cutoff(t.Context(), maxAge)
		require.NoError(t, err)
		require.GreaterOrEqual(t, first, least)
		require.LessOrEqual(t, first, most)
	}
	l.pass(10 * time.Minute)
	l.ran += 2 * maxAge
	l.down += 2 * maxAge
	requireCutoff(1, 1)
	l.pass(55 * time.Minute)
	removed := l.removed()
	require.Positive(t, removed)
	requireCutoff(removed+1, removed+6) // an event a minute, and a gap of about three minutes
}

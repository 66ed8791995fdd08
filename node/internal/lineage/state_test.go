package lineage

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
)

// scripted is one node of three, whose messages a test chooses.
type scripted struct {
	State
	now   time.Time
	input Input
	// peer is another voter.
	peer uuid.UUID
}

// newScripted returns a leader that has just started.
func newScripted(origins ...datadir.Origin) *scripted {
	self, peer, third := member("n1", "a"), member("n2", "b"), member("n3", "c")
	own := leading(alone(self, 100, origins...))
	own.Members = append(own.Members, peer, third)
	n := &scripted{now: time.Unix(1e9, 0), peer: peer.ID, input: Input{
		Self: own, Leader: self.ID, Voters: []uuid.UUID{self.ID, peer.ID, third.ID}, Looked: true,
	}}
	n.Step(n.now, n.input)
	return n
}

// run lets time pass. Before each step, it calls the given functions.
func (n *scripted) run(d time.Duration, each ...func()) {
	for end := n.now.Add(d); n.now.Before(end); {
		n.now = n.now.Add(tick)
		for _, f := range each {
			f()
		}
		n.Step(n.now, n.input)
	}
}

// hears returns a function that delivers the peer's status with these fences.
func (n *scripted) hears(fences ...datadir.Fence) func() {
	return func() {
		n.Hear(n.now, n.input.Self.Log, Peer{ID: n.peer, Facts: &datadir.Lineage{Fences: fences}})
	}
}

func (n *scripted) meets(other Report) func() { return func() { n.Meet(n.now, other, false) } }

func (n *scripted) fenceBy(rule int) datadir.Fence {
	return datadir.Fence{Log: n.input.Self.Log, Epoch: 1, YieldsTo: uuid.New(), Rule: rule}
}

// copyOf returns the report of a log that was restored from this one, and has no leader.
func (n *scripted) copyOf(events uint64) Report {
	return alone(member("n1", "elsewhere"), events, datadir.Origin{Log: n.input.Self.Log, Last: 100})
}

// The leader was down when the two others stored a fence.
func TestALeaderHearsAMajorityBeforeItOpens(t *testing.T) {
	t.Parallel()
	n := newScripted()
	n.run(time.Minute)
	require.False(t, n.IsOpen())
	n.run(time.Minute, n.hears(n.fenceBy(ruleStartsLater)))
	require.False(t, n.IsOpen())
	require.True(t, n.IsFenced())
}

// A node that was cut off, or a leader that was paused, has fenced a log that is in use.
func TestOneNodeCannotStopAnOpenLog(t *testing.T) {
	t.Parallel()
	for _, rule := range []int{ruleFenced, ruleUnused, ruleStartsLater, ruleTogether} {
		n := newScripted(datadir.Origin{Log: uuid.New(), Last: 90})
		n.run(OpenDelay, n.hears())
		require.True(t, n.IsOpen())
		n.run(tick, n.hears(n.fenceBy(rule)))
		require.True(t, n.IsOpen(), "rule %d", rule)
		require.EqualValues(t, 2, n.fence().Epoch, "the other node will take this over")
	}
}

func TestAnUnusedCopyStopsWithItsLeader(t *testing.T) {
	t.Parallel()
	n := newScripted(datadir.Origin{Log: uuid.New(), Last: 100})
	n.run(OpenDelay, n.hears())
	require.True(t, n.IsOpen())
	n.run(tick, n.hears(n.fenceBy(ruleUnused)))
	require.False(t, n.IsOpen())
}

// One node of a copy runs without a majority, so it can neither win nor yield.
func TestALogDoesNotWaitForever(t *testing.T) {
	t.Parallel()
	n := newScripted()
	meets := n.meets(n.copyOf(100))
	n.run(Patience-tick, n.hears(), meets)
	require.False(t, n.IsOpen())
	n.run(2*tick, n.hears(), meets)
	require.True(t, n.IsOpen())
}

// While the node was paused, someone has restored a backup and used it.
func TestANodeThatWasPausedStartsAgain(t *testing.T) {
	t.Parallel()
	n := newScripted()
	n.run(OpenDelay, n.hears())
	require.True(t, n.IsOpen())
	n.now = n.now.Add(time.Hour)
	n.run(OpenDelay/2, n.hears())
	require.False(t, n.IsOpen())
	n.run(OpenDelay, n.hears(), n.meets(open(n.copyOf(101))))
	require.True(t, n.IsFenced())
}

// The node of the copy was down when the copy yielded, so it reports no fence.
func TestALogRemembersThatAnotherHasYielded(t *testing.T) {
	t.Parallel()
	n := newScripted()
	used := n.copyOf(101)
	n.run(tick, n.meets(with(used, func(r *Report) {
		r.YieldsTo = n.input.Self.Log
		r.Fences = []datadir.Fence{{Log: r.Log, Epoch: 1, YieldsTo: r.YieldsTo}}
	})))
	n.input.Stored, n.State = n.Facts, State{}
	n.run(2*OpenDelay, n.hears(), n.meets(used))
	require.True(t, n.IsOpen())
}

func TestAFollowerNeverOpensByItself(t *testing.T) {
	t.Parallel()
	n := newScripted()
	n.input.Self.Current, n.input.Leader = false, n.peer
	n.run(time.Minute, n.hears())
	require.False(t, n.IsOpen())
}

// Someone may replace a log while it has no leader, even if one of its nodes keeps running.
func TestALogWithoutALeaderStartsAgain(t *testing.T) {
	var s State
	now, self := time.Now(), uuid.New()
	in := Input{Self: Report{Log: uuid.New(), Led: true, Current: true}, Leader: self, Voters: []uuid.UUID{self}, Looked: true}
	in.Self.Node.ID = self
	isOpenAfter := func(d time.Duration) bool {
		for range d / time.Second {
			now = now.Add(time.Second)
			s.Step(now, in)
		}
		return s.IsOpen()
	}
	require.True(t, isOpenAfter(2*OpenDelay))

	in.Leader, in.Self.Led, in.Self.Current = uuid.Nil, false, false
	require.True(t, isOpenAfter(leaderless), "an ordinary election closes no log")
	require.False(t, isOpenAfter(time.Second))
}

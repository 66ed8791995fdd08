package metering

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const year = 365 * 24 * time.Hour

// timedNode is a single node with a real state machine, and a clock that can be wrong. It needs a synctest bubble.
type timedNode struct {
	*lagging
	fsm   *raftfsm.FSM
	began time.Time
	// ahead is the clock's error, as a duration.
	ahead atomic.Int64
	keep  time.Duration
	stop  func()
	// mu guards index, which is the last entry.
	mu    sync.Mutex
	index uint64
}

func newTimedNode(t *testing.T, keep time.Duration) *timedNode {
	t.Helper()
	n := &timedNode{lagging: newLagging(t), began: time.Now(), keep: keep, index: 2}
	var err error
	n.fsm, err = raftfsm.New(n.Store, func(err error) { t.Error(err) })
	require.NoError(t, err)
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(uuid.UUID{1}.String()), Address: "n1"}}}
	n.fsm.Apply(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)})
	n.fsm.Apply(&raft.Log{Index: 2, Term: 1, Data: raftfsm.EncodeOpen(uuid.UUID{9})})
	n.start()
	t.Cleanup(func() { n.stop() })
	return n
}

// start runs a service that only knows what the log contains.
func (n *timedNode) start() {
	cluster := &part.Funcs{
		ProposeFunc: func(_ context.Context, o ...raftfsm.Operation) (uint64, error) {
			n.commit(raftfsm.Batch{Operations: o})
			return 0, nil
		},
		CatchUpFunc: func(context.Context) error { return nil },
	}
	n.Service = &Service{
		Store: n.Store, Runner: n.Runner, Node: n, Cluster: cluster, Clock: n.clock, AgreedTime: n.clock, Logger: slog.New(slog.DiscardHandler),
	}
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.advanceHorizons(ctx) })
	n.stop = func() { cancel(); running.Wait() }
	time.Sleep(time.Second)
}

func (n *timedNode) clock() time.Time { return time.Now().Add(time.Duration(n.ahead.Load())) }
func (n *timedNode) tick() uint64     { return uint64(time.Since(n.began).Milliseconds()) }

func (n *timedNode) Tick() (uint64, bool)                          { return n.tick(), true }
func (n *timedNode) QuorumTime(context.Context) (time.Time, error) { return n.clock(), nil }

func (n *timedNode) TimeCheckpoints() ([]raftfsm.TimeCheckpoint, uint64) {
	return n.fsm.TimeCheckpoints(), n.tick()
}

func (n *timedNode) commit(b raftfsm.Batch) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.index++
	b.Session, b.Number, b.OldestOpen = raftfsm.SessionID{Node: uuid.UUID{1}, Run: 1}, n.index, n.index
	command := raftfsm.EncodeOperations(b)
	if b.Events > 0 {
		command = raftfsm.EncodePublish(b, b.Records)
	}
	raftfsm.Stamp(command, n.clock().UnixNano())
	assert.NoError(n.t, n.fsm.Apply(&raft.Log{Index: n.index, Term: 1, Data: command}).([]raftfsm.BatchResult)[0].Err)
}

func (n *timedNode) createMeter() {
	m := oncelog.Meter{Name: "rpm", Topics: []string{"usage"}, Window: "minute", Keep: n.keep.String()}
	_, _, err := n.CreateMeter(n.t.Context(), m)
	require.NoError(n.t, err)
}

// publish stores an event, and records the time, as retention does each minute while events arrive.
func (n *timedNode) publish() {
	e := oncelog.Event{Topic: "other", EventID: fmt.Sprint(n.tick()), Source: "s", Payload: []byte("{}")}
	n.commit(raftfsm.Batch{Events: 1, Records: store.AppendRecord(nil, &e)})
	n.commit(raftfsm.Batch{Operations: []raftfsm.Operation{raftfsm.NewTimeCheckpoint(n.tick(), n.Store.LastID())}})
}

// jump makes the clock wrong for a few seconds, and calls the functions in that time.
func (n *timedNode) jump(by time.Duration, during ...func()) {
	n.ahead.Store(int64(by))
	for _, do := range during {
		do()
		time.Sleep(time.Second)
	}
	time.Sleep(time.Second)
	n.ahead.Store(0)
}

func (n *timedNode) requireHorizonIsRight() {
	n.t.Helper()
	want := time.Now().Add(-n.keep)
	require.WithinRange(n.t, n.Store.Meters()[0].Status().Horizon, want.Add(-time.Minute-time.Second), want)
}

func TestShortErrorsOfTheClockNeverMoveAHorizonAhead(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]func(*timedNode){
		"at the first events": func(n *timedNode) {
			n.createMeter()
			time.Sleep(time.Hour)
			n.jump(year, n.publish)
		},
		"before the first checkpoint": func(n *timedNode) { n.jump(year, n.publish, n.createMeter) },
		"at each checkpoint": func(n *timedNode) {
			n.createMeter()
			for range 70 {
				time.Sleep(time.Minute)
				n.jump(year, n.publish)
			}
		},
		"at each start": func(n *timedNode) {
			n.createMeter()
			for range 4 {
				time.Sleep(20 * time.Minute)
				n.jump(year, n.stop, n.start, n.publish)
			}
		},
		"before the meter exists, and at its creation": func(n *timedNode) {
			time.Sleep(time.Minute)
			n.publish()
			time.Sleep(time.Minute)
			n.jump(year, n.publish)
			time.Sleep(40 * time.Minute)
			n.jump(year, n.createMeter)
		},
	} {
		for _, keep := range []time.Duration{time.Second, 30 * time.Minute} {
			t.Run(fmt.Sprint(name, " with ", keep), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newTimedNode(t, keep)
					story(n)
					n.requireHorizonIsRight()
				})
			})
		}
	}
}

func TestAHorizonCatchesUpWithTheClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTimedNode(t, 30*time.Minute)
		n.createMeter()
		time.Sleep(time.Minute)
		n.jump(-year, n.publish)
		time.Sleep(time.Minute)
		n.publish()
		time.Sleep(11 * time.Minute)
		n.requireHorizonIsRight()

		n.stop()
		time.Sleep(time.Hour)
		n.began = n.began.Add(time.Hour) // the log's own time stands still without a leader
		n.start()
		n.publish()
		time.Sleep(n.keep + time.Minute)
		n.requireHorizonIsRight()

		before := n.fsm.TimeCheckpoints()
		time.Sleep(10 * time.Minute)
		require.Equal(t, before, n.fsm.TimeCheckpoints(), "a steady clock needs no entries")
	})
}

func TestAShortJumpAheadLeavesNoTraceInAnIdleLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newTimedNode(t, time.Hour)
		n.publish()
		time.Sleep(5 * time.Minute)
		before := n.Store.Applied()
		n.jump(year)
		time.Sleep(time.Minute)
		require.Equal(t, before, n.Store.Applied())
	})
}

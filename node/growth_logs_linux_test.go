//go:build long

package node

import (
	"cmp"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The benchmarks of growth simulate time, which passes in rounds. Each round publishes events, and applies the rules.
const (
	roundLength  = 2 * time.Hour
	roundsPerEra = 40
)

var (
	growthEpoch   = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	permanentKeys = oncelog.RetentionRule{Topic: "usage", MaxAge: 24 * time.Hour}
	// The missing hour keeps an era's end away from the edge of a round.
	expiringKeys = oncelog.RetentionRule{
		Topic: "usage", MaxAge: permanentKeys.MaxAge, KeepKeys: 2*roundsPerEra*roundLength - time.Hour,
	}
)

// growingLog is a whole node, or only its state machine and its store.
type growingLog interface {
	// open and verify can be given a copy of the directory, once the log is closed.
	open(dir string)
	verify(dir string)
	close()
	setRule(oncelog.RetentionRule)
	publish(topic string, events int)
	endRound()
	store() *store.Store
}

// simulation has the clock of a growingLog, and creates its events.
type simulation struct {
	b            *testing.B
	rounds, sent atomic.Int64
}

func (s *simulation) elapsed() time.Duration { return time.Duration(s.rounds.Load()) * roundLength }
func (s *simulation) tick() uint64           { return 1 + uint64(s.elapsed().Milliseconds()) }
func (s *simulation) now() time.Time         { return growthEpoch.Add(s.elapsed()) }

// nextEvent returns an event whose record has 79 bytes, however many there were before it.
func (s *simulation) nextEvent(topic string) oncelog.Event {
	n := s.sent.Add(1)
	payload := strconv.AppendInt(append(make([]byte, 0, 40), `{"customer":"c`...), 10_000+n*7919%10_000, 10)
	payload = strconv.AppendInt(append(payload, `","tokens":`...), 1000+n%997, 10)
	return oncelog.Event{
		Topic: topic, EventID: strconv.FormatInt(1e11+n, 10), Source: "api", Timestamp: s.now(), Payload: append(payload, '}'),
	}
}

// growingNode is an embedded node with the default sizes, which gets batches of 1,000 events.
type growingNode struct {
	simulation
	node *Node
}

func newGrowingNode(b *testing.B) *growingNode { return &growingNode{simulation: simulation{b: b}} }

func (g *growingNode) open(dir string) {
	var err error
	g.node, err = New(Config{
		Name: "alone", DataDir: dir, BootstrapExpect: 1, Timing: aloneTiming, Clock: g.now, RequestTimeout: time.Minute,
		HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
	})
	require.NoError(g.b, err)
	testenv.Eventually(g.b, func() bool { return g.node.Ready(g.b.Context()) == nil }, time.Minute, 50*time.Millisecond)
}

func (g *growingNode) verify(dir string) {
	_, err := Verify(g.b.Context(), dir, nil)
	require.NoError(g.b, err)
}

func (g *growingNode) close()              { require.NoError(g.b, g.node.Close()) }
func (g *growingNode) store() *store.Store { return g.node.group.Store }

func (g *growingNode) setRule(rule oncelog.RetentionRule) {
	require.NoError(g.b, g.node.service().SetRetention(g.b.Context(), rule))
}

func (g *growingNode) publish(topic string, events int) {
	var publishers errgroup.Group
	publishers.SetLimit(2)
	for ; events > 0; events -= 1000 {
		batch := make([]oncelog.Event, min(events, 1000))
		for i := range batch {
			batch[i] = g.nextEvent(topic)
		}
		publishers.Go(func() error {
			_, err := g.node.service().PublishBatch(g.b.Context(), batch)
			return err
		})
	}
	require.NoError(g.b, publishers.Wait())
}

// endRound doesn't wait for the node's timers, which follow the real clock.
func (g *growingNode) endRound() {
	g.rounds.Add(1)
	_, err := g.node.asCluster().Propose(g.b.Context(), raftfsm.NewTimeCheckpoint(g.tick(), g.store().LastID()))
	require.NoError(g.b, err)
	testenv.Eventually(g.b, func() bool {
		g.node.clock.Learn([]uuid.UUID{{}}, map[uuid.UUID]membership.Status{{}: {Clock: g.now()}})
		return cmp.Or(g.node.retention.Work(g.b.Context()), g.node.keys.Work(g.b.Context())) == nil
	}, time.Hour, 10*time.Millisecond)
}

// growingStore is a state machine and its store, which commits each event on its own.
type growingStore struct {
	simulation
	db      *store.Store
	fsm     *raftfsm.FSM
	session raftfsm.SessionID
	rule    oncelog.RetentionRule
}

func (g *growingStore) open(dir string) {
	var err error
	g.db, err = store.Open(filepath.Join(dir, "store"), store.Options{})
	require.NoError(g.b, err)
	g.fsm, err = raftfsm.New(g.db, func(err error) { g.b.Error(err) })
	require.NoError(g.b, err)
	g.session = raftfsm.SessionID{Node: uuid.UUID{1}, Run: 1}
	if g.db.Applied().Index > 0 {
		return
	}
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(g.session.Node.String()), Address: "127.0.0.1:7000"}}}
	g.fsm.Apply(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)})
	g.apply(func(raftfsm.Batch) []byte { return raftfsm.EncodeOpen(uuid.UUID{2}) })
}

func (g *growingStore) verify(dir string) {
	_, _, err := store.Verify(g.b.Context(), filepath.Join(dir, "store"), store.Options{})
	require.NoError(g.b, err)
}

func (g *growingStore) close()              { require.NoError(g.b, g.db.Close()) }
func (g *growingStore) store() *store.Store { return g.db }

func (g *growingStore) setRule(rule oncelog.RetentionRule) {
	g.rule = rule
	g.operate(raftfsm.NewRetention(rule))
}

func (g *growingStore) publish(topic string, events int) {
	for range events {
		g.apply(func(b raftfsm.Batch) []byte {
			b.Events = 1
			return raftfsm.EncodePublish(b, store.AppendRecord(nil, new(g.nextEvent(topic))))
		})
	}
}

func (g *growingStore) endRound() {
	g.rounds.Add(1)
	ago := func(age time.Duration) (time.Time, error) { return g.now().Add(-age), nil }
	young, err := g.db.FirstSince(g.now().Add(-g.rule.MaxAge).UnixNano())
	require.NoError(g.b, err)
	keeps := map[string]store.Keep{g.rule.Topic: {From: young}}
	trims, err := g.db.PlanTrims(g.b.Context(), 1, func(topic string) store.Keep { return keeps[topic] })
	require.NoError(g.b, err)
	plan, err := g.fsm.PlanEras(g.b.Context(), g.tick(), ago)
	require.NoError(g.b, err)
	for _, cut := range trims {
		g.operate(raftfsm.NewTrim(cut))
	}
	if len(plan.Operations) > 0 {
		g.operate(plan.Operations...)
	}
}

func (g *growingStore) operate(operations ...raftfsm.Operation) {
	g.apply(func(b raftfsm.Batch) []byte {
		b.Operations = operations
		return raftfsm.EncodeOperations(b)
	})
}

// apply applies the next entry of the log, which has one batch.
func (g *growingStore) apply(encode func(raftfsm.Batch) []byte) {
	index := g.db.Applied().Index + 1
	data := encode(raftfsm.Batch{Session: g.session, Number: index, OldestOpen: index})
	if raftfsm.HasTick(data) {
		raftfsm.StampTick(data, g.tick())
	}
	raftfsm.Stamp(data, g.now().UnixNano())
	g.fsm.Apply(&raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data})
}

package raftfsm

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// model is the behavior that the state machine guarantees, implemented with maps.
type model struct {
	events   []oncelog.Event
	ids      map[oncelog.Key]uint64
	counters store.Counters
	sessions map[uuid.UUID]*modelSession
	members  map[uuid.UUID]bool
	tokens   Tokens
	rules    rules
	schemas  schemas
	// erased contains the erased events, and requests the result of each erasure.
	erased   map[uint64]bool
	requests []uint64
}

type modelSession struct {
	run, oldestOpen uint64
	answers         map[uint64][]store.Outcome
}

func newModel() *model {
	return &model{
		ids: map[oncelog.Key]uint64{}, sessions: map[uuid.UUID]*modelSession{}, members: map[uuid.UUID]bool{},
		tokens: Tokens{}, rules: rules{}, schemas: schemas{}, erased: map[uint64]bool{},
	}
}

// publish applies a batch once per number, and stores an event once per key.
func (m *model) publish(b Batch, events []oncelog.Event) BatchResult {
	if !m.members[b.Session.Node] {
		return BatchResult{Err: ErrNotMember}
	}
	s := m.sessions[b.Session.Node]
	if s == nil || s.run < b.Session.Run {
		s = &modelSession{run: b.Session.Run, answers: map[uint64][]store.Outcome{}}
		m.sessions[b.Session.Node] = s
	}
	if b.Session.Run < s.run {
		return BatchResult{Err: ErrSessionExpired}
	}
	s.oldestOpen = max(s.oldestOpen, b.OldestOpen)
	if b.Number < s.oldestOpen {
		return BatchResult{Err: ErrSessionExpired}
	}
	if answer, again := s.answers[b.Number]; again {
		answer = slices.Clone(answer)
		for i := range answer {
			answer[i].Erased = answer[i].Duplicate && m.erased[answer[i].ID]
			answer[i].Conflict = answer[i].Conflict && !answer[i].Erased
		}
		return BatchResult{Outcomes: answer}
	}
	if b.Operations != nil {
		s.answers[b.Number] = m.operate(b.Operations)
		return BatchResult{Outcomes: s.answers[b.Number]}
	}
	outcomes := make([]store.Outcome, 0, len(events))
	for _, e := range events {
		outcomes = append(outcomes, m.store(e))
	}
	s.answers[b.Number] = outcomes
	return BatchResult{Outcomes: outcomes}
}

func (m *model) operate(operations []Operation) (result []store.Outcome) {
	for _, o := range operations {
		switch o.Code {
		case PutToken:
			m.tokens[o.Subject] = o.Argument
		case RemoveToken:
			delete(m.tokens, o.Subject)
		case SetRetention:
			rule, _, _ := decodeRule(o.Argument)
			if m.rules[rule.Topic] = rule; rule.MaxEvents == 0 {
				delete(m.rules, rule.Topic)
			}
		case SetSchema:
			topic, document, _ := decodeSchema(o.Argument)
			if m.schemas[topic] = document; len(document) == 0 {
				delete(m.schemas, topic)
			}
		case EraseEvents:
			erasure, _ := decodeErasure(o.Argument)
			before := len(m.erased)
			for _, e := range erasure.Events {
				m.erased[e.ID] = true
			}
			m.requests = append(m.requests, uint64(len(m.erased)-before))
			result = []store.Outcome{{ID: uint64(len(m.erased) - before)}}
		default: // a time checkpoint doesn't change anything else
		}
	}
	return result
}

// drawErasure draws an erasure of some of the events so far. Some may be erased already.
func (m *model) drawErasure(t *rapid.T) Operation {
	erasure := ErasurePlan{By: "admin", Reason: rapid.StringN(0, 4, -1).Draw(t, "reason"), Expired: rapid.Bool().Draw(t, "expired")}
	var topics []string // in the order of their ids
	for i, e := range m.events {
		if !slices.Contains(topics, e.Topic) {
			topics = append(topics, e.Topic)
		}
		if rapid.IntRange(0, 4).Draw(t, "erase") == 4 {
			erasure.Events = append(erasure.Events, store.ErasedEvent{ID: uint64(i + 1), Topic: uint32(slices.Index(topics, e.Topic))})
		}
	}
	return NewErasure(erasure)
}

func (m *model) store(e oncelog.Event) store.Outcome {
	m.counters.Received++
	id, known := m.ids[e.Key()]
	if !known {
		m.counters.Unique++
		m.events = append(m.events, e)
		m.ids[e.Key()] = uint64(len(m.events))
		return store.Outcome{ID: uint64(len(m.events))}
	}
	conflict := string(m.events[id-1].Payload) != string(e.Payload) && !m.erased[id]
	m.counters.Duplicates++
	if conflict {
		m.counters.Conflicts++
	}
	return store.Outcome{ID: id, Duplicate: true, Conflict: conflict, Erased: m.erased[id]}
}

// configure drops the sessions of nodes that are no longer members.
func (m *model) configure(nodes []uuid.UUID) {
	m.members = map[uuid.UUID]bool{}
	for _, n := range nodes {
		m.members[n] = true
	}
	for n := range m.sessions {
		if !m.members[n] {
			delete(m.sessions, n)
		}
	}
}

// scenario is a log with the expected response to each entry.
type scenario struct {
	logs    []*raft.Log
	results []any
	model   *model
	// hashes contains the hashes of all replicas that applied the scenario.
	hashes knownHashes
}

// sent is a batch that its node may retry.
type sent struct {
	batch  Batch
	events []oncelog.Event
}

var genEvent = rapid.Custom(func(t *rapid.T) oncelog.Event {
	return event(
		rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "topic"),
		fmt.Sprint(rapid.IntRange(0, 20).Draw(t, "id")),
		rapid.SampledFrom([]string{`{}`, `{"v":1}`}).Draw(t, "payload"))
})

var genOperation = rapid.Custom(func(t *rapid.T) Operation {
	if rapid.IntRange(0, 3).Draw(t, "rule") == 0 {
		topic := rapid.SampledFrom([]string{"", "a"}).Draw(t, "topic")
		return NewRetention(oncelog.RetentionRule{Topic: topic, MaxEvents: rapid.Uint64Range(0, 2).Draw(t, "limit")})
	}
	if rapid.Uint8Range(0, 3).Draw(t, "moment") == 0 {
		return NewTimeCheckpoint(rapid.Uint64Range(0, 50).Draw(t, "tick"), rapid.Uint64Range(0, 9).Draw(t, "last"))
	}
	if rapid.IntRange(0, 3).Draw(t, "schema") == 0 {
		return NewSchema(rapid.SampledFrom([]string{"a", "b*"}).Draw(t, "topic"), []byte(rapid.SampledFrom([]string{"", "true", "{}"}).Draw(t, "document")))
	}
	id := rapid.Uint32Range(0, 3).Draw(t, "token")
	if rapid.Bool().Draw(t, "remove") {
		return remove(id)
	}
	return put(id, rapid.StringN(1, 4, -1).Draw(t, "value"))
})

// firstIndex is the log index of a scenario's first entry. Most scenarios reach index 64, where a
// store keeps a state hash.
const firstIndex = 50

// drawScenario draws a log with new and repeated batches, restarts of nodes, new terms and
// membership changes.
func drawScenario(t *rapid.T) *scenario {
	h, s := &history{index: firstIndex - 1}, &scenario{model: newModel(), hashes: knownHashes{}}
	nodes := []uuid.UUID{nodeA, nodeB, home}
	runs, next := map[uuid.UUID]uint64{}, map[uuid.UUID]uint64{}
	var past []sent
	add := func(log *raft.Log, result any) {
		s.logs, s.results = append(s.logs, log), append(s.results, result)
	}
	publish := func(x sent) {
		result, encoded := s.model.publish(x.batch, x.events), command(x.batch, int64(h.index))
		last := len(s.logs) - 1
		if results, ok := s.results[last].([]BatchResult); ok && rapid.Bool().Draw(t, "join") {
			s.logs[last].Data = Join(s.logs[last].Data, encoded)
			Stamp(s.logs[last].Data, int64(h.index))
			s.results[last] = append(results, result)
			return
		}
		add(h.command(encoded), []BatchResult{result})
	}
	configure := func(members []uuid.UUID) {
		s.model.configure(members)
		add(h.members(members...), nil)
	}
	configure(nodes)
	for range rapid.IntRange(1, 40).Draw(t, "entries") {
		node := rapid.SampledFrom(nodes).Draw(t, "node")
		what := rapid.SampledFrom([]string{"publish", "publish", "publish", "operate", "erase", "again", "again", "run", "open", "members", "term"}).Draw(t, "what")
		switch what {
		case "publish", "operate", "erase":
			next[node]++
			oldestOpen := rapid.Uint64Range(max(1, next[node]-min(next[node], 4)), next[node]).Draw(t, "oldestOpen")
			var x sent
			switch what {
			case "publish":
				x.events = rapid.SliceOfN(genEvent, 1, 12).Draw(t, "events")
				x.batch = batchOf(node, runs[node]+1, next[node], oldestOpen, x.events...)
			case "erase":
				x.batch = operationsOf(node, runs[node]+1, next[node], oldestOpen, s.model.drawErasure(t))
			default:
				x.batch = operationsOf(node, runs[node]+1, next[node], oldestOpen, rapid.SliceOfN(genOperation, 1, 3).Draw(t, "operations")...)
			}
			past = append(past, x)
			publish(x)
		case "again":
			if len(past) > 0 {
				publish(rapid.SampledFrom(past[max(0, len(past)-6):]).Draw(t, "past"))
			}
		case "run":
			runs[node]++
			next[node] = 0
		case "open":
			add(h.command(EncodeOpen(home)), nil)
		case "members":
			configure(nodes[:rapid.IntRange(1, len(nodes)).Draw(t, "members")])
		case "term":
			h.term++
		}
	}
	return s
}

// feed applies the scenario to a replica in chunks of random sizes, and checks each response.
// Between chunks, it may flush, restart or crash the replica, or move its state to another replica.
func (s *scenario) feed(t *rapid.T, r *replica) *replica {
	for at := 0; at < len(s.logs); {
		n := rapid.IntRange(1, len(s.logs)-at).Draw(t, "chunk")
		for i, response := range r.fsm.ApplyBatch(s.logs[at : at+n]) {
			require.NoError(t, r.failed)
			require.Equal(t, s.results[at+i], response, "entry %d", at+i+1)
		}
		at += n
		s.hashes.compare(r)
		switch rapid.SampledFrom([]string{"", "", "flush", "restart", "crash", "move"}).Draw(t, "accident") {
		case "flush":
			_, err := r.store.Flush()
			require.NoError(t, err)
		case "restart":
			r.close()
			r.open()
		case "crash":
			r.crash(rapid.Uint64().Draw(t, "crash"))
			first := s.logs[0].Index
			at = int(max(first, r.store.Applied().Index+1) - first)
		case "move":
			r = r.move()
		}
		s.hashes.compare(r)
	}
	return r
}

// crash loses some or all of the data that wasn't synced.
func (r *replica) crash(seed uint64) {
	percent := int(seed % 101)
	clone := r.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rand.New(rand.NewPCG(seed, 1))})
	r.close()
	r.fs = clone
	r.open()
}

// move sends the state as a snapshot to a new replica, like a leader does for a follower that is
// far behind. The new replica may already have another state.
func (r *replica) move() *replica {
	follower, h := newReplica(r.t), &history{}
	if r.store.Applied().Index > 2 {
		follower.apply(h.members(nodeB), h.publish(batchOf(nodeB, 9, 1, 1, event("old", "state", "{}"))))
	}
	meta := r.send(follower)
	require.Equal(r.t, r.store.Applied().Index, meta.Index)
	r.close()
	return follower
}

// send sends a snapshot to another replica through Raft's interfaces.
func (r *replica) send(follower *replica) *raft.SnapshotMeta {
	from, to := NewSnapshots(r.store), NewSnapshots(follower.store)
	meta, stream, err := from.Open("any")
	require.NoError(r.t, err)
	sink, err := to.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	require.NoError(r.t, err)
	n, err := io.Copy(sink, stream)
	require.NoError(r.t, err)
	require.Equal(r.t, meta.Size, n)
	require.NoError(r.t, stream.Close())
	require.NoError(r.t, sink.Close())
	received, source, err := to.Open(sink.ID())
	require.NoError(r.t, err)
	require.Equal(r.t, meta.Configuration, received.Configuration)
	restored := follower.fsm.Restored()
	require.NoError(r.t, follower.fsm.Restore(source))
	if follower.fsm.Restored() > restored {
		require.Equal(r.t, meta.Index, follower.fsm.LastChangeForChecks(), "a snapshot can change anything")
	}
	return meta
}

func TestReplicasAgreeWithTheModelAndEachOther(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := drawScenario(t)
		one, two := newReplica(t), newReplica(t)
		defer func() { one.close(); two.close() }()
		one = s.feed(t, one)
		two = s.feed(t, two)
		state, digest := one.fsm.State()
		other, same := two.fsm.State()
		require.Equal(t, state, other)
		require.Equal(t, digest, same)
		require.Equal(t, s.model.counters, state.Counters)
		require.Equal(t, s.model.tokens, two.fsm.tokens)
		require.Equal(t, s.model.rules, two.fsm.rules)
		require.Equal(t, one.fsm.timeline, two.fsm.timeline)
		require.Equal(t, s.logs[len(s.logs)-1].Index, state.Applied.Index)
		require.Equal(t, s.model.schemas, two.fsm.schemas)
		s.model.requireEvents(t, two)
	})
}

// requireEvents checks that a replica has exactly the model's events and erasures.
func (m *model) requireEvents(t *rapid.T, r *replica) {
	var want, got []string
	for i, e := range m.events {
		if !m.erased[uint64(i+1)] {
			want = append(want, fmt.Sprint(i+1, e.Key(), string(e.Payload)))
		}
	}
	for record, err := range r.store.Events(context.Background(), oncelog.Query{Whole: 1}) {
		require.NoError(t, err)
		got = append(got, fmt.Sprint(record.ID, record.Key(), string(record.Payload)))
	}
	require.Equal(t, want, got)
	require.Equal(t, uint64(len(want)), r.store.State().Retained)
	erasures := r.fsm.Erasures()
	require.Equal(t, uint64(len(m.erased)), erasures.Count)
	require.Len(t, erasures.Recent, len(m.requests))
	for i, request := range erasures.Recent {
		require.Equal(t, m.requests[len(m.requests)-1-i], request.Count)
	}
}

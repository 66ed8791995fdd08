package consume

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// lonely is a keeper whose log is applied immediately. The log's own time only advances when a test
// changes it.
type lonely struct {
	*Keeper
	t *testing.T
	// fake is the keeper's cluster. Tests replace its functions.
	fake part.Funcs

	// applying guards the fields below.
	applying sync.Mutex
	index    uint64
	// clock is the log's own time.
	clock uint64
}

// newKeeper returns the keeper of a node without consumers.
func newKeeper(t *testing.T) *lonely {
	t.Helper()
	s, err := store.Open(t.TempDir(), store.Options{FilterBytes: 64 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	fsm, err := raftfsm.New(s, func(err error) { t.Error(err) })
	require.NoError(t, err)
	own := uuid.UUID{1}
	l := &lonely{t: t, clock: 1}
	l.fake = part.Funcs{
		ProposeFunc: l.operate,
		CatchUpFunc: func(context.Context) error { return nil },
		AnswersFunc: func() map[uuid.UUID]membership.Answer { return make(map[uuid.UUID]membership.Answer) },
	}
	l.Keeper = &Keeper{Cluster: &l.fake, FSM: fsm, Store: s, Self: own}
	l.Earliest = time.Now
	l.CheckKind = func(context.Context, raftfsm.Kind) error { return nil }
	l.Start()
	l.readTime = time.Minute // the machine may be busy
	t.Cleanup(l.Stop)
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(own.String()), Address: "127.0.0.1:7000"}}}
	l.apply(raft.LogConfiguration, raft.EncodeConfiguration(members))
	return l
}

func (l *lonely) apply(kind raft.LogType, data []byte) any {
	l.index++
	return l.FSM.Apply(&raft.Log{Index: l.index, Term: 1, Type: kind, Data: data})
}

// commit applies a batch and returns its result.
func (l *lonely) commit(encode func(raftfsm.Batch) []byte) raftfsm.BatchResult {
	l.applying.Lock()
	defer l.applying.Unlock()
	number := l.index + 1
	data := encode(raftfsm.Batch{Session: raftfsm.SessionID{Node: l.Self, Run: 1}, Number: number, OldestOpen: number})
	if raftfsm.HasTick(data) {
		raftfsm.StampTick(data, l.clock)
	}
	raftfsm.Stamp(data, int64(number))
	results, ok := l.apply(raft.LogCommand, data).([]raftfsm.BatchResult)
	require.True(l.t, ok)
	return results[0]
}

func (l *lonely) operate(_ context.Context, operations ...raftfsm.Operation) (uint64, error) {
	r := l.commit(func(b raftfsm.Batch) []byte {
		b.Operations = operations
		return raftfsm.EncodeOperations(b)
	})
	if len(r.Outcomes) == 0 {
		return 0, r.Err
	}
	return r.Outcomes[0].ID, r.Err
}

// publish stores an event for each of the topics. Each event's source is the same as its topic.
func (l *lonely) publish(topics ...string) {
	l.t.Helper()
	r := l.commit(func(b raftfsm.Batch) []byte {
		b.Events = len(topics)
		for i, topic := range topics {
			id := strconv.FormatUint(b.Number, 10) + "." + strconv.Itoa(i)
			b.Records = store.AppendRecord(b.Records, &oncelog.Event{Topic: topic, EventID: id, Source: topic, Timestamp: time.Unix(0, 0), Payload: []byte("{}")})
		}
		return raftfsm.EncodePublish(b, b.Records)
	})
	require.NoError(l.t, r.Err)
	require.Len(l.t, r.Outcomes, len(topics))
}

// publishPayload stores an event with a payload.
func (l *lonely) publishPayload(topic string, payload []byte) {
	l.t.Helper()
	r := l.commit(func(b raftfsm.Batch) []byte {
		b.Events = 1
		b.Records = store.AppendRecord(nil, &oncelog.Event{Topic: topic, EventID: strconv.FormatUint(b.Number, 10), Source: topic, Timestamp: time.Unix(0, 0), Payload: payload})
		return raftfsm.EncodePublish(b, b.Records)
	})
	require.NoError(l.t, r.Err)
}

// trim makes retention remove all events of a topic except the last one, as long as they are in
// separate blocks.
func (l *lonely) trim(topic string) {
	l.t.Helper()
	trims, err := l.Store.PlanTrims(l.t.Context(), 1, func(name string) store.Keep {
		if name != topic {
			return store.Keep{}
		}
		return store.Keep{Events: 1}
	})
	require.NoError(l.t, err)
	require.Len(l.t, trims, 1)
	_, err = l.operate(l.t.Context(), raftfsm.NewTrim(trims[0]))
	require.NoError(l.t, err)
}

func (l *lonely) put(s oncelog.ConsumerSettings) {
	l.t.Helper()
	_, _, err := l.PutConsumer(l.t.Context(), "c", s)
	require.NoError(l.t, err)
}

// claim returns the number of a claim and the ids of its events.
func (l *lonely) claim(r wire.ClaimRequest) (number uint64, ids []uint64) {
	l.t.Helper()
	r.Member = "m"
	got, err := l.Claim(l.t.Context(), "c", r)
	require.NoError(l.t, err)
	for _, e := range got.Events {
		ids = append(ids, e.ID)
	}
	return got.Claim, ids
}

// putUntracked creates the consumer as an early version did, without tracking its failing events.
func (l *lonely) putUntracked(s oncelog.ConsumerSettings) {
	_, err := l.operate(l.t.Context(), raftfsm.NewPutConsumer(consumer.Put{Name: "c", Settings: s}))
	require.NoError(l.t, err)
}

func (l *lonely) seek(after uint64) oncelog.Consumer {
	l.t.Helper()
	c, err := l.SeekConsumer(l.t.Context(), "c", after)
	require.NoError(l.t, err)
	return c
}

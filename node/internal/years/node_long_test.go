//go:build long

package years

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/internal/consume"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/retention"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	day = 24 * time.Hour
	// A day has this many lone events, and a batch after each batchEvery of them.
	loneEvents  = 120
	batchEvery  = 60
	batchEvents = 45
	customers   = 40
	plans       = 3
)

var (
	agingSelf  = uuid.UUID{1}
	agingSince = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
)

// agingNode is a node without Raft and HTTP, whose entries are applied immediately. It's also the cluster of its
// own parts.
type agingNode struct {
	t      *testing.T
	disk   *countingDisk
	random *rand.Rand
	// invoices is the rule for that topic.
	invoices oncelog.RetentionRule
	// now only advances with the events. The clock of synctest can't be used, because Pebble wakes up ten times
	// a second.
	now time.Time
	// index is the last entry of the log, and events the number of the last event.
	index, events uint64

	// store is nil while the node is stopped.
	store  *store.Store
	fsm    *raftfsm.FSM
	keeper *consume.Keeper
}

func newAgingNode(t *testing.T, invoices oncelog.RetentionRule) *agingNode {
	n := &agingNode{
		t: t, disk: &countingDisk{FS: vfs.NewMem()}, random: rand.New(rand.NewPCG(5, 5)), invoices: invoices, now: agingSince,
	}
	n.start()
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(agingSelf.String()), Address: "127.0.0.1:7000"}}}
	n.index++
	n.fsm.Apply(&raft.Log{Index: n.index, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)})
	n.fsm.Apply(n.entry(func(raftfsm.Batch) []byte { return raftfsm.EncodeOpen(uuid.UUID{2}) }))
	for _, rule := range []oncelog.RetentionRule{
		invoices,
		{Topic: "plan", Forever: true},
		{Topic: "logs.*", MaxAge: 14 * day},
		{Topic: "usage", MaxAge: 90 * day},
		{MaxEvents: 2000},
	} {
		require.NoError(t, n.trimmer().Set(t.Context(), rule))
	}
	for _, window := range []string{"day", "hour"} {
		definition, err := meter.Define(&oncelog.Meter{
			Name: window, Topics: []string{"usage"}, Sum: "n", By: []string{"customer"}, Window: window,
		})
		require.NoError(t, err)
		_, err = n.Propose(t.Context(), raftfsm.NewCreateMeter(definition))
		require.NoError(t, err)
	}
	_, _, err := n.keeper.PutConsumer(t.Context(), "billing", oncelog.ConsumerSettings{Topics: []string{"usage", "invoice"}})
	require.NoError(t, err)
	for range plans {
		n.commit(n.publication(n.event("plan")))
	}
	return n
}

func (n *agingNode) start() {
	options := store.Options{FS: n.disk, MemTableBytes: 1 << 20, FilterBytes: 1 << 20}
	var err error
	n.store, err = store.Open("store", options.TrustingKeys())
	require.NoError(n.t, err)
	n.fsm, err = raftfsm.New(n.store, func(err error) { n.t.Error(err) })
	require.NoError(n.t, err)
	n.keeper = &consume.Keeper{Cluster: n, FSM: n.fsm, Store: n.store, Self: agingSelf}
	n.keeper.Start()
	settle()
}

func (n *agingNode) stop() {
	n.keeper.Stop()
	require.NoError(n.t, n.store.Close())
	n.store = nil
}

// restart stops the node a little after its last work in the background.
func (n *agingNode) restart() {
	settle()
	n.commit(n.publication(n.event("clicks")))
	n.stop()
	n.start()
}

// settle waits for the work in the background, some of which polls.
func settle() {
	time.Sleep(time.Second)
	synctest.Wait()
}

// liveMonth passes 30 days, with an erasure during a backup, and a restart.
func (n *agingNode) liveMonth() {
	for range 30 {
		n.publishDay()
		n.consume()
		require.NoError(n.t, n.trimmer().Work(n.t.Context()))
		synctest.Wait()
	}
	b, err := backup.New(n.store, backup.Info{})
	require.NoError(n.t, err)
	n.erase()
	_, err = io.Copy(io.Discard, b)
	require.NoError(n.t, err)
	require.NoError(n.t, b.Close())
	n.restart()
	require.GreaterOrEqual(n.t, n.store.AllPurged(), n.fsm.Erasures().Index)
}

func (n *agingNode) publishDay() {
	var entries []*raft.Log
	for i := range loneEvents {
		n.now = n.now.Add(day / loneEvents)
		topic := []string{"usage", "logs.app", "clicks"}[i%3]
		if i%batchEvery == 0 {
			topic = "invoice"
			var batch []*oncelog.Event
			for j := range batchEvents {
				batch = append(batch, n.event([]string{"usage", "logs.app", "logs.db"}[j%3]))
			}
			entries = append(entries, n.publication(batch...))
		}
		entries = append(entries, n.publication(n.event(topic)))
	}
	n.commit(entries...)
}

func (n *agingNode) event(topic string) *oncelog.Event {
	n.events++
	customer := n.random.IntN(customers)
	if topic == "invoice" {
		customer %= 4
	}
	payload := fmt.Appendf(nil, `{"customer":"c%d","n":%d,"trace":"%x"}`, customer, n.random.IntN(100), n.random.Uint64())
	return &oncelog.Event{Topic: topic, EventID: fmt.Sprint(n.events), Source: "app", Timestamp: n.now, Payload: payload}
}

// consume processes all new events.
func (n *agingNode) consume() {
	for {
		claimed, err := n.keeper.Claim(n.t.Context(), "billing", wire.ClaimRequest{Member: "m", Limit: 1000})
		require.NoError(n.t, err)
		if len(claimed.Events) == 0 {
			return
		}
		_, err = n.keeper.Ack(n.t.Context(), "billing", wire.Ack{Claim: claimed.Claim, Through: claimed.Through, Release: true})
		require.NoError(n.t, err)
	}
}

// erase erases a few events of any age. Most of them are already removed, and are only purged.
func (n *agingNode) erase() {
	last := n.store.LastID()
	ids := []uint64{last - 500, last - n.random.Uint64N(last-plans), last - n.random.Uint64N(last-plans)}
	events, err := n.store.PlanErasure(n.t.Context(), ids)
	require.NoError(n.t, err)
	_, err = n.Propose(n.t.Context(), raftfsm.NewErasure(raftfsm.ErasurePlan{Events: events}))
	require.NoError(n.t, err)
}

func (n *agingNode) verify() {
	b, err := backup.New(n.store, backup.Info{})
	require.NoError(n.t, err)
	defer func() { require.NoError(n.t, b.Close()) }()
	require.NoError(n.t, backup.VerifyStream(b))
	require.Equal(n.t, n.events, b.Info.Events)
}

func (n *agingNode) trimmer() *retention.Trimmer {
	return &retention.Trimmer{
		Consumers: n.fsm.Consumers,
		Cluster:   n, Store: n.store, Rules: n.fsm.Retention, Tick: n.tick, TimeCheckpoints: n.fsm.TimeCheckpoints,
		Leads: func() error { return nil }, Now: func() (time.Time, error) { return n.now, nil },
		Logger: slog.New(slog.DiscardHandler),
	}
}

func (n *agingNode) tick() uint64 { return 1 + uint64(n.now.Sub(agingSince).Milliseconds()) }

// entry returns the next entry of the log, which has one batch.
func (n *agingNode) entry(encode func(raftfsm.Batch) []byte) *raft.Log {
	n.index++
	data := encode(raftfsm.Batch{Session: raftfsm.SessionID{Node: agingSelf, Run: 1}, Number: n.index, OldestOpen: n.index})
	if raftfsm.HasTick(data) {
		raftfsm.StampTick(data, n.tick())
	}
	raftfsm.Stamp(data, n.now.UnixNano())
	return &raft.Log{Index: n.index, Term: 1, Type: raft.LogCommand, Data: data}
}

func (n *agingNode) publication(events ...*oncelog.Event) *raft.Log {
	return n.entry(func(b raftfsm.Batch) []byte {
		b.Events = len(events)
		for _, e := range events {
			b.Records = store.AppendRecord(b.Records, e)
		}
		return raftfsm.EncodePublish(b, b.Records)
	})
}

// commit applies entries, and returns the result of the last one.
func (n *agingNode) commit(entries ...*raft.Log) raftfsm.BatchResult {
	responses := n.fsm.ApplyBatch(entries)
	results, ok := responses[len(entries)-1].([]raftfsm.BatchResult)
	require.True(n.t, ok)
	return results[0]
}

func (n *agingNode) Propose(_ context.Context, operations ...raftfsm.Operation) (uint64, error) {
	result := n.commit(n.entry(func(b raftfsm.Batch) []byte {
		b.Operations = operations
		return raftfsm.EncodeOperations(b)
	}))
	if len(result.Outcomes) == 0 {
		return 0, result.Err
	}
	return result.Outcomes[0].ID, result.Err
}

func (*agingNode) CatchUp(context.Context) error { return nil }
func (*agingNode) Members() map[uuid.UUID]string { return map[uuid.UUID]string{agingSelf: "n1"} }

func (*agingNode) Absent() map[uuid.UUID]oncelog.Member { return nil }

func (*agingNode) Answers() map[uuid.UUID]membership.Answer {
	return make(map[uuid.UUID]membership.Answer)
}

func (*agingNode) AskMembers(context.Context) map[uuid.UUID]membership.Status {
	return map[uuid.UUID]membership.Status{agingSelf: {Commands: uint8(raftfsm.LatestKind)}}
}

// countingDisk counts the bytes that are read from tables.
type countingDisk struct {
	vfs.FS
	read atomic.Int64
}

func (d *countingDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := d.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return countingFile{file, &d.read}, nil
}

type countingFile struct {
	vfs.File
	read *atomic.Int64
}

func (f countingFile) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at)
	f.read.Add(int64(n))
	return n, err
}

func (*agingNode) AwaitMembers(context.Context) []string { return nil }

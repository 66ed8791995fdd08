package consume

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// read returns the ids of up to most events of a consumer after a position.
func (l *lonely) read(after uint64, most int) (ids []uint64) {
	l.t.Helper()
	c := l.FSM.Consumers().Find("c")
	_, err := l.scan(l.t.Context(), c, l.Store.RemovedEvents(), after, l.Store.Progress().Unique, func(e *oncelog.Delivery) bool {
		ids = append(ids, e.ID)
		return len(ids) < most
	})
	require.NoError(l.t, err)
	return ids
}

// No matter what other workers have read before, a worker gets all events of its consumer, each
// once and in order.
func TestMembersThatReadTogetherMissNothing(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	for range 4 {
		k.publish("order", "mail", "order")
	}
	k.put(oncelog.ConsumerSettings{Topics: []string{"order"}})
	require.Equal(t, []uint64{1, 3, 4}, k.read(0, 3))
	require.Equal(t, []uint64{4, 6, 7, 9}, k.read(3, 4), "a part was read before")
	require.Equal(t, []uint64{9, 10, 12}, k.read(8, 9))
	require.Equal(t, []uint64{1, 3}, k.read(0, 2))
	require.Empty(t, k.read(12, 9))
	k.publish("order")
	require.Equal(t, []uint64{13}, k.read(12, 9), "an event that came later")

	k.put(oncelog.ConsumerSettings{Topics: []string{"mail"}})
	require.Equal(t, []uint64{2, 5, 8, 11}, k.read(0, 9), "other topics")
	k.put(oncelog.ConsumerSettings{Topics: []string{"order", "mail"}})
	require.Equal(t, []uint64{1, 2}, k.read(0, 2))
	k.trim("order")
	_, err := k.scan(t.Context(), k.FSM.Consumers().Find("c"), k.Store.RemovedEvents(), 0, 13, func(*oncelog.Delivery) bool { return true })
	require.ErrorIs(t, err, oncelog.ErrTrimmed, "what was read before is gone")
}

// A worker that is far behind the others reads the log on its own. The size of the shared events is
// limited.
func TestWhatMembersShareIsBounded(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.publish("order", "order", "order")
	k.put(oncelog.ConsumerSettings{})
	c, w := k.FSM.Consumers().Find("c"), k.windowOf("c")
	read := reading{selection: consumer.SelectionOf(&c.Settings)}
	for id := range uint64(100) {
		e := new(oncelog.Delivery)
		e.ID, e.Payload = id+1, make([]byte, maxWindowBytes/10)
		k.extend(w, &window{read: read, events: []*oncelog.Delivery{e}, from: id, to: id + 1, bytes: sizeOf(&e.Record)}, c)
	}
	require.LessOrEqual(t, len(w.events), 10)
	require.Equal(t, uint64(100), w.to)
	require.Equal(t, []uint64{1, 2}, k.read(0, 2))
	for _, name := range []string{"d", "e", "f", "g", "h"} {
		k.windowOf(name)
	}
	require.Len(t, k.windows, maxWindows)
}

// If a consumer is moved to a position before a removed event, it notices that, even if the events
// around it were read before.
func TestMovedToBeforeARemovedEvent(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	for _, topic := range []string{"mail", "order", "order"} {
		k.publish(topic)
	}
	k.trim("order")
	k.put(oncelog.ConsumerSettings{})
	_, ids := k.claim(wire.ClaimRequest{})
	require.Equal(t, []uint64{1, 3}, ids, "it was removed before the consumer began")
	_, err := k.SeekConsumer(t.Context(), "c", 1)
	require.NoError(t, err)
	_, err = k.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
}

// A worker whose lanes have few events reads many events of other lanes. It only keeps as many as
// the workers share.
func TestAReadKeepsFewEvents(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	k := newKeeper(t)
	const events = 64
	payload := []byte(`"` + strings.Repeat("x", maxWindowBytes/16) + `"`)
	for range events {
		k.publishPayload("order", payload)
	}
	k.put(oncelog.ConsumerSettings{})
	var read []weak.Pointer[byte]
	_, err := k.scan(t.Context(), k.FSM.Consumers().Find("c"), k.Store.RemovedEvents(), 0, events, func(e *oncelog.Delivery) bool {
		read = append(read, weak.Make(&e.Payload[0]))
		if len(read) == events {
			runtime.GC()
		}
		return true
	})
	require.NoError(t, err)
	kept := 0
	for _, p := range read {
		if p.Value() != nil {
			kept++
		}
	}
	require.Less(t, kept, events/2)
	require.Equal(t, []uint64{1, 2}, k.read(0, 2))
	require.Equal(t, []uint64{63, 64}, k.read(62, 2))
}

// While another worker reads for a long time, perhaps because the disk hangs, a worker gets the
// events that were read before. A worker that is up to date doesn't wait at all.
func TestAMemberDoesNotWaitForAnotherOnesRead(t *testing.T) {
	t.Parallel()
	k := newKeeper(t)
	k.readTime = 10 * time.Millisecond
	k.publish("order", "order")
	k.put(oncelog.ConsumerSettings{})
	require.Equal(t, []uint64{1, 2}, k.read(0, 9))
	k.publish("order")
	k.windowOf("c").turn <- struct{}{}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := k.FSM.Consumers().Find("c")
	reached, err := k.scan(ctx, c, k.Store.RemovedEvents(), 3, 3, func(*oncelog.Delivery) bool { return true })
	require.NoError(t, err)
	require.Equal(t, uint64(3), reached)
	got, err := k.Claim(ctx, "c", wire.ClaimRequest{Member: "m"})
	require.NoError(t, err)
	require.Len(t, got.Events, 2)
}

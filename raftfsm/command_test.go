package raftfsm

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

var (
	nodeA = uuid.MustParse("aaaaaaaa-aaaa-4aaa-8aaa-aaaaaaaaaaaa")
	nodeB = uuid.MustParse("bbbbbbbb-bbbb-4bbb-8bbb-bbbbbbbbbbbb")
	home  = uuid.MustParse("cccccccc-cccc-4ccc-8ccc-cccccccccccc")
)

// event returns an event with the given topic, event_id and payload.
func event(topic, id, payload string) oncelog.Event {
	return oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Unix(0, 1).UTC(), Payload: []byte(payload)}
}

func records(events ...oncelog.Event) []byte {
	var b []byte
	for i := range events {
		b = store.AppendRecord(b, &events[i])
	}
	return b
}

func batchOf(node uuid.UUID, run, number, oldestOpen uint64, events ...oncelog.Event) Batch {
	return Batch{
		Session: SessionID{Node: node, Run: run},
		Number:  number, OldestOpen: oldestOpen,
		Events: len(events), Records: records(events...),
	}
}

// command returns a batch in the format in which the leader writes it to the log.
func command(b Batch, at int64) []byte {
	data := EncodePublish(b, b.Records)
	if b.Operations != nil {
		data = EncodeOperations(b)
	}
	Stamp(data, at)
	return data
}

// published returns a batch of events in the format that earlier versions write.
func published(b Batch, at int64) []byte {
	mixed := command(b, at)
	data := append(mixed[:commandHeader:commandHeader], mixed[commandHeader+mixedHeader+partHeader:]...)
	data[1] = byte(KindPublish)
	seal(data)
	return data
}

func TestCommandGolden(t *testing.T) {
	t.Parallel()
	const (
		header = "0000" + "CRC-----" + "0102030405060708"
		batch  = "aaaaaaaaaaaa4aaa8aaaaaaaaaaaaaaa" + "0000000000000002" + "0000000000000003" + "0000000000000001" + "00000001" + "00000020"
	)
	for want, encode := range map[string]func(Batch, int64) []byte{
		"01" + "03" + header + "0000000000000000" + "01" + "00000050" + batch: command,
		"01" + "01" + header + batch:                                          published,
	} {
		data := encode(batchOf(nodeA, 2, 3, 1, event("t", "e", "{}")), 0x0102030405060708)
		got := hex.EncodeToString(data)
		require.Equal(t, want[:8], got[:8])
		require.Equal(t, want[16:], got[16:len(want)])

		c, err := Decode(data)
		require.NoError(t, err)
		require.Equal(t, Kind(data[1]), c.Kind)
		require.Equal(t, int64(0x0102030405060708), c.ProcessedAt)
		require.Equal(t, []Batch{batchOf(nodeA, 2, 3, 1, event("t", "e", "{}"))}, c.Batches)
	}
}

// During an upgrade, a leader gets batches in both formats.
func TestALeaderJoinsCommandsOfEarlierVersions(t *testing.T) {
	t.Parallel()
	batches := []Batch{batchOf(nodeA, 2, 3, 1, event("t", "e", "{}")), batchOf(nodeB, 1, 1, 1, event("t", "f", "{}")), batchOf(nodeA, 2, 4, 1, event("t", "g", "{}"))}
	joined := Join(published(batches[0], 1), command(batches[1], 1), published(batches[2], 1))
	Stamp(joined, 7)
	c, err := Decode(joined)
	require.NoError(t, err)
	require.Equal(t, batches, c.Batches)
}

func TestCommandOfALeader(t *testing.T) {
	t.Parallel()
	c, err := Decode(EncodeOpen(home))
	require.NoError(t, err)
	require.Equal(t, Command{Kind: KindOpen, Cluster: home}, c)
}

func TestCommandWithAnyBitFlippedIsRefused(t *testing.T) {
	t.Parallel()
	data := command(batchOf(nodeA, 1, 1, 1, event("topic", "id", `{"a":1}`)), 5)
	for bit := range len(data) * 8 {
		data[bit/8] ^= 1 << (bit % 8)
		_, err := Decode(data)
		require.ErrorIs(t, err, ErrBadCommand, "bit %d", bit)
		data[bit/8] ^= 1 << (bit % 8)
	}
	for n := range data {
		_, err := Decode(data[:n])
		require.ErrorIs(t, err, ErrBadCommand, "cut to %d bytes", n)
	}
}

func TestCommandNonsenseIsNamed(t *testing.T) {
	t.Parallel()
	good := func() []byte { return published(batchOf(nodeA, 1, 2, 1, event("t", "e", "{}")), 5) }
	for _, test := range []struct {
		name, want string
		spoil      func([]byte) []byte
	}{
		{"version", "version 9; this program knows version 1", func(d []byte) []byte { d[0] = 9; return d }},
		{"kind", "unknown kind 99", func(d []byte) []byte { d[1] = 99; seal(d); return d }},
		{"group", "group 256", func(d []byte) []byte { d[2] = 1; seal(d); return d }},
		{"checksum", "checksum is", func(d []byte) []byte { d[20]++; return d }},
		{"no batch", "no batch", func(d []byte) []byte { d = d[:commandHeader]; seal(d); return d }},
		{"number 0", "number 0", func(d []byte) []byte { d[47] = 0; seal(d); return d }},
		{"settled above the number", "settled", func(d []byte) []byte { d[55] = 3; seal(d); return d }},
		{"event count", "1 records where the header says 2", func(d []byte) []byte { d[59] = 2; seal(d); return d }},
		{"records too long", "records of", func(d []byte) []byte { d[63]++; seal(d); return d }},
		{"no part", "have no part", func(d []byte) []byte { d = d[:commandHeader]; d[1] = byte(KindMixed); seal(d); return d }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			_, err := Decode(test.spoil(good()))
			require.ErrorIs(t, err, ErrBadCommand)
			require.ErrorContains(t, err, test.want)
		})
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(command(batchOf(nodeA, 1, 1, 1, event("t", "e", "{}")), 5))
	f.Add(published(batchOf(nodeA, 1, 1, 1, event("t", "e", "{}")), 5))
	f.Add(EncodeOpen(home))
	operations := command(operationsOf(nodeA, 1, 1, 1, put(7, "seven"), remove(8)), 5)
	f.Add(operations)
	take := NewTakeLanes(consumer.Take{Name: "c", Member: "m", Through: 9, Lanes: []consumer.SeenLane{{Lane: 1, Done: 3}}})
	ack := NewAckClaim(consumer.Ack{Name: "c", Claim: 1, Steps: []consumer.Step{{Lane: 1, Seen: 3, Done: 4, Failed: 5, Reason: "no"}}})
	f.Add(command(operationsOf(nodeA, 1, 1, 1, take, ack, NewPutConsumer(consumer.Put{Name: "c"})), 5))
	f.Add(EncodeOperations(Batch{Number: 1, OldestOpen: 1, Operations: []Operation{
		NewPutConsumer(consumer.Put{Name: "c", Settings: oncelog.ConsumerSettings{Delay: time.Hour}}),
		NewAckClaim(consumer.Ack{Name: "c", Claim: 1, Steps: []consumer.Step{{Failed: 1, HasPause: true, Pause: 90_000, Aside: true}}}),
		NewAckClaim(consumer.Ack{Name: "c", Claim: 1, Steps: []consumer.Step{{Failed: 1, Until: 9}}, Postponed: []consumer.Postponement{{Refusal: "late"}}}),
		NewTakeLanes(consumer.Take{Name: "c", Redeliveries: []consumer.Redelivery{{ID: 1}}, Held: []uint8{3}}),
		NewWakeEvents(consumer.Wake{Name: "c", Version: 2, Events: []consumer.Postponed{{Attempts: 1}}, AreFirst: true}),
		NewClearReasons(consumer.Clear{Name: "c", Failures: []consumer.Failure{{ID: 1, Attempts: 2, At: 3}}}),
		NewPauseConsumer(consumer.Pause{Name: "c"}), NewRetryLetters(consumer.Retry{Name: "c", IDs: []uint64{1}}),
	}}))
	redelivery := NewTakeLanes(consumer.Take{Name: "c", Member: "m", Through: 9, Redeliveries: []consumer.Redelivery{{ID: 9, Attempts: 5}}, Gone: []uint64{8}})
	f.Add(command(operationsOf(nodeA, 1, 1, 1, redelivery, NewPutConsumer(consumer.Put{Name: "c", Tracks: true})), 5))
	f.Add(Join(operations, command(batchOf(nodeA, 1, 1, 1, event("t", "e", "{}")), 5), operations))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) >= commandHeader {
			seal(data) // otherwise this would only test the checksum
		}
		c, err := Decode(data)
		if err != nil {
			require.ErrorIs(t, err, ErrBadCommand)
			return
		}
		var again []byte
		switch c.Kind {
		case KindOpen:
			again = EncodeOpen(c.Cluster)
			Stamp(again, c.ProcessedAt)
		case KindPublish:
			if len(c.Batches) > 1 {
				return // published encodes one batch
			}
			again = published(c.Batches[0], c.ProcessedAt)
		case KindMixed, KindConsumers, KindRetries, KindSchemas, KindErasures, KindMeters, KindFilters, KindHolds, KindBalances,
			KindStatements, KindFunctions, KindEras, KindThresholds, KindNoticeRules, KindChanges, KindJobs, KindPostponed:
			if len(c.Batches) > 1 || c.Kind != KindOf(command(c.Batches[0], 0)) {
				return // command encodes one batch
			}
			if again = command(c.Batches[0], c.ProcessedAt); HasTick(again) {
				StampTick(again, c.Tick)
				Stamp(again, c.ProcessedAt)
			}
		}
		require.Equal(t, data, again)
	})
}

// This can't fail on 64-bit machines. "make test-32" runs it where an int has 32 bits.
func TestLengthsThatAreNegativeAsAnInt(t *testing.T) {
	t.Parallel()
	for _, length := range []uint32{1 << 31, math.MaxUint32} {
		for _, field := range []int{40, 44} { // the number of events, the length of the records
			data := published(batchOf(nodeA, 1, 1, 1, event("t", "e", "{}")), 5)
			binary.BigEndian.PutUint32(data[commandHeader+field:], length)
			seal(data)
			_, err := Decode(data)
			require.ErrorIs(t, err, ErrBadCommand)
		}
		const batch = mixedHeader + partHeader
		for _, field := range []int{mixedHeader + 1, batch + 40, batch + 44, batch + batchHeader + 5} {
			data := command(operationsOf(nodeA, 1, 1, 1, put(7, "x")), 5)
			binary.BigEndian.PutUint32(data[commandHeader+field:], length)
			seal(data)
			_, err := Decode(data)
			require.ErrorIs(t, err, ErrBadCommand)
		}
		state := make([]byte, sessionHeader)
		binary.BigEndian.PutUint32(state[sessionHeader-4:], length)
		_, err := decodeSessions(state)
		require.Error(t, err)
	}
}

package store

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// goldenEvent returns an event with the record
//
//	timestamp         hash              payload  t e s 0  topic eventid source payload
//	17979cfe362a0003  44136fa355b3678a  00000002 05020300 ...
func goldenEvent() *oncelog.Event {
	return &oncelog.Event{Topic: "order", EventID: "e1", Source: "src", Timestamp: time.Unix(0, 0x17979cfe362a0003).UTC(), Payload: []byte("{}")}
}

// goldenInstant is the timestamp of goldenEvent in the indexes.
const goldenInstant = "97979cfe362a0003"

const goldenRecord = "17979cfe362a0003" + "44136fa355b3678a" + "00000002" + "05020300" + "6f72646572" + "6531" + "737263" + "7b7d"

func TestRecordBytes(t *testing.T) {
	t.Parallel()
	got := AppendRecord([]byte("before"), goldenEvent())
	require.Equal(t, "before", string(got[:6]))
	require.Equal(t, goldenRecord, hex.EncodeToString(got[6:]))

	e := goldenEvent()
	e.Timestamp = time.Unix(0, -1)
	require.Equal(t, strings.Repeat("f", 16), hex.EncodeToString(AppendRecord(nil, e)[:8]), "before 1970")
}

func TestCountRecords(t *testing.T) {
	t.Parallel()
	one := AppendRecord(nil, goldenEvent())
	n, err := CountRecords(nil)
	require.NoError(t, err)
	require.Zero(t, n)
	n, err = CountRecords(bytes.Repeat(one, 3))
	require.NoError(t, err)
	require.Equal(t, 3, n)

	changed := func(at int, to byte) []byte {
		b := bytes.Clone(one)
		b[at] = to
		return b
	}
	for name, bad := range map[string][]byte{
		"cut header":      one[:layout.RecordHeader-1],
		"cut payload":     one[:len(one)-1],
		"no topic":        changed(20, 0),
		"no event id":     changed(21, 0),
		"no source":       changed(22, 0),
		"reserved byte":   changed(23, 1),
		"longer topic":    changed(20, 6),
		"payload too big": changed(16, 0xff),
	} {
		_, err := CountRecords(bad)
		require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
		_, err = CountRecords(append(bytes.Clone(one), bad...))
		require.ErrorContains(t, err, "byte 36", name)
	}
	_, err = CountRecords(append(bytes.Clone(one), 0))
	require.ErrorIs(t, err, oncelog.ErrCorrupt, "trailing byte")
	full := goldenEvent()
	full.Payload = bytes.Repeat([]byte("x"), oncelog.MaxPayloadBytes)
	n, err = CountRecords(AppendRecord(nil, full))
	require.NoError(t, err)
	require.Equal(t, 1, n)
	full.Payload = append(full.Payload, 'x')
	_, err = CountRecords(AppendRecord(nil, full))
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
}

// TestKeyspaceBytes checks every key and value that one batch writes. Another program computed the
// hashes from the layout in the package documentation.
func TestKeyspaceBytes(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	step := Step{Records: AppendRecord(nil, goldenEvent()), ProcessedAt: 0x1122, IDs: new(Range), Outcomes: new([]Outcome)}
	require.NoError(t, s.Write(RaftPosition{Index: 7, Term: 3}, []Step{step}, func() map[string][]byte {
		return map[string][]byte{"session": []byte("value")}
	}))

	got := make(map[string]string)
	_, err := view.Iterate(s.gen.db, &pebble.IterOptions{}, func(it *pebble.Iterator) (struct{}, error) {
		for ok := it.First(); ok; ok = it.Next() {
			got[hex.EncodeToString(it.Key())] = hex.EncodeToString(it.Value())
		}
		return struct{}{}, nil
	})
	require.NoError(t, err)
	u64 := func(n uint64) string { return hex.EncodeToString(binary.BigEndian.AppendUint64(nil, n)) }
	text := func(s string) string { return hex.EncodeToString([]byte(s)) }
	require.Equal(t, map[string]string{
		text("b") + u64(1): u64(0x1122) + "00000001" + "00000024" + goldenRecord,
		text("d") + "00000000" + "8b5cc4df7eec7d32a7814eca4af047ae": u64(1) + "44136fa355b3678a",
		text("t") + "00000000" + u64(1):                             "00000001" + "00000024" + goldenInstant + goldenInstant,
		text("o") + "00" + goldenInstant + u64(1):                   goldenInstant,
		text("ms"): "03" + u64(7) + u64(3) + u64(1) + u64(1) + u64(0) + u64(0) + u64(1) +
			"4518d98b7303ce3f3f64bad2a09eba36408188f7e7a451c394eae16d65c8c351",
		text("mt") + "00000000":      u64(1) + u64(36) + u64(1) + u64(1) + u64(0) + u64(0) + u64(0) + text("order"),
		text("mx") + text("session"): text("value"),
	}, got)
	digest := s.State().Digest
	require.Equal(t, "433d26069b11292e809b2ca840d1778f168fee93a8f950d34bde22210fc901bb", hex.EncodeToString(digest[:]))
}

func TestBlocksAreCutAlike(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	payload := func(n int) string { return `"` + strings.Repeat("x", n-2) + `"` }
	rest := layout.RecordHeader + len("a") + len("0") + len("test-a")
	publish(t, s,
		event("a", "0", payload(layout.MaxBlockBytes/2-rest)), event("a", "1", payload(layout.MaxBlockBytes/2-rest)), // fill a block
		event("a", "2", payload(layout.MaxBlockBytes)), // gets its own block
		event("a", "3", payload(10)))
	publish(t, s, event("a", "4", payload(10))) // another batch, so another block
	var firsts []uint64
	require.NoError(t, s.reads.VisitBlocks(s.gen.blocks, 1, 5, func(b layout.Block) bool {
		firsts = append(firsts, b.First)
		return false
	}))
	require.Equal(t, []uint64{1, 3, 4, 5}, firsts)
}

func TestDecodeBlockRefusesWhatPutBlockNeverMakes(t *testing.T) {
	t.Parallel()
	one := layout.Record(AppendRecord(nil, goldenEvent()))
	good := make([]byte, layout.BlockLen([]layout.Record{one, one}))
	layout.PutBlock(good, 5, []layout.Record{one, one})
	b, err := layout.DecodeBlock(10, good)
	require.NoError(t, err)
	require.Equal(t, uint64(11), b.Last())
	found := b.At(1)
	require.Equal(t, oncelog.Record{ID: 11, Event: *goldenEvent(), ProcessedAt: time.Unix(0, 5).UTC()}, found.Event())

	change := func(at int, to byte) []byte {
		b := bytes.Clone(good)
		b[at] = to
		return b
	}
	for name, bad := range map[string][]byte{
		"empty":       {},
		"cut":         good[:len(good)-1],
		"longer":      append(bytes.Clone(good), 0),
		"no events":   change(11, 0),
		"one event":   change(11, 1),
		"more events": change(11, 3),
		"many events": change(8, 0xff),
		"other end":   change(layout.BlockHeader+3, 35),
		"bad record":  change(layout.BlockHeader+8+23, 1),
	} {
		_, err := layout.DecodeBlock(10, bad)
		require.ErrorIs(t, err, oncelog.ErrCorrupt, name)
	}
	_, err = layout.DecodeBlock(0, good)
	require.ErrorIs(t, err, oncelog.ErrCorrupt, "ids begin at 1")
	_, err = layout.DecodeBlock(1<<64-1, good)
	require.ErrorIs(t, err, oncelog.ErrCorrupt, "ids end")
}

func TestCurrent(t *testing.T) {
	t.Parallel()
	p := current{generation: 12, durable: RaftPosition{Index: 1042, Term: 3}}
	require.Equal(t, "gen-000012\ndurable 1042 3\ncrc32c 3c13dc45\n", p.encode())
	got, err := decodeCurrent(p.encode())
	require.NoError(t, err)
	require.Equal(t, p, got)
	for i := range p.encode() {
		bad := []byte(p.encode())
		bad[i] ^= 1
		_, err := decodeCurrent(string(bad))
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
	}
	_, err = decodeCurrent(p.encode() + "\n")
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
}

func TestAppliedStateOfAnotherVersion(t *testing.T) {
	t.Parallel()
	a := appliedState{Counters: Counters{Received: 3, Unique: 2, Duplicates: 1}}
	b := a.encode()
	got, err := decodeAppliedState(b)
	require.NoError(t, err)
	require.Equal(t, a, got)

	for version, want := range map[byte]string{
		2:  "unknown format version 2, from before the first release; this program knows 3 and converts no older one",
		17: "unknown format version 17; this program knows 3 to 16",
	} {
		b[0] = version
		_, err = decodeAppliedState(b)
		require.ErrorIs(t, err, ErrFormat)
		require.EqualError(t, err, want)
	}
	a.Unique++
	_, err = decodeAppliedState(a.encode())
	require.ErrorIs(t, err, oncelog.ErrCorrupt, "the counters do not add up")
	_, err = decodeAppliedState(b[:10])
	require.Error(t, err)
}

// FuzzCountRecords checks that accepted records can be split and joined again.
func FuzzCountRecords(f *testing.F) {
	one := AppendRecord(nil, goldenEvent())
	f.Add([]byte{})
	f.Add(one)
	f.Add(append(bytes.Clone(one), one...))
	f.Add(one[:30])
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := CountRecords(b)
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			return
		}
		var again []byte
		for range n {
			r, err := layout.FirstRecord(b[len(again):])
			require.NoError(t, err)
			topic, eventID, source := r.Ends()
			again = append(again, r[:layout.RecordHeader]...)
			again = append(again, r.Topic()...)
			again = append(again, r.EventID()...)
			again = append(again, r.Source()...)
			again = append(again, r[source:]...)
			require.Less(t, topic, eventID)
		}
		require.Equal(t, b, append([]byte{}, again...)[:len(b)])
	})
}

// FuzzDecodeBlock checks that layout.DecodeBlock accepts only what layout.PutBlock, layout.ShrinkValue and runs encode.
func FuzzDecodeBlock(f *testing.F) {
	one := layout.Record(AppendRecord(nil, goldenEvent()))
	good := make([]byte, layout.BlockLen([]layout.Record{one, one}))
	layout.PutBlock(good, 5, []layout.Record{one, one})
	f.Add(uint64(1), good)
	f.Add(uint64(1), good[:40])
	whole, err := layout.DecodeBlock(1, good)
	require.NoError(f, err)
	f.Add(uint64(1), layout.ShrinkValue(good, whole, []layout.Record{nil, one}))
	f.Add(uint64(1), layout.ShrinkValue(good, whole, []layout.Record{nil, nil}))
	f.Add(uint64(1), (&layout.Run{IDs: 1 << 40, Blocks: 1 << 33, After: layout.Chain{1}}).Encode())
	f.Fuzz(func(t *testing.T, first uint64, value []byte) {
		b, err := layout.DecodeBlock(first, value)
		if err != nil {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			return
		}
		if b.IsRun() {
			require.Equal(t, value, new(b.Run()).Encode())
			return
		}
		var all []layout.Record
		for i := range b.Len() {
			all = append(all, b.Record(i))
		}
		for i := range b.Events() {
			found := b.At(i)
			require.Equal(t, first+uint64(i), found.Event().ID)
		}
		again := make([]byte, layout.BlockLen(all))
		layout.PutBlock(again, b.ProcessedAt, all)
		if b.IsRewritten() {
			again = layout.ShrinkValue(nil, b, all)
		}
		require.Equal(t, value, again)
	})
}

// FuzzDecodeCurrent checks that decodeCurrent accepts only what encode returns.
func FuzzDecodeCurrent(f *testing.F) {
	f.Add(current{generation: 1}.encode())
	f.Add("gen-1\ndurable 0 0\ncrc32c 00000000\n")
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := decodeCurrent(text); err == nil {
			require.Equal(t, text, p.encode())
		}
	})
}

// Earlier programs refuse version 6, whether or not the store has meters.
func TestAStepRaisesTheVersion(t *testing.T) {
	t.Parallel()
	s, err := Open(t.TempDir(), Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	for i, step := range []Step{{Version: 6}, {}} {
		require.NoError(t, s.Write(RaftPosition{Index: uint64(i + 1), Term: 1}, []Step{step}, func() map[string][]byte { return nil }))
		require.EqualValues(t, 6, s.applied.encode()[0])
	}
	for _, meters := range []uint64{0, 7} {
		a := appliedState{raised: 6, lastMeter: meters, meters: meters}
		decoded, err := decodeAppliedState(a.encode())
		require.NoError(t, err)
		require.Equal(t, a, decoded)
	}
}

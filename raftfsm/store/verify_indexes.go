package store

import (
	"context"
	"fmt"
	"math/bits"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

const (
	// auditRanges is the number of an indexAudit's sums. With more, it takes fewer lookups to name a difference.
	auditRanges = 1 << 14
	// lingeringIDs is the width of an indexAudit's window, which then takes up to 32 MiB.
	lingeringIDs = 1 << 28
)

// indexAudit compares the dedup index, the topic index and the time index with the blocks. They are sorted
// differently, but a sum doesn't depend on the order. So it adds the hash of each entry that a block requires, and
// subtracts the hash of each entry that exists. Each range of ids has its own sum, which must end at zero. If
// one doesn't, lookups in that range name the event.
//
// A dedup key outlives its record, and only counts in the sums while the record is readable.
type indexAudit struct {
	db       pebble.Reader
	sum      *summary
	liveKeys uint64
	// An id belongs to sums[id>>shift].
	sums  [auditRanges]uint64
	shift int
	// lingering has the events that are removed or erased, but whose records are still readable. Only the blocks
	// show which ones these are.
	lingering idWindow
	// topics has the current block's entries by topic, and inBlock lists the topics that have one.
	topics  []layout.TopicEntry
	inBlock []uint32
}

func newIndexAudit(db pebble.Reader, sum *summary) *indexAudit {
	return &indexAudit{
		db: db, sum: sum, liveKeys: sum.liveKeys(), shift: bits.Len64(sum.applied.Unique / auditRanges),
		lingering: idWindow{width: lingeringIDs}, topics: make([]layout.TopicEntry, len(sum.topics)),
	}
}

// rangeOf returns the index of an id's sum. A corrupted entry can have any id.
func (x *indexAudit) rangeOf(id uint64) uint64 { return min(id>>x.shift, auditRanges-1) }

// expect adds an entry that the event or the block with this id requires.
func (x *indexAudit) expect(id uint64, key, value []byte) {
	x.sums[x.rangeOf(id)] += hashEntry(key, value)
}

// found subtracts an entry that refers to the event or the block with this id.
func (x *indexAudit) found(id uint64, key, value []byte) {
	x.sums[x.rangeOf(id)] -= hashEntry(key, value)
}

// isKept reports whether an event is neither removed nor erased.
func (x *indexAudit) isKept(topic uint32, id uint64) bool {
	return id > x.sum.horizon.LastRemoved(topic) && !x.sum.horizon.Erased.Has(id)
}

// expectRecord adds the next record of the current block.
func (x *indexAudit) expectRecord(ctx context.Context, id uint64, topic uint32, r layout.Record) error {
	if x.topics[topic].Events == 0 {
		x.inBlock = append(x.inBlock, topic)
	}
	x.topics[topic].Add(r)
	k, ok := x.sum.keyOf(id, topic, r)
	if !ok {
		return nil
	}
	key := k.Encode()
	var value [dedup.ValueLen]byte
	dedup.Value{ID: id, Payload: r.PayloadHash()}.Put(value[:])
	x.expect(id, key[:], value[:])
	if x.isKept(topic, id) {
		return nil
	}
	if !x.lingering.fits(id) {
		if err := x.findLingering(ctx); err != nil {
			return err
		}
	}
	x.lingering.add(id)
	return nil
}

// findLingering makes room in the window, at the cost of an extra pass over the dedup index.
func (x *indexAudit) findLingering(ctx context.Context) error {
	defer x.lingering.clear()
	var keys uint64
	progress := func() (string, uint64, uint64) {
		return "verifying the keys of removed events", keys, x.liveKeys
	}
	return visitEntries(ctx, x.db, layout.KeysOf(kindDedup), progress, func(key, value []byte) error {
		v, err := dedup.ParseValue(value)
		if err != nil || v.IsRefused() {
			return err
		}
		keys++
		if x.lingering.has(v.ID) {
			x.found(v.ID, key, value)
		}
		return nil
	})
}

// expectBlock ends the current block, which begins with first.
func (x *indexAudit) expectBlock(first uint64, spans []layout.Span) {
	for _, topic := range x.inBlock {
		var key [layout.TopicKeyLen]byte
		var value [layout.TopicValueLen]byte
		layout.PutTopicKey(key[:], topic, first)
		x.topics[topic].Put(value[:])
		x.expect(first, key[:], value[:])
		x.topics[topic] = layout.TopicEntry{}
	}
	x.inBlock = x.inBlock[:0]
	for _, s := range spans {
		var key [layout.TimeKeyLen]byte
		var value [layout.TimeValueLen]byte
		layout.TimeEntry{Span: s, First: first}.Put(key[:], value[:])
		x.expect(first, key[:], value[:])
	}
}

// compare returns an error unless the indexes had exactly the expected entries.
func (x *indexAudit) compare(ctx context.Context) error {
	var surplus error
	for i, sum := range &x.sums {
		if sum == 0 {
			continue
		}
		from, end := uint64(i)<<x.shift, uint64(i+1)<<x.shift
		if err := x.lookUpRange(ctx, from, end); err != nil {
			return err
		}
		// Nothing is missing here. But if an entry has a wrong id, a later range lacks it, and can name its event.
		surplus = fmt.Errorf("%w: an index has a surplus entry for the events %d to %d", oncelog.ErrCorrupt, from, end-1)
	}
	return surplus
}

// lookUpRange calls lookUpBlock for the blocks with the ids from from up to end.
func (x *indexAudit) lookUpRange(ctx context.Context, from, end uint64) error {
	blocks := &pebble.IterOptions{LowerBound: layout.BlockKey(0), UpperBound: layout.BlockKey(end)}
	_, err := view.Iterate(x.db, blocks, func(it *pebble.Iterator) (none struct{}, err error) {
		// The range may begin within a block, or before the first one.
		ok := it.SeekLT(layout.BlockKey(from + 1))
		if !ok && it.Error() == nil {
			ok = it.First()
		}
		for ; ok; ok = it.Next() {
			b, err := layout.CurrentBlock(it)
			if err != nil {
				return none, err
			}
			if err := ReportProgress(ctx, "locating a difference", max(b.First, from)-from, end-from); err != nil {
				return none, err
			}
			if err := x.lookUpBlock(b); err != nil {
				return none, err
			}
		}
		return none, nil
	})
	return err
}

// lookUpBlock checks that the dedup index contains each record of a block with its id and payload,
// and that the topic index and the time index contain the block with the right values.
func (x *indexAudit) lookUpBlock(b layout.Block) error {
	topics := make(map[uint32]layout.TopicEntry)
	for i, r := range b.Events() {
		id := b.First + uint64(i)
		topic := x.sum.topicIDs[string(r.Topic())]
		e := topics[topic]
		e.Add(r)
		topics[topic] = e
		k, ok := x.sum.keyOf(id, topic, r)
		if !ok {
			continue
		}
		key := k.Encode()
		v, err := getKey(x.db, key[:], dedup.ParseValue)
		if err != nil {
			return fmt.Errorf("event %d: dedup index: %w", id, err)
		}
		if v.ID != id || v.Payload != r.PayloadHash() {
			return fmt.Errorf("%w: event %d: the dedup index says event %d", oncelog.ErrCorrupt, id, v.ID)
		}
	}
	for topic, want := range topics {
		got, err := getKey(x.db, layout.TopicKey(topic, b.First), layout.ParseTopicEntry)
		if err != nil {
			return fmt.Errorf("block %d: topic index: %w", b.First, err)
		}
		if got != want {
			return fmt.Errorf("%w: block %d has of topic %q %+v; the topic index says %+v",
				oncelog.ErrCorrupt, b.First, x.sum.topics[topic].Name, want, got)
		}
	}
	for _, s := range layout.AppendSpans(nil, b.AppendTimes(nil)) {
		key := layout.TimeKey(s.Class(), s.Least, b.First)
		got, err := getKey(x.db, key, func(value []byte) (layout.TimeEntry, error) {
			return layout.ParseTimeEntry(key, value)
		})
		if err != nil {
			return fmt.Errorf("block %d: index of time: %w", b.First, err)
		}
		if got.Span != s {
			return fmt.Errorf("%w: block %d has events from %v to %v; the index of time says to %v",
				oncelog.ErrCorrupt, b.First, s.Least, s.Greatest, got.Greatest)
		}
	}
	return nil
}

// idWindow is a set of ids that are less than width apart. It has a bit for each id from first on.
type idWindow struct {
	first, width uint64
	words        []uint64
}

func (w *idWindow) fits(id uint64) bool { return len(w.words) == 0 || id-w.first < w.width }
func (w *idWindow) clear()              { w.words = w.words[:0] }

// add adds an id, which must fit, and be higher than all others.
func (w *idWindow) add(id uint64) {
	if len(w.words) == 0 {
		w.first = id
	}
	bit := id - w.first
	for uint64(len(w.words)) <= bit/64 {
		w.words = append(w.words, 0)
	}
	w.words[bit/64] |= 1 << (bit % 64)
}

func (w *idWindow) has(id uint64) bool {
	bit := id - w.first // wraps around for a lower id
	return bit/64 < uint64(len(w.words)) && w.words[bit/64]&(1<<(bit%64)) != 0
}

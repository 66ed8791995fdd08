package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// Outcome is the result for one event or hold of a batch. A hold whose key is stored or refused has the
// outcome of a repeated event. Any other hold is granted unless Refusal is set.
type Outcome struct {
	// ID is the id of the stored event. With [meter.OtherHolder], it repeats HeldMillis, for programs
	// that are older than that field.
	ID uint64
	// Duplicate means that the event was already stored under ID.
	Duplicate bool
	// Conflict means that the event is a duplicate whose payload differs from the stored one.
	Conflict bool
	// Refusal is set if the event, or an earlier one with its key, didn't pass a limit. ID is then 0.
	Refusal Refusal
	// HeldMillis is how many milliseconds the other holder has left, with [meter.OtherHolder].
	HeldMillis uint32
	// Totals has the encoded figures of the event's limits, which [Outcome.Figures] decodes.
	Totals string
}

// IsRefused reports whether the event was refused.
func (o *Outcome) IsRefused() bool { return o.Refusal.Reason != 0 }

// slot contains what the transaction knows about one dedup key. If the id is 0, no event with this
// key is stored.
type slot struct {
	key dedupKey
	stored
	// fresh means that this transaction stores or refuses the event.
	fresh bool
	// noted means that noteRefusals has seen the refusal in this transaction.
	noted bool
	// recall is the number of the last recall that found the key.
	recall uint32
}

// assignSlots sorts the keys and assigns equal keys to the same slot.
func (t *txn) assignSlots() {
	slices.SortFunc(t.keys, func(a, b stagedKey) int { return a.compare(b.dedupKey) })
	for _, k := range t.keys {
		n := len(t.slots)
		if n == 0 || t.slots[n-1].key != k.dedupKey {
			t.slots = append(t.slots, slot{key: k.dedupKey})
			n++
		}
		t.events[k.event].slot = uint32(n - 1)
	}
}

// lookUpSlots fills in the slots whose keys are stored. It must read the durable position before it
// reads the tables: recent drops the keys up to that position, and the tables contain all of them.
func (t *txn) lookUpSlots() error {
	s := t.store
	if s.flushed.Swap(false) {
		p, _, err := s.durableMeta(t.gen, "")
		if err != nil {
			return err
		}
		s.recent.dropDurable(p.Index)
	}
	tables := dedupTables{gen: t.gen}
	var err error
	for i := range t.slots {
		v := &t.slots[i]
		if s.filter.excludes(v.key) {
			continue
		}
		if v.stored, err = s.find(v.key, &tables); err != nil {
			break
		}
	}
	return tables.close(err)
}

// decide determines the outcome of each event of a batch, in order. The first event with a key is
// stored under the next id, unless a limit refuses it. Every other event with that key is a duplicate,
// or refused too. decide also returns the new ids.
func (t *txn) decide(events []stagedEvent, batchLimits meter.Limits, processedAt int64) (Range, []Outcome) {
	given := Range{First: t.applied.Unique + 1}
	outcomes := make([]Outcome, len(events))
	var seen Counters
	for i, e := range events {
		v, o := &t.slots[e.slot], &outcomes[i]
		limits := t.nextLimits(&batchLimits)
		// A refusal's mark isn't 0 either, so a refused event stays refused even if it would fit now.
		if v.id != 0 {
			*o = t.repeat(v.stored, e.record, limits)
			seen.addRepeated(o)
			continue
		}
		// The event's own hold ends first, so that it doesn't count against the event's limits.
		if t.meters.holds.Open() > 0 {
			t.meters.holds.Settle(t.holdKey(e))
		}
		id := given.First + seen.Unique
		// A limit needs a decision even if the last meter is gone, or its event would be stored unchecked.
		if len(t.meters.all) > 0 || len(limits) > 0 {
			o.Refusal = t.admit(id, e.record, limits, processedAt)
			o.Totals = t.encodeFigures(limits)
		}
		// The key is written for a refusal too, so that each retry gets the same answer.
		v.fresh = true
		if o.IsRefused() {
			v.stored = o.Refusal.mark()
			continue
		}
		v.stored = stored{id: id, payload: e.record.payloadHash()}
		o.ID = id
		seen.Received++
		seen.Unique++
		t.addToBlock(id, e, processedAt)
	}
	// A block ends with its batch. Nodes divide the log into transactions differently, but must all write the
	// same blocks.
	t.closeBlock(processedAt)
	t.applied.add(seen)
	given.Count = seen.Unique
	return given, outcomes
}

// recall returns the same outcomes for a batch as the decide that stored it, except that the totals
// are the current ones. first is the range of ids that the batch stored. recall doesn't change the
// state or the counters.
func (t *txn) recall(events []stagedEvent, batchLimits meter.Limits, first Range) ([]Outcome, error) {
	t.recalls++
	outcomes := make([]Outcome, len(events))
	for i, e := range events {
		v := &t.slots[e.slot]
		if v.id == 0 {
			return nil, fmt.Errorf("%w: event %d of a batch applied before is not stored", oncelog.ErrCorrupt, i)
		}
		outcomes[i] = t.repeat(v.stored, e.record, t.nextLimits(&batchLimits))
		// If the batch has a key twice, only the first event was stored, and the second stays a duplicate.
		if first.contains(v.id) && v.recall != t.recalls {
			outcomes[i].Duplicate, outcomes[i].Conflict = false, false
		}
		v.recall = t.recalls
	}
	return outcomes, nil
}

// repeat returns the outcome of an event whose key is stored. Its limits only select the totals.
func (t *txn) repeat(v stored, r rawRecord, limits []meter.Limit) Outcome {
	o := known(v, r, t.erased)
	if len(limits) > 0 {
		t.measure(r)
		o.Totals = t.encodeFigures(limits)
	}
	return o
}

// known returns the outcome of an event whose key is stored. An erased event never conflicts,
// because a publisher could then test guesses of its payload.
func known(v stored, r rawRecord, erased ErasedSet) Outcome {
	if v.isRefused() {
		return Outcome{Refusal: v.refusal()}
	}
	return Outcome{ID: v.id, Duplicate: true, Conflict: v.payload != r.payloadHash() && !erased.Has(v.id)}
}

// Lookup returns the outcome that publishing an event would have if its key is stored, even if it
// was refused, or removed or erased since. Otherwise, found is false. Lookup doesn't count the event.
func (s *Store) Lookup(e *oncelog.Event) (o Outcome, found bool, err error) {
	gen, err := s.borrow()
	if err != nil {
		return o, false, err
	}
	defer s.genMu.RUnlock()
	r := rawRecord(AppendRecord(nil, e))
	s.stateMu.RLock()
	topic, exists := s.topicIDs[e.Topic]
	s.stateMu.RUnlock()
	if !exists {
		return o, false, nil
	}
	var key [dedupKeyLen]byte
	newDedupKey(topic, r.eventID()).put(key[:])
	value, closer, err := gen.db.Get(key[:])
	if errors.Is(err, pebble.ErrNotFound) {
		return o, false, nil
	}
	if err != nil {
		return o, false, readError(err)
	}
	v, err := parseStored(value)
	if err = errors.Join(err, closer.Close()); err != nil {
		return o, false, err
	}
	return known(v, r, s.Erased()), true, nil
}

// find returns what is stored under a key that the filter doesn't exclude.
func (s *Store) find(k dedupKey, tables *dedupTables) (stored, error) {
	if v, ok := s.locality.find(k); ok {
		return v, nil
	}
	if v, ok := s.recent.find(k); ok {
		return v, nil
	}
	v, err := tables.find(k)
	if err != nil {
		return v, err
	}
	// This is an old duplicate, and its neighbors may be repeated next. A refused event has no block.
	if v.id != 0 && !v.isRefused() && s.locality.shouldRead(v.id) {
		err = tables.gen.visitBlock(v.id, func(b block) { s.locality.add(b, s.topicIDs) })
		if errors.Is(err, errRemoved) {
			err = nil // the event was removed, but its dedup key is kept
		}
	}
	return v, err
}

// dedupTables looks up keys in the dedup index on disk, as it was at the first lookup. It skips the
// memtables, because recentKeys contains their keys.
type dedupTables struct {
	gen *generation
	it  *pebble.Iterator
}

// find returns what is stored under k. It's fastest if keys are looked up in order.
func (d *dedupTables) find(k dedupKey) (stored, error) {
	if d.it == nil {
		onDisk := keysOf(kindDedup)
		// By default, Pebble skips the last level's filters, and would read a table block for an absent key.
		onDisk.OnlyReadGuaranteedDurable, onDisk.UseL6Filters = true, true
		var err error
		if d.it, err = d.gen.db.NewIter(onDisk); err != nil {
			return stored{}, err
		}
	}
	var key [dedupKeyLen]byte
	k.put(key[:])
	if !d.it.SeekPrefixGE(key[:]) {
		return stored{}, d.it.Error()
	}
	value, err := d.it.ValueAndErr()
	if err != nil {
		return stored{}, err
	}
	return parseStored(value)
}

// close closes the iterator. It joins err, the error of the last lookup, with the iterator's own
// error.
func (d *dedupTables) close(err error) error {
	if d.it != nil {
		err = errors.Join(err, d.it.Close())
	}
	return readError(err)
}

const (
	// localityKeys is the maximum number of cached events, at about 80 bytes each.
	localityKeys = 1 << 15
	// localityMarks is how many neighborhoods are counted at the same time. A neighborhood is a
	// range of localitySpan ids.
	localityMarks = 1 << 6
	localitySpan  = 1 << 6
	// localityLookUps is how many lookups must lead to a neighborhood before its block is read.
	// With two, random lookups would read too many blocks while the store is small.
	localityLookUps = 3
	// localityCredit is how many misses one hit makes up for.
	localityCredit = 1 << 4
)

// localityCache speeds up the duplicate check when old events are published again. A publisher
// usually repeats old events in the order in which they were stored. So after a few lookups have
// led to ids close together, the cache reads the block with these ids. That answers the next
// hundreds of lookups, each of which would otherwise read a block of a table.
//
// Zhu, Li and Patterson, "Avoiding the Disk Bottleneck in the Data Domain Deduplication File
// System" (FAST 2008), call this locality preserved caching.
//
// Stored events never change, so an entry stays valid as long as the database exists, and may be
// dropped at any time.
type localityCache struct {
	// young receives the events that are read. When it's full, old is dropped and young becomes
	// old.
	young, old map[dedupKey]stored
	// marks counts the lookups in the tables by neighborhood. A neighborhood's index is its number
	// modulo localityMarks.
	marks [localityMarks]localityMark
	// credit is how many more misses are allowed. When it reaches zero, the cache is emptied, so
	// that it doesn't slow down events in random order.
	credit int
}

type localityMark struct {
	// neighbourhood is the neighborhood's number. The first one is 1.
	neighbourhood uint64
	// lookUps is how many lookups led to this neighborhood.
	lookUps int
}

func (r *localityCache) find(k dedupKey) (stored, bool) {
	if r.credit == 0 {
		return stored{}, false
	}
	v, ok := r.young[k]
	if !ok {
		v, ok = r.old[k]
	}
	if ok {
		r.credit = min(r.credit+localityCredit, localityKeys)
		return v, true
	}
	r.credit--
	if r.credit == 0 {
		r.young, r.old = nil, nil
	}
	return v, false
}

// shouldRead records that a lookup in the tables found id. It reports whether enough lookups led to
// nearby ids to make it worth reading the block.
func (r *localityCache) shouldRead(id uint64) bool {
	// The numbers start at 1, because 0 stands for an unused mark.
	n := id/localitySpan + 1
	mark := &r.marks[n%localityMarks]
	if mark.neighbourhood != n {
		*mark = localityMark{neighbourhood: n}
	}
	mark.lookUps++
	if mark.lookUps < localityLookUps {
		return false
	}
	*mark = localityMark{}
	return true
}

// add caches the events of a block.
func (r *localityCache) add(b block, topicIDs map[string]uint32) {
	if len(r.young)+b.len() > localityKeys/2 {
		r.young, r.old = r.old, r.young
		clear(r.young)
	}
	if r.young == nil {
		r.young = make(map[dedupKey]stored)
	}
	for i, e := range b.events() {
		// A purge has overwritten the event_id, so only the tables still know the key.
		if e.isBlank() {
			continue
		}
		k := newDedupKey(topicIDs[string(e.topic())], e.eventID())
		r.young[k] = stored{id: b.first + uint64(i), payload: e.payloadHash()}
	}
	// Without credit, find wouldn't even look at the new entries.
	r.credit = min(r.credit+b.len(), localityKeys)
}

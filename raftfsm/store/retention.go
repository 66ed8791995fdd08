package store

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// Keep defines which events of a topic retention keeps. It removes events beyond any of the limits,
// but only in whole blocks, so it never keeps less than the limits require.
type Keep struct {
	// Events and Bytes are how many events, and how many bytes of records, are kept. 0 means no
	// limit.
	Events, Bytes uint64
	// From is the id of the first event that is young enough. [Store.FirstSince] returns it.
	From uint64
}

// exceeded reports whether to remove the block that begins with the id first. events and bytes are
// what would be left after it.
func (k *Keep) exceeded(first, events, bytes uint64) bool {
	return first < k.From || k.Events > 0 && events >= k.Events || k.Bytes > 0 && bytes >= k.Bytes
}

// PlanTrims returns the trims for up to most topics that exceed their limits. It calls keep with a
// topic's name to get the limits. Apply the trims in a [Step]. The cost grows with the number of
// topics and the amount of data to remove.
func (s *Store) PlanTrims(ctx context.Context, most int, keep func(topic string) Keep) ([]Trim, error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.genMu.RUnlock()
	var trims []Trim
	for id := uint32(0); len(trims) < most; id++ {
		t, ok := s.topicAt(id)
		if !ok {
			break
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		cut, err := gen.planTrim(id, &t, keep(t.name))
		if errors.Is(err, errRemoved) {
			break // another leader's trim was applied first
		}
		if err != nil {
			return nil, err
		}
		if cut.Last > t.removed.Last {
			trims = append(trims, cut)
		}
	}
	return trims, nil
}

// topicAt returns a topic by its id.
func (s *Store) topicAt(id uint32) (topic, bool) {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	if int(id) >= len(s.topics) {
		return topic{}, false
	}
	return s.topics[id], true
}

// planTrim returns the trim for a topic. If there's nothing to remove, its Last is the topic's last
// removed event.
func (g *generation) planTrim(id uint32, t *topic, keep Keep) (cut Trim, err error) {
	cut = Trim{Topic: id, Removed: t.removed}
	// Removing a block removes at least one event. If that alone is too much, there's nothing to
	// do.
	if t.first == 0 || !keep.exceeded(t.first, t.count-t.removed.Events-1, t.bytes-t.removed.Bytes-1) {
		return cut, nil
	}
	var last, next uint64 // the last block that is removed and the first one that is kept
	// The index is read after the topic's counters, so it contains all blocks that they count.
	ofTopic := &pebble.IterOptions{LowerBound: topicKey(id, 0), UpperBound: topicKey(id+1, 0)}
	_, err = iterate(g.db, ofTopic, func(it *pebble.Iterator) (none struct{}, err error) {
		// The topic's first event may be in the middle of a block, whose entry then has a lower id.
		for ok := it.SeekLT(topicKey(id, t.first+1)); ok; ok = it.Next() {
			_, first, err := parseTopicKey(it.Key())
			// The counters in t don't include newer blocks, so subtracting those could wrap around.
			if err != nil || first > t.last {
				return none, err
			}
			if first <= t.removed.Last {
				return none, errRemoved // a trim was applied since the counters were read
			}
			e, err := currentTopicEntry(it)
			if err != nil {
				return none, err
			}
			events, bytes := cut.Events+uint64(e.events), cut.Bytes+uint64(e.bytes)
			if !keep.exceeded(first, t.count-events, t.bytes-bytes) {
				next = first
				return none, nil
			}
			cut.Events = events
			cut.Bytes = bytes
			last = first
		}
		return none, nil
	})
	if err != nil || last == 0 {
		return cut, err
	}
	// A trim names exact events, but the index only knows their blocks.
	_, cut.Last, err = g.eventsOf(t.name, last)
	if err != nil || next == 0 {
		return cut, err
	}
	cut.First, _, err = g.eventsOf(t.name, next)
	return cut, err
}

// eventsOf returns the ids of a topic's first and last event in the block that begins with at.
func (g *generation) eventsOf(topic string, at uint64) (first, last uint64, err error) {
	err = g.visitBlock(at, func(b block) {
		for i, r := range b.events() {
			if string(r.topic()) == topic {
				last = b.first + uint64(i)
				first = cmp.Or(first, last)
			}
		}
	})
	return first, last, err
}

// FirstSince returns the id of the first event that was processed at this time or later, in
// nanoseconds since 1970. If there's no such event, it returns the id that the next event will get.
// Events are processed in the order of their ids.
func (s *Store) FirstSince(processedAt int64) (uint64, error) {
	gen, err := s.borrow()
	if err != nil {
		return 0, err
	}
	defer s.genMu.RUnlock()
	r, hi := reader{gen: gen}, s.LastID()+1
	_, err = r.over(kindBlock) // from here on, r sees all events below hi, whatever is deleted
	if err != nil {
		return 0, r.close(err)
	}
	lo := max(1, gen.floor.Load())
	for lo < hi {
		b, err := r.block(lo + (hi-lo)/2)
		if err != nil {
			return 0, r.close(err)
		}
		if b.processedAt >= processedAt {
			hi = b.first
		} else {
			lo = b.last() + 1
		}
	}
	return lo, r.close(nil)
}

// Removed describes the events that retention has removed from a topic. They are the topic's oldest
// events.
type Removed struct {
	// Last is the id of the last removed event, or 0 if there are none.
	Last uint64
	// Events is the number of removed events, and Bytes the size of their records.
	Events, Bytes uint64
}

// Trim removes the oldest events of a topic. Their dedup keys stay, so the events are still
// duplicates if they are published again.
type Trim struct {
	// Topic is the id of the topic.
	Topic uint32
	// Removed describes all removed events after this trim, including those of earlier trims.
	Removed
	// First is the id of the first event that is kept, or 0 if no event is.
	First uint64
}

// trim applies a trim. It does nothing if the trim no longer fits, because the topic has changed
// since [Store.PlanTrims] returned it: another trim has removed as much, or a new event was stored
// although none was to be kept.
func (t *txn) trim(cut Trim) error {
	// All nodes apply the same trim, so a panic over an unknown topic would stop them all.
	if int(cut.Topic) >= len(t.topics.known)+len(t.topics.fresh) {
		return nil
	}
	v := t.topics.touch(cut.Topic)
	keepsNone := cut.First == 0 && cut.Last == v.last && cut.Events == v.count && cut.Bytes == v.bytes
	keepsSome := cut.First > cut.Last && cut.First <= v.last && cut.Events < v.count && cut.Bytes < v.bytes
	if cut.Last <= v.removed.Last || !keepsNone && !keepsSome {
		return nil
	}
	// This comes before the update, because it needs to know where the previous trim ended.
	if err := t.noteRemovedTimes(&cut, &v.topic); err != nil {
		return err
	}
	t.others -= v.hashRemoved()
	v.removed, v.first = cut.Removed, cut.First
	t.others += v.hashRemoved()
	t.trimmed = true
	return nil
}

// horizon describes which events are removed or erased, as of one commit. It's never modified, so a
// reader can keep the horizon with which it started to read a part of the log.
type horizon struct {
	// removed contains the id of the last removed event of each topic, indexed by topic id. last is
	// the highest of them.
	removed []uint64
	last    uint64
	// first is the id of the first event that is kept. If there is none, it's the id that the next
	// event will get.
	first uint64
	// events is how many events were removed. removedBytes is the size of their records, and
	// keptBytes the size of all other records.
	events                  uint64
	removedBytes, keptBytes uint64
	// erased contains the erased events. holes counts those that retention hasn't removed since, by
	// topic id, and missing all events that are removed or erased.
	erased  ErasedSet
	holes   map[uint32]uint64
	missing uint64
}

// newHorizon returns the horizon for topics with unique events in total.
func newHorizon(topics []topic, unique uint64, erased ErasedSet) *horizon {
	h := &horizon{first: unique + 1, erased: erased, holes: make(map[uint32]uint64)}
	for i := range topics {
		t := &topics[i]
		if t.first != 0 {
			h.first = min(h.first, t.first)
		}
		if t.removed.Last != 0 {
			// The slice is indexed by topic id, so the untrimmed topics in between need zeros.
			h.removed = append(h.removed, make([]uint64, i-len(h.removed))...)
			h.removed = append(h.removed, t.removed.Last)
			h.last = max(h.last, t.removed.Last)
			h.events += t.removed.Events
			h.removedBytes += t.removed.Bytes
		}
		h.keptBytes += t.bytes - t.removed.Bytes
	}
	h.removed = slices.Clip(h.removed)
	h.missing = h.events
	for _, e := range erased.within(h.first, unique) {
		// An event that is both erased and removed must only count once.
		if e.ID > h.of(e.Topic) {
			h.holes[e.Topic]++
			h.missing++
		}
	}
	return h
}

// of returns the id of the topic's last removed event, or 0.
func (h *horizon) of(topic uint32) uint64 {
	if int(topic) < len(h.removed) {
		return h.removed[topic]
	}
	return 0
}

// currentHorizon returns the horizon of the last commit.
func (s *Store) currentHorizon() *horizon {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.horizon
}

// RemovedEvents returns how many events retention has removed.
func (s *Store) RemovedEvents() uint64 { return s.currentHorizon().events }

// isRemoved reports whether a record was removed, according to the query's horizon.
func (p *plan) isRemoved(id uint64, r rawRecord) bool {
	// This saves looking up the topic, which takes a lock.
	if id > p.horizon.last {
		return false
	}
	return id <= p.horizon.of(p.store.topicID(r))
}

// checkGap returns an [*oncelog.TrimmedError] if retention removed an event that matches the
// query's topics and must not be missing. That concerns events at p.Whole or later. If a part of
// the events was already read with the horizon accepted, it also concerns events removed since
// then.
func (s *Store) checkGap(p *plan, accepted *horizon) error {
	last, missing := uint64(0), false
	check := func(topic uint32) {
		removed := p.horizon.of(topic)
		last = max(last, removed)
		// A reader that could only have got erased events has missed nothing.
		missing = missing ||
			p.misses(removed, topic, accepted) && p.horizon.erased.Count(p.After+1, removed) < removed-p.After
	}
	switch {
	case p.horizon.last <= p.After:
	case p.hasAllTopics():
		for topic := range p.horizon.removed {
			check(uint32(topic))
		}
	default:
		for _, topic := range p.topics {
			check(topic)
		}
	}
	if !missing {
		return nil
	}
	// The topics are only all complete after the latest of their trims. With a single topic, the reader can
	// be sent straight to its first event.
	first := last + 1
	if len(p.topics) == 1 {
		first = max(first, s.topics[p.topics[0]].first)
	}
	return &oncelog.TrimmedError{From: max(p.After+1, p.Whole), First: first}
}

// misses reports whether the removed event id of a topic is missing for the query's reader.
func (p *plan) misses(id uint64, topic uint32, accepted *horizon) bool {
	return id > p.After && (p.Whole > 0 && id >= p.Whole || accepted != nil && id > accepted.of(topic))
}

// confirmGap returns gap only if an event with the query's event_id is among the removed events.
// The dedup keys still contain the ids of removed events.
func (s *Store) confirmGap(p *plan, accepted *horizon, gap error) error {
	for _, topic := range p.topics {
		ids, err := s.findIDs([]uint32{topic}, p.EventID)
		if err != nil {
			return err
		}
		if len(ids) > 0 && ids[0] <= p.horizon.of(topic) && p.misses(ids[0], topic, accepted) {
			return gap
		}
	}
	return nil
}

// rest returns the arguments of planQuery for the remaining part of a query after the horizon has
// changed.
func (p *plan) rest() (q oncelog.Query, accepted *horizon) {
	q = p.Query
	// The reader hasn't seen anything yet, so starting over leaves no gap in its result.
	if p.reached == 0 {
		return q, nil
	}
	if q.Order == oncelog.ByIDDescending {
		q.Before = p.reached
		return q, nil // the removed events would have come last
	}
	// Before keeps out the events that were stored after the query had started.
	q.After = max(q.After, p.reached)
	q.Before = p.hi + 1
	return q, p.horizon
}

// errRemoved means that a block or a record was deleted after the read had started.
var errRemoved = errors.New("the block was deleted")

const (
	// pruneBatch is how many index entries are deleted in one commit.
	pruneBatch = 1 << 12
	// cleanShare limits how often indexes and blocks are cleaned, which requires a pass over the
	// indexes. That happens when at least one byte was removed since the last time for every
	// cleanShare bytes that are kept.
	cleanShare = 8
)

// prune makes deleteRemoved look for blocks to delete or purge. It never blocks.
func (g *generation) prune() {
	select {
	case g.trimmed <- struct{}{}:
	default:
	}
}

// deleteRemoved deletes from the disk what is removed or erased, now and after each trim and
// erasure. Each node does that at its own pace, because readers only depend on the horizon.
func (s *Store) deleteRemoved(ctx context.Context, gen *generation) {
	err := s.keepDeleting(ctx, gen)
	// Close and Swap interrupt this work, which must not fail the store.
	if err != nil && ctx.Err() == nil {
		s.fail(fmt.Errorf("delete what retention has removed or what was erased: %w", readError(err)))
	}
}

// keepDeleting does the work of deleteRemoved, until ctx ends or a step fails.
func (s *Store) keepDeleting(ctx context.Context, gen *generation) error {
	// The node may have stopped after it shrank blocks, but before it freed their old versions.
	if err := gen.mergeShrunk(ctx); err != nil {
		return err
	}
	var cleaned uint64
	for {
		h := s.currentHorizon()
		if err := s.deleteBlocks(ctx, gen, h); err != nil {
			return err
		}
		if err := s.purge(ctx, gen); err != nil {
			return err
		}
		// Cleaning reads the whole indexes, so it waits until there is enough to gain: see cleanShare.
		if since := h.removedBytes - cleaned; since > 0 && since*cleanShare >= h.keptBytes {
			cleaned = h.removedBytes
			if err := s.index.Load().clean(); err != nil {
				return err
			}
			if err := cleanIndexes(ctx, gen, gen.floor.Load()); err != nil {
				return err
			}
			if err := s.shrinkBlocks(ctx, gen, h); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-gen.trimmed:
		}
	}
}

// deleteBlocks deletes the blocks before the last anchor at or below the horizon. The block with
// the anchor stays, so that the remaining blocks can still be verified.
func (s *Store) deleteBlocks(ctx context.Context, gen *generation, h *horizon) error {
	first, err := lastAnchor(gen.db, h.first)
	if err != nil || first <= gen.floor.Load() {
		return err
	}
	// Excise drops whole tables, immediately and durably. So the trim must be on disk first.
	// Otherwise, a crash would leave a store that lacks events.
	if err := s.flushMemTables(gen); err != nil {
		return err
	}
	// A reader that can't find a block checks floor, so floor must be set first.
	gen.floor.Store(first)
	return gen.db.Excise(context.WithoutCancel(ctx), pebble.KeyRange{Start: blockKey(0), End: blockKey(first)})
}

// lastAnchor returns the first id of the last block that has an anchor and begins at id or below.
// It returns 0 if there's no such block.
func lastAnchor(db pebble.Reader, id uint64) (uint64, error) {
	anchors := &pebble.IterOptions{LowerBound: anchorKey(0), UpperBound: anchorKey(id + 1)}
	return iterate(db, anchors, func(it *pebble.Iterator) (uint64, error) {
		if !it.Last() {
			return 0, it.Error()
		}
		return parseAnchorKey(it.Key())
	})
}

// cleanIndexes deletes the anchors of the blocks that begin below first, and their entries in the
// topic index and the time index.
func cleanIndexes(ctx context.Context, gen *generation, first uint64) error {
	if err := gen.db.DeleteRange(anchorKey(0), anchorKey(first), pebble.NoSync); err != nil {
		return err
	}
	b := gen.db.NewBatch()
	defer func() { _ = b.Close() }()
	for _, kind := range []byte{kindTopic, kindTime} {
		_, err := iterate(gen.db, keysOf(kind), func(it *pebble.Iterator) (none struct{}, err error) {
			for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
				key := it.Key()
				if len(key) < 8 {
					return none, fmt.Errorf("%w: key %x of an index", oncelog.ErrCorrupt, key)
				}
				if binary.BigEndian.Uint64(key[len(key)-8:]) < first { // both kinds of keys end with the block
					if err := b.Delete(key, nil); err != nil {
						return none, err
					}
				}
				if b.Count() == pruneBatch {
					if err := gen.db.Apply(b, pebble.NoSync); err != nil {
						return none, err
					}
					b.Reset()
				}
			}
			return none, nil
		})
		if err != nil {
			return err
		}
	}
	return gen.db.Apply(b, pebble.NoSync)
}

const (
	// shrinkSpan is how many ids are examined together. Their blocks are rewritten if retention has
	// removed at least half of their data. So less data is written than was removed.
	shrinkSpan = 1 << 14
	// shrinkBatch is how many bytes are rewritten in one commit.
	shrinkBatch = 1 << 20
	// shrinkBytes is how many bytes of blocks are rewritten before the old blocks are freed. The
	// limit keeps the extra disk space small, and lets the node stop quickly.
	shrinkBytes = 64 << 20
)

// share is how much of a range of events retention has kept and removed, in bytes of records.
type share struct{ kept, removed uint64 }

// shrinkBlocks rewrites blocks without the events that retention has removed, if that saves at
// least half of their data. That helps if some topics are kept much longer than others: blocks with
// events of both can't be deleted.
func (s *Store) shrinkBlocks(ctx context.Context, gen *generation, h *horizon) error {
	shares, err := sharesOf(ctx, gen, h)
	if err != nil {
		return err
	}
	maps.DeleteFunc(shares, func(_ uint64, of share) bool { return of.removed < of.kept || of.removed == 0 })
	last := uint64(0)
	for _, n := range slices.Sorted(maps.Keys(shares)) {
		// This range was already rewritten together with the ones before it.
		if n < last {
			continue
		}
		for last = n + 1; shares[last].removed > 0; last++ { // treat consecutive ranges as one
		}
		for from, end := n*shrinkSpan, last*shrinkSpan; from < end; {
			next, err := s.shrinkSome(ctx, gen, h, from, end)
			if err != nil {
				return err
			}
			if err := gen.mergeShrunk(ctx); err != nil {
				return err
			}
			// Long searches may delay this loop, and the disk must not fill up in the meantime.
			if err := s.deleteBlocks(ctx, gen, s.currentHorizon()); err != nil {
				return err
			}
			// Someone may be waiting for a purge.
			if err := s.purge(ctx, gen); err != nil {
				return err
			}
			from = next
		}
	}
	return nil
}

// sharesOf adds up the entries of the topic index. The index has an entry for each topic in each
// block, until the block is rewritten without the topic.
func sharesOf(ctx context.Context, gen *generation, h *horizon) (map[uint64]share, error) {
	shares, floor := make(map[uint64]share), gen.floor.Load()
	return iterate(gen.db, keysOf(kindTopic), func(it *pebble.Iterator) (map[uint64]share, error) {
		for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
			topic, first, err := parseTopicKey(it.Key())
			if err != nil {
				return nil, err
			}
			e, err := currentTopicEntry(it)
			if err != nil {
				return nil, err
			}
			of := shares[first/shrinkSpan]
			// A trim takes all of a topic's events in a block or none, so the block's first id decides.
			if first <= h.of(topic) {
				of.removed += uint64(e.bytes)
			} else {
				of.kept += uint64(e.bytes)
			}
			// Deleted blocks may still have entries, but there is nothing left of them to rewrite.
			if first >= floor {
				shares[first/shrinkSpan] = of
			}
		}
		return shares, context.Cause(ctx)
	})
}

// pauseSearches waits until no search has a turn, and keeps searches from getting one until resume
// is called.
func (s *Store) pauseSearches(ctx context.Context) (resume func(), err error) {
	taken := 0
	release := func() {
		for range taken {
			<-s.searches
		}
	}
	for taken < searchTurns {
		select {
		case s.searches <- struct{}{}:
			taken++
		case <-ctx.Done():
			release()
			return nil, context.Cause(ctx)
		}
	}
	// Short searches run without a turn, so they must notice the rewrite themselves.
	s.rewriting.Store(true)
	return func() {
		s.rewrites.Add(1) // first, so that a search sees at least one of the two
		s.rewriting.Store(false)
		release()
	}, nil
}

// shrinkSome rewrites the blocks that begin at from or later and below end, up to shrinkBytes of
// them. It returns where to continue.
func (s *Store) shrinkSome(
	ctx context.Context, gen *generation, h *horizon, from, end uint64,
) (next uint64, err error) {
	resume, err := s.pauseSearches(ctx)
	if err != nil {
		return end, err
	}
	defer resume()
	b := gen.db.NewBatch()
	defer func() { _ = b.Close() }()
	// The first rewritten block reaches the disk together with the range in which old blocks must
	// be freed.
	if err := b.Set(shrunkKey(), binary.BigEndian.AppendUint64(blockKey(from)[1:], end), nil); err != nil {
		return end, err
	}
	p := plan{store: s, horizon: h}
	blocks := &pebble.IterOptions{LowerBound: blockKey(from), UpperBound: blockKey(end)}
	return iterate(gen.db, blocks, func(it *pebble.Iterator) (uint64, error) {
		read := 0
		for ok := it.First(); ok; ok = it.Next() {
			if err := context.Cause(ctx); err != nil {
				return end, err
			}
			old, err := currentBlock(it)
			if err != nil {
				return end, err
			}
			read += old.size()
			// Stopping at from itself would make the caller repeat this call forever.
			if read > shrinkBytes && old.first > from {
				return old.first, gen.db.Apply(b, pebble.NoSync)
			}
			if err := p.shrink(b, old, it); err != nil {
				return end, err
			}
			if b.Len() > shrinkBatch {
				if err := gen.db.Apply(b, pebble.NoSync); err != nil {
					return end, err
				}
				b.Reset()
			}
		}
		return end, gen.db.Apply(b, pebble.NoSync)
	})
}

// mergeShrunk merges the blocks that were last shrunk with their old versions on disk, which frees
// the old versions. If the node was stopped in between, that happens after its next start.
func (g *generation) mergeShrunk(ctx context.Context) error {
	value, closer, err := g.db.Get(shrunkKey())
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	value = slices.Clone(value)
	if err := closer.Close(); err != nil {
		return err
	}
	if len(value) != 8+8 {
		return fmt.Errorf("%w: range %x of shrunk blocks", oncelog.ErrCorrupt, value)
	}
	from, end := binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])
	if err := g.compact(ctx, blockKey(from), blockKey(end)); err != nil {
		return err
	}
	return g.db.Delete(shrunkKey(), pebble.NoSync)
}

// shrink writes a block without its removed events, and updates its index entries. It does nothing
// if none of the block's events were removed.
func (p *plan) shrink(batch *pebble.Batch, old block, it *pebble.Iterator) error {
	gone := make(map[uint32]bool)
	kept := make([]rawRecord, old.len())
	for i, r := range old.events() {
		if p.isRemoved(old.first+uint64(i), r) {
			gone[p.store.topicID(r)] = true
		} else {
			kept[i] = r
		}
	}
	if len(gone) == 0 {
		return nil
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return err
	}
	shrunk := shrinkValue(value, old, kept)
	if err := batch.Set(blockKey(old.first), shrunk, nil); err != nil {
		return err
	}
	for topic := range gone {
		if err := batch.Delete(topicKey(topic, old.first), nil); err != nil {
			return err
		}
	}
	next, err := decodeBlock(old.first, shrunk)
	if err != nil {
		return err
	}
	return replaceTimes(batch, old, next)
}

// replaceTimes replaces the block's entries in the time index.
func replaceTimes(batch *pebble.Batch, old, next block) error {
	// The deletions come first, because a new entry may have the same key as an old one.
	for _, s := range appendSpans(nil, old.appendTimes(nil)) {
		if err := batch.Delete(timeKey(s.class(), s.least, old.first), nil); err != nil {
			return err
		}
	}
	for _, s := range appendSpans(nil, next.appendTimes(nil)) {
		key, value := make([]byte, timeKeyLen), make([]byte, timeValueLen)
		timeEntry{s, next.first}.put(key, value)
		if err := batch.Set(key, value, nil); err != nil {
			return err
		}
	}
	return nil
}

// shrinkValue returns the value of a block with only the kept records, each at its old index.
func shrinkValue(value []byte, old block, kept []rawRecord) []byte {
	// The digest chain was built from the original value, so its hash must survive every rewrite.
	written := old.written
	if written == nil {
		sum := sha256.Sum256(value)
		written = sum[:]
	}
	header := blockHeader + 4*len(kept)
	shrunk := make([]byte, blockLen(kept))
	putBlock(shrunk, old.processedAt, kept)
	binary.BigEndian.PutUint32(shrunk[8:], uint32(len(kept))|shrunkBit)
	return slices.Concat(shrunk[:header], written, shrunk[header:])
}

// topicID returns the id of a record's topic.
func (s *Store) topicID(r rawRecord) uint32 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.topicIDs[string(r.topic())]
}

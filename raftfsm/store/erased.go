package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Erasing takes two steps. A commit records which events are erased, and after that, readers skip
// them. Later, each node purges them from its files at its own pace, see package reclaim.

// ErasedEvent is an event that is erased, or about to be.
type ErasedEvent = view.ErasedEvent

// RemovedTopic is the topic of an event that retention had removed when its erasure was planned.
// Such an event is purged, but doesn't count as erased.
const RemovedTopic = math.MaxUint32

// ErasedSet is a set of erased events. It's never modified, and the zero value is empty.
type ErasedSet struct{ set view.ErasedSet }

// Len returns the number of events.
func (s ErasedSet) Len() uint64 { return s.set.Len() }

// Has reports whether an event is erased.
func (s ErasedSet) Has(id uint64) bool { return s.set.Has(id) }

// Count returns how many of the events from lo to hi are erased.
func (s ErasedSet) Count(lo, hi uint64) uint64 { return s.set.Count(lo, hi) }

// First returns the id of the oldest erased event. The set must not be empty.
func (s ErasedSet) First() uint64 { return s.set.First() }

// PurgeRequest is the part of a [Step] that erases events, and queues a purge of the store's files.
type PurgeRequest struct {
	// Index is the index of the log entry. [Store.Purged] reaches it when the purge is complete.
	Index uint64
	// IDs contains the events to purge, in order. Expired adds all that retention has removed.
	IDs     []uint64
	Expired bool
	// Rows is the prefix of a meter's deleted rows that are to be purged too, or nil.
	Rows []byte
	// Scope selects the refused events whose retries require another purge.
	Scope Scope
	// After contains all erased events after this erasure. added contains the new ones.
	After ErasedSet
	added []ErasedEvent
}

// Erase returns the request that adds events to the set. They must be sorted by id. The caller sets
// its Index.
func (s ErasedSet) Erase(events []ErasedEvent) PurgeRequest {
	e := PurgeRequest{IDs: make([]uint64, 0, len(events)), added: make([]ErasedEvent, 0, len(events))}
	for _, event := range events {
		// An event that is removed or already erased doesn't join the set, but its record may still be in the
		// files.
		e.IDs = append(e.IDs, event.ID)
		if event.Topic != RemovedTopic && !s.Has(event.ID) {
			e.added = append(e.added, event)
		}
	}
	e.After.set = s.set.With(e.added)
	return e
}

// readErased reads the erased events of a database.
func readErased(it *pebble.Iterator) (s view.ErasedSet, err error) {
	var events []ErasedEvent
	for ok := it.SeekGE([]byte{kindErased}); ok && it.Key()[0] == kindErased; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return s, err
		}
		if len(it.Key()) != 1+8 || len(value) != 4 {
			return s, fmt.Errorf("%w: entry %x of an erased event", oncelog.ErrCorrupt, it.Key())
		}
		e := ErasedEvent{ID: binary.BigEndian.Uint64(it.Key()[1:]), Topic: binary.BigEndian.Uint32(value)}
		events = append(events, e)
	}
	return s.With(events), it.Error()
}

// expectsMore reports whether a request forgets some rows of a meter. A person's request can take thousands of these,
// and ends with a note, which has no rows.
func (e *PurgeRequest) expectsMore() bool { return len(e.Rows) > len(meter.PrefixOf(0)) }

// erase records an erasure, and queues its purge.
func (t *txn) erase(e *PurgeRequest) error {
	t.erased = e.After.set
	t.purge = e.Index
	t.expectsMore = e.expectsMore()
	for _, event := range e.added {
		key := binary.BigEndian.AppendUint64([]byte{kindErased}, event.ID)
		if err := t.batch.Set(key, binary.BigEndian.AppendUint32(nil, event.Topic), nil); err != nil {
			return err
		}
	}
	if err := t.addScope(e.Index, e.Scope); err != nil {
		return err
	}
	return reclaim.Enqueue(t.batch, reclaim.Request{Index: e.Index, IDs: e.IDs, Expired: e.Expired, Rows: t.meters.rowsToPurge(e.Rows)})
}

// noteRetry notices a batch that repeats an erased event, or has a hold with its key. The store keeps
// nothing of such an event, but the Raft log has it again. A rejected batch is rare, so it counts without
// a closer look. So does an event whose key may have expired.
func (t *txn) noteRetry(step *Step) {
	if t.erased.Len() == 0 {
		return
	}
	// In the outcome of a refused hold, ID may be a number of milliseconds.
	isErased := func(o Outcome) bool { return o.IsTooOld() || !o.IsRefused() && t.erased.Has(o.ID) }
	if step.Refused || step.Outcomes != nil && slices.ContainsFunc(*step.Outcomes, isErased) {
		t.retried = step.Index
	}
}

// retriedKey is the key of what [Store.Retried] returns. Earlier versions skip it.
func retriedKey() []byte { return []byte{kindMeta, metaRetried} }

// writeRetried also writes the key with each erasure, because readRetried distrusts a store without
// it.
func (t *txn) writeRetried() error {
	if t.purge == 0 && t.retried == t.store.retried {
		return nil
	}
	return t.batch.Set(retriedKey(), binary.BigEndian.AppendUint64(nil, t.retried), nil)
}

// readRetried reads what [Store.Retried] returns.
func readRetried(it *pebble.Iterator, applied RaftPosition, erased view.ErasedSet) (uint64, error) {
	if !it.SeekPrefixGE(retriedKey()) {
		if erased.Len() == 0 {
			return 0, it.Error()
		}
		// An earlier version wrote this store, and didn't look for retries. Any entry may be one.
		return applied.Index, it.Error()
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: entry %x of the last retry", oncelog.ErrCorrupt, value)
	}
	return binary.BigEndian.Uint64(value), nil
}

// Retried returns the index of the last log entry that may have repeated an event after its erasure,
// or a refused one in an erasure's [Scope], or 0. It isn't part of the digest.
func (s *lastCommit) Retried() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.retried
}

// HasErased reports whether one of the records has the key of an erased event, or may have had it before it expired.
func (s *Store) HasErased(records []byte) (bool, error) {
	erased := s.Erased()
	for erased.Len() > 0 && len(records) > 0 {
		r, err := layout.FirstRecord(records)
		if err != nil {
			return false, err
		}
		records = records[len(r):]
		o, found, err := s.Lookup(&oncelog.Event{Topic: string(r.Topic()), EventID: string(r.EventID())})
		if err != nil || found && erased.Has(o.ID) {
			return err == nil, err
		}
		if _, eras := s.erasByName(string(r.Topic())); !found && eras.IsTooOld(r.Timestamp()) {
			return true, nil
		}
	}
	return false, nil
}

// Erased returns the erased events after the last commit.
func (s *Store) Erased() ErasedSet { return ErasedSet{s.currentHorizon().Erased} }

// PlanErasure returns the events with these ids for [ErasedSet.Erase], sorted and without
// duplicates. The ids must be from 1 to [Store.LastID]. It may have to read a block for each of
// them. If ctx ends before that, it returns the events so far, together with the error.
func (s *Store) PlanErasure(ctx context.Context, ids []uint64) ([]ErasedEvent, error) {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	events := make([]ErasedEvent, 0, len(ids))
	for len(events) < len(ids) {
		if err := context.Cause(ctx); err != nil {
			return events, err
		}
		found, err := s.planBlock(ids[len(events):])
		if err != nil {
			return nil, err
		}
		events = append(events, found...)
	}
	return events, nil
}

// planBlock does the work of PlanErasure for the first of the ids, and the others in the same
// block.
func (s *Store) planBlock(ids []uint64) (events []ErasedEvent, err error) {
	gen, err := s.borrow()
	if err != nil {
		return nil, err
	}
	defer s.giveBack()
	h := s.currentHorizon()
	err = gen.blocks.VisitBlock(ids[0], func(b layout.Block) {
		for i := 0; i < len(ids) && b.Has(ids[i]); i++ {
			e := ErasedEvent{ID: ids[i], Topic: RemovedTopic}
			// A removed event keeps its record until this node shrinks the block, so the horizon has to be
			// asked too.
			if r := b.At(int(e.ID - b.First)).Record; len(r) > 0 && e.ID > h.LastRemoved(s.topicID(r)) {
				e.Topic = s.topicID(r)
			}
			events = append(events, e)
		}
	})
	if errors.Is(err, view.ErrRemoved) {
		return []ErasedEvent{{ID: ids[0], Topic: RemovedTopic}}, nil
	}
	return events, err
}

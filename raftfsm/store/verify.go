package store

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Verify checks the store in dir without changing it. It also works on a disk that is mounted read-only. No process may
// have the store open. Verify checks everything that [Store.Receive] checks, and also the hash of each payload and the
// sums of the holds. It returns the state of the store, and the state machine's metadata by name, which the caller can
// check. It ends with ctx, and reports its progress (see [OnProgress]).
func Verify(ctx context.Context, dir string, o Options) (State, map[string][]byte, error) {
	o, err := o.withDefaults()
	if err != nil {
		return State{}, nil, err
	}
	o.FS = unwritableFS{o.FS}
	s := newStore(dir, o)
	s.cache = newCache(o)
	meta, err := s.verifyOffline(ctx)
	if err = errors.Join(err, s.release()); err != nil {
		return State{}, nil, fmt.Errorf("verify the store in %s: %w", dir, err)
	}
	return s.State(), meta, nil
}

func (s *Store) verifyOffline(ctx context.Context) (meta map[string][]byte, err error) {
	lock, err := s.fs.Lock(s.fs.PathJoin(s.dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	s.lock = lock
	p, found, err := readCurrent(s.fs, s.dir)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("%w: %s is missing", oncelog.ErrCorrupt, currentName)
	}
	dir := s.generationDir(p.generation)
	db, err := s.openPebble(dir, s.readOnlyOptions())
	if err != nil {
		return nil, err
	}
	if s.summary, err = verifyFiles(ctx, s.fs, dir, db, true); err == nil {
		meta, err = readMetadata(db)
	}
	if err = errors.Join(err, db.Close()); err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	// With a corrupted manifest, Pebble opens an older state, which passes all the checks above.
	if s.applied.position.Index < p.durable.Index {
		return nil, fmt.Errorf("%s: %w: holds the log up to index %d; it has held index %d",
			dir, oncelog.ErrCorrupt, s.applied.position.Index, p.durable.Index)
	}
	return meta, nil
}

// verifyFiles checks the content and the tables of db, whose files are in dir and don't change. It reads
// them sequentially. all is that of verifyContent.
func verifyFiles(ctx context.Context, fs vfs.FS, dir string, db *pebble.DB, all bool) (summary, error) {
	sum, err := verifyContent(ctx, db, all)
	if err != nil {
		return summary{}, err
	}
	return sum, verifyTables(ctx, fs, dir, db)
}

// verifyContent reads a whole database. It checks that there are no gaps between the blocks, that
// the blocks match the digest of the applied state, and that the indexes match the blocks. If
// retention has deleted blocks, it starts with the anchor of the first remaining block. Pebble
// verifies its own checksums while it reads, so this also finds tables that were corrupted on the
// sender's disk.
//
// db must not change in the meantime, so a live store needs a checkpoint. A Pebble snapshot isn't enough,
// because package reclaim uses Excise, which also removes keys from open snapshots.
//
// If all is set, verifyContent also computes the hashes of the payloads and the sums of the holds again.
// All nodes would share an error in these, so it must not make every snapshot and backup unusable.
func verifyContent(ctx context.Context, db pebble.Reader, all bool) (summary, error) {
	sum, err := loadSummary(db)
	if err != nil {
		return summary{}, err
	}
	return sum, newAudit(db, &sum, all).run(ctx)
}

// audit adds up what verifyContent reads.
type audit struct {
	db      pebble.Reader
	all     bool
	sum     *summary
	hash    hash.Hash
	chain   layout.Chain
	times   []layout.Instant
	spans   []layout.Span
	meters  meterAudit
	shelves shelfAudit
	eras    eraAudit
	indexes *indexAudit
	// anchorIter moves through the anchors while the audit reads the blocks.
	anchorIter *pebble.Iterator

	last uint64
	// kept contains the events of each topic that retention hasn't removed.
	kept []layout.Topic
	// blocks includes those in runs. anchored is how many blocks must still have an anchor.
	blocks, anchored uint64
	// present is how many events have a record.
	present uint64
	// sound is the last event that an anchor has confirmed.
	sound uint64
	// entries is how many entries the time index must have, and timed how many it has. keys,
	// indexed and anchors count the other entries that were found.
	entries, timed, keys, indexed, anchors uint64
}

func newAudit(db pebble.Reader, sum *summary, all bool) *audit {
	return &audit{
		db: db, all: all, sum: sum, hash: sha256.New(),
		kept: make([]layout.Topic, len(sum.topics)), indexes: newIndexAudit(db, sum), eras: newEraAudit(sum.topics),
	}
}

func (a *audit) run(ctx context.Context) error {
	_, err := view.Iterate(a.db, layout.KeysOf(kindMeta), func(anchors *pebble.Iterator) (none struct{}, err error) {
		a.anchorIter = anchors
		if err := a.begin(); err != nil {
			return none, err
		}
		add := func(key, value []byte) error { return a.add(ctx, key, value) }
		return none, visitEntries(ctx, a.db, &pebble.IterOptions{}, a.progress, add)
	})
	if err != nil {
		return err
	}
	if err := a.compare(); err != nil {
		return err
	}
	if err := a.indexes.compare(ctx); err != nil {
		return err
	}
	return a.eras.compare()
}

// progress returns what the audit is reading, and how far it has come.
func (a *audit) progress() (step string, done, total uint64) {
	events := a.sum.applied.Unique
	if a.last < events {
		deleted := max(a.sum.floor, 1) - 1
		return stepEvents, a.last - deleted, events - deleted
	}
	return stepIndexes, a.keys + a.timed, a.indexes.liveKeys + a.entries
}

// begin starts the audit at the first block. If earlier blocks were deleted, the first block must
// have an anchor, which contains the chain before it.
func (a *audit) begin() (err error) {
	first := a.sum.floor
	if first <= 1 {
		return nil
	}
	a.last, a.sound = first-1, first-1
	// The first block's real number is unknown, so give it the lowest one that has an anchor.
	a.blocks = anchorInterval - 1
	a.chain, err = a.readAnchor(first)
	return err
}

// add checks the next key and its value, and counts them.
func (a *audit) add(ctx context.Context, key, value []byte) error {
	switch key[0] {
	case kindBlock:
		return a.addBlock(ctx, key, value)
	case kindDedup:
		return a.addKey(key, value)
	case kindTime:
		e, err := layout.ParseTimeEntry(key, value)
		if e.First >= a.sum.floor { // otherwise package reclaim still has to delete it
			a.timed++
			a.indexes.found(e.First, key, value)
		}
		return err
	case kindTopic:
		e, err := layout.ParseTopicEntry(value)
		_, first, keyErr := layout.ParseTopicKey(key)
		if keyErr != nil {
			err = keyErr
		}
		if first >= a.sum.floor {
			a.indexed += uint64(e.Events)
			a.indexes.found(first, key, value)
		}
		return err
	case kindErased: // loadSummary has read it
		return nil
	case kindPurge:
		_, _, err := reclaim.ParseQueueKey(key)
		return err
	case kindRow, kindAllowance, kindSpan, kindMonth:
		return a.meters.addRow(key, value)
	case kindDue, kindReason, kindPostponed:
		return a.addShelfEntry(key, value)
	case kindHold, kindHeld:
		a.meters.holds += hashEntry(key, value)
		return nil
	case kindMeta:
		if len(key) >= 2 && slices.Contains([]byte{metaDefinition, metaCounts, metaThresholds, metaChanges}, key[1]) {
			a.meters.entries += hashEntry(key, value)
		}
		if len(key) < 2 || key[1] != metaAnchor {
			return nil
		}
		first, err := layout.ParseAnchorKey(key)
		if first >= a.sum.floor {
			a.anchors++
		}
		return err
	default:
		return fmt.Errorf("%w: key %x of no kind", oncelog.ErrCorrupt, key)
	}
}

// addKey adds an entry of the dedup index.
func (a *audit) addKey(key, value []byte) error {
	v, err := dedup.ParseValue(value)
	if err != nil {
		return err
	}
	k, err := dedup.ParseKey(key)
	// Blocks sort before dedup keys, so last is already the newest event.
	if err != nil || v.ID > a.last && !v.IsRefused() {
		return fmt.Errorf("%w: dedup entry %x of event %d", oncelog.ErrCorrupt, key, v.ID)
	}
	// A refused event has no id and isn't counted in Unique, so only the hash of the meters covers its key.
	if v.IsRefused() {
		hash := hashEntry(key, value)
		a.meters.entries += hash
		_, err := a.eras.addKey(k, v, hash)
		return err
	}
	topic, err := a.eras.addKey(k, v, 0)
	if err != nil {
		return err
	}
	a.keys++
	if a.indexes.isKept(topic, v.ID) || a.indexes.lingering.has(v.ID) {
		a.indexes.found(v.ID, key, value)
	}
	return nil
}

func (a *audit) addBlock(ctx context.Context, key, value []byte) error {
	first, err := layout.ParseBlockKey(key)
	if err != nil {
		return err
	}
	if first != a.last+1 {
		return view.Missing(a.last + 1)
	}
	b, err := layout.DecodeBlock(first, value)
	if err != nil {
		return err
	}
	for i, r := range b.Events() {
		id := b.First + uint64(i)
		a.present++
		topic, ok := a.sum.topicIDs[string(r.Topic())]
		if !ok {
			return fmt.Errorf("%w: event %d is of no known topic", oncelog.ErrCorrupt, id)
		}
		// A removed event may still have its record, but no longer counts among the kept ones.
		if id > a.sum.horizon.LastRemoved(topic) {
			a.kept[topic].Add(id, r)
		}
		if err := a.checkErased(id, topic, r); err != nil {
			return err
		}
		if err := a.eras.checkRecord(id, topic, r); err != nil {
			return err
		}
		if a.all && !r.IsBlank() && !r.MatchesPayloadHash() {
			return fmt.Errorf("%w: event %d: the payload has another hash than when it was stored",
				oncelog.ErrCorrupt, id)
		}
		if err := a.indexes.expectRecord(ctx, id, topic, r); err != nil {
			return err
		}
	}
	// An anchor has the chain before its block, so it's checked before the chain is extended.
	if err := a.checkAnchor(first); err != nil {
		return err
	}
	a.times = b.AppendTimes(a.times[:0])
	a.spans = layout.AppendSpans(a.spans[:0], a.times)
	a.entries += uint64(len(a.spans))
	if err := a.chain.Add(a.hash, &b, value); err != nil {
		return err
	}
	if b.IsRun() {
		a.blocks += b.Run().Blocks - 1 // checkAnchor has counted the first one
	}
	a.last = b.Last()
	a.indexes.expectBlock(first, a.spans)
	return nil
}

// checkErased checks that a record is blank only if its event is gone, and that an erased event is
// blank once the purges are complete.
func (a *audit) checkErased(id uint64, topic uint32, r layout.Record) error {
	switch erased := a.sum.horizon.Erased.Has(id); {
	// A purge also overwrites the removed events in the blocks that it rewrites.
	case r.IsBlank() && !erased && id > a.sum.horizon.LastRemoved(topic):
		return fmt.Errorf("%w: event %d is overwritten, but wasn't erased", oncelog.ErrCorrupt, id)
	// IsBlank only looks at one byte, and the digest doesn't cover a rewritten block's content. An erased
	// event may stay readable while its purge is in the queue.
	case r.IsBlank() && !slices.Equal(r, r.Blank()), !r.IsBlank() && erased && a.sum.queue.IsEmpty():
		return fmt.Errorf("%w: event %d was purged, but isn't overwritten", oncelog.ErrCorrupt, id)
	}
	return nil
}

// checkAnchor counts the block that begins with first. If the block has an anchor, checkAnchor
// compares it with the chain of the blocks before.
func (a *audit) checkAnchor(first uint64) error {
	a.blocks++
	if !hasAnchor(a.blocks) {
		return nil
	}
	a.anchored++
	anchor, err := a.readAnchor(first)
	if err != nil {
		return err
	}
	if anchor != a.chain {
		return fmt.Errorf("%w: events %d to %d do not have the digest of the anchor after them",
			oncelog.ErrCorrupt, a.sound+1, a.last)
	}
	a.sound = a.last
	return nil
}

// readAnchor returns the anchor of the block that begins with first.
func (a *audit) readAnchor(first uint64) (layout.Chain, error) {
	key := layout.AnchorKey(first)
	if !a.anchorIter.SeekGE(key) || !bytes.Equal(a.anchorIter.Key(), key) {
		return layout.Chain{}, fmt.Errorf("anchor before event %d: %w: it is missing", first, oncelog.ErrCorrupt)
	}
	value, err := a.anchorIter.ValueAndErr()
	if err != nil {
		return layout.Chain{}, err
	}
	if len(value) != len(layout.Chain{}) {
		return layout.Chain{}, fmt.Errorf("anchor before event %d: %w: it has %d bytes", first, oncelog.ErrCorrupt, len(value))
	}
	return layout.Chain(value), nil
}

// compare returns an error if the totals differ from the applied state and the topics.
func (a *audit) compare() error {
	applied := &a.sum.applied
	// Dedup keys outlive their events, so there is one for each id until it expires. Entries of the topic index
	// go with the records.
	if a.last != applied.Unique || a.keys != a.indexes.liveKeys || a.indexed != a.present {
		return fmt.Errorf("%w: events up to %d and %d dedup entries, with %d records and %d in the topic index; the applied state has %d",
			oncelog.ErrCorrupt, a.last, a.keys, a.present, a.indexed, applied.Unique)
	}
	// If blocks were deleted, the first remaining block has an anchor. So the number of deleted
	// blocks is only known up to a multiple of anchorInterval.
	wereDeleted := a.sum.floor > 1 && a.blocks < applied.blocks
	sound := a.blocks == applied.blocks || wereDeleted && a.blocks%anchorInterval == applied.blocks%anchorInterval
	if !sound || a.anchors != a.anchored || a.timed != a.entries {
		return fmt.Errorf("%w: %d blocks of %d, with %d anchors and %d of %d entries in the index of time",
			oncelog.ErrCorrupt, a.blocks, applied.blocks, a.anchors, a.timed, a.entries)
	}
	for id, t := range a.sum.topics {
		kept := &a.kept[id]
		sameSize := kept.Count == t.Count-t.Removed.Events && kept.Bytes == t.Bytes-t.Removed.Bytes
		// A topic remembers its last id even after retention has removed all of its events.
		sameRange := kept.First == t.First && (kept.Last == t.Last || kept.Last == 0)
		if !sameSize || !sameRange {
			return fmt.Errorf("%w: topic %q has %d events from %d to %d; it must have %d from %d to %d",
				oncelog.ErrCorrupt, t.Name, kept.Count, kept.First, kept.Last, t.Count-t.Removed.Events, t.First, t.Last)
		}
	}
	if a.chain != applied.chain {
		return fmt.Errorf("%w: events %d to %d do not have the digest of the applied state",
			oncelog.ErrCorrupt, a.sound+1, a.last)
	}
	if err := a.shelves.compare(); err != nil {
		return err
	}
	if err := a.meters.compare(a.sum); err != nil || !a.all {
		return err
	}
	// The hash only shows that the sums are as they were written. A start trusts that, to be quick.
	ledger, err := readLedger(a.db, &applied.holds)
	if err != nil {
		return err
	}
	if !ledger.HasRightSums() {
		return errHolds
	}
	return nil
}

// getKey reads a key, which must exist.
func getKey[T any](db pebble.Reader, key []byte, parse func([]byte) (T, error)) (T, error) {
	var zero T
	value, closer, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return zero, fmt.Errorf("%w: it is missing", oncelog.ErrCorrupt)
	}
	if err != nil {
		return zero, err
	}
	v, err := parse(value)
	return v, errors.Join(err, closer.Close())
}

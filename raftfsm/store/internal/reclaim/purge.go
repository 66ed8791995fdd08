package reclaim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// A purge removes what is left of erased events from the store's files:
//
//  1. It overwrites their records with zeros, and merges the new blocks with the old ones.
//  2. It rewrites the tables that still have deleted blocks in their files.
//  3. It merges the metadata, whose old versions contain the reasons that workers gave for failures,
//     and the ranges in which rows of meters were deleted.
//  4. It waits until Pebble has deleted the old files.
//  5. It deletes the files of the field index that cover the events.
//  6. It deletes the requests from the queue.
//
// Every step can be repeated, so after a crash the purge starts again.

const (
	// purgeIDs limits a purge: once it has this many ids, it leaves further requests to the next
	// one.
	purgeIDs = 1 << 20
	// Poll is the first pause in a wait for Pebble or for a sweep. The pause then grows to MaxPoll,
	// because a check is expensive in a large store.
	Poll = 20 * time.Millisecond
	// MaxPoll is the longest such pause.
	MaxPoll = 500 * time.Millisecond
	// compactionPatience is how long a purge waits for compactions before each flush.
	compactionPatience = 3 * time.Second
	// forgetPatience is how long a purge waits for the next entry of a request to forget rows.
	forgetPatience = time.Second
	// maxForgetWait limits those waits together, so that a long series of requests can't hold up an erasure.
	maxForgetWait = 30 * time.Second
)

// awaitLastRequest waits while rows are being forgotten, because a purge after each entry would rewrite the same tables
// again and again. In the meantime, it deletes the blocks that retention removes.
func (r *Reclaimer) awaitLastRequest(ctx context.Context) error {
	overdue := time.After(maxForgetWait)
	for {
		queue := r.State().Queue
		if queue.IsEmpty() || !queue.expectsMore {
			return nil
		}
		select {
		case <-r.woken: // each request signals this too
		case <-overdue:
			return nil
		case <-time.After(forgetPatience):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := r.deleteBlocks(ctx, r.State().Horizon); err != nil {
			return err
		}
	}
}

// purgeQueued completes the purges in the queue. It runs on the goroutine of KeepDeleting, so nothing
// else rewrites or deletes blocks in the meantime.
func (r *Reclaimer) purgeQueued(ctx context.Context) error {
	now := r.State()
	if now.Queue.IsEmpty() {
		return nil
	}
	p := r.newPurge(now.Horizon)
	if err := p.readQueue(now.Queue.last, now.LastID); err != nil {
		return err
	}
	err := runSteps(ctx, p.blankBlocks, p.rewriteVirtualTables, p.mergeMetadata, p.awaitOldFiles, p.cleanIndex, p.dequeue)
	if err != nil {
		return err
	}
	r.ChangeQueue(func(q *Queue) { q.done, q.reached = p.through, 0 })
	r.Wake() // there may be more requests
	return nil
}

// runSteps runs steps in order, until one fails.
func runSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// purge is a purge in progress.
type purge struct {
	*Reclaimer
	// listTables takes time for each table of the store, even with a range of keys. Tests count its calls.
	listTables func(...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error)
	// horizon includes the purge's requests, which are those up to the log index through.
	horizon *view.Horizon
	through uint64
	// ids contains the events to purge, in order. All events up to expired are examined too.
	ids     []uint64
	expired uint64
	// rows contains the ranges of the deleted rows of meters.
	rows []pebble.KeyRange
	// afterPart is called whenever blankBlocks has reached another id.
	afterPart func(ctx context.Context, reached uint64) error
}

func (r *Reclaimer) newPurge(h *view.Horizon) *purge {
	return &purge{Reclaimer: r, listTables: r.DB.SSTables, horizon: h, afterPart: r.showProgress}
}

// showProgress sets what [Queue.Reached] returns.
func (r *Reclaimer) showProgress(_ context.Context, reached uint64) error {
	r.ChangeQueue(func(q *Queue) { q.reached = reached })
	return nil
}

// readQueue reads the requests up to the log index last, or fewer if they have many ids. It ignores
// ids after the newest event, so that a faulty request can't stop every node.
func (p *purge) readQueue(last, newest uint64) error {
	queue := &pebble.IterOptions{LowerBound: purgeKey(0, 0), UpperBound: purgeKey(last+1, 0)}
	var prefixes []string
	_, err := view.Iterate(p.DB, queue, func(it *pebble.Iterator) (none struct{}, err error) {
		for ok := it.First(); ok; ok = it.Next() {
			index, id, err := ParseQueueKey(it.Key())
			switch {
			// A purge may only stop between two requests, because dequeue deletes each of them as a whole.
			case err != nil || id == purgeRequest && len(p.ids) >= purgeIDs:
				return none, err
			case id == purgeRequest:
				p.through = index
			case id == purgeExpired:
				p.expired = p.horizon.Last
			case id == purgeRows:
				prefixes = append(prefixes, string(it.Key()[purgeKeyLen:]))
			case id <= newest:
				p.ids = append(p.ids, id)
			}
		}
		return none, nil
	})
	// The keys are only sorted by id within each request, but next searches all of them.
	slices.Sort(p.ids)
	// Each request for a meter with a horizon names the whole meter, and under load, each compaction would rewrite it.
	slices.Sort(prefixes)
	for _, prefix := range slices.Compact(prefixes) {
		p.rows = append(p.rows, p.RowRanges([]byte(prefix))...)
	}
	return err
}

// next returns the first event to examine whose id is at least from, or 0. It skips deleted blocks.
func (p *purge) next(from uint64) uint64 {
	from = max(from, p.Blocks.Floor(), 1)
	if from <= p.expired {
		return from
	}
	if i, _ := slices.BinarySearch(p.ids, from); i < len(p.ids) {
		return p.ids[i]
	}
	return 0
}

// blankBlocks overwrites the records. It merges each part before it writes the next one, which
// keeps the extra disk space small.
func (p *purge) blankBlocks(ctx context.Context) error {
	for id := uint64(1); p.next(id) != 0; {
		if err := p.awaitSpaceAndDelete(ctx); err != nil {
			return err
		}
		// Retention may have deleted the remaining blocks during the wait.
		id = p.next(id)
		if id == 0 {
			break
		}
		ranges, end, err := p.blankSome(id)
		if err != nil {
			return err
		}
		if err := p.merge(ctx, ranges...); err != nil {
			return err
		}
		if err := p.afterPart(ctx, end-1); err != nil {
			return err
		}
		// A large purge takes long, and the disk must not fill up in the meantime.
		if err := p.deleteBlocks(ctx, p.State().Horizon); err != nil {
			return err
		}
		id = end
	}
	return nil
}

// blankSome overwrites records, starting with an event's block. It stops after half a memtable, so
// that commits don't have to wait for a flush, or once its blocks lie in StepBytes of tables. It
// returns the ranges of keys to merge, and the id at which to continue.
func (p *purge) blankSome(id uint64) (ranges []pebble.KeyRange, end uint64, err error) {
	levels, err := p.listTables(pebble.WithKeyRangeFilter([]byte{layout.KindBlock}, layout.KeyAfter(layout.KindBlock)))
	if err != nil {
		return nil, 0, err
	}
	replaced := newTableTally(levels)
	blocks := view.Reader{DB: p.Blocks}
	defer func() { err = blocks.Close(err) }()
	limit := int(p.MemTableBytes / 2)
	for size, span := 0, uint64(0); id != 0 && size < limit; id = p.next(end) {
		b, err := blocks.StoredBlock(id)
		if err != nil {
			return nil, 0, err
		}
		isNextSpan := len(ranges) > 0 && b.First/SpanIDs != span
		// Stopping within a span would rewrite its table twice, so a span only begins if an average one fits.
		if isNextSpan && size+size/len(ranges) > limit {
			break
		}
		keys := pebble.KeyRange{Start: layout.BlockKey(b.First), End: append(layout.BlockKey(b.First), 0)}
		// A lower level may still have the blocks that a run has absorbed.
		if b.IsRun() {
			keys.End = append(layout.BlockKey(b.Last()), 0)
		}
		// Only small tables have blocks of two spans, so a range per span leaves the tables between them alone.
		isNewRange := len(ranges) == 0 || isNextSpan
		if !isNewRange {
			keys.Start = ranges[len(ranges)-1].Start
		}
		// The block isn't written yet, because Pebble may merge what is flushed without being asked.
		needsMoreTables := replaced.add(keys)
		if needsMoreTables && len(ranges) > 0 && replaced.bytes > p.StepBytes {
			break
		}
		if err := p.blank(b, &blocks); err != nil {
			return nil, 0, err
		}
		// A block that is already blank is merged too, because a crash may have come in between.
		if isNewRange {
			ranges = append(ranges, keys)
			span = b.First / SpanIDs
		}
		ranges[len(ranges)-1] = keys
		size += b.Size()
		end = b.Last() + 1
	}
	return ranges, end, nil
}

// tableTally adds up the tables that merging some ranges replaces. A tiny block can replace a whole table.
type tableTally struct {
	bytes uint64
	// ahead has the tables that begin after the ranges so far, in the order of their first keys.
	ahead []pebble.SSTableInfo
}

func newTableTally(levels [][]pebble.SSTableInfo) *tableTally {
	tables := slices.Concat(levels...)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
	})
	return &tableTally{ahead: tables}
}

// add adds a range, which must end after the earlier ones. It reports whether that has added a table.
func (t *tableTally) add(keys pebble.KeyRange) (hasAdded bool) {
	for len(t.ahead) > 0 && bytes.Compare(t.ahead[0].Smallest.UserKey, keys.End) < 0 {
		if overlaps(&t.ahead[0].TableInfo, keys) {
			t.bytes += t.ahead[0].Size
			hasAdded = true
		}
		t.ahead = t.ahead[1:]
	}
	return hasAdded
}

// blank overwrites the erased and the removed events of the block that was read last. The
// commit that erased or removed them came earlier, so it reaches the disk no later than the block.
func (p *purge) blank(old layout.Block, blocks *view.Reader) error {
	erased := p.horizon.Erased.Part(old.First, old.Last())
	records, changed := make([]layout.Record, old.Len()), false
	for i, r := range old.Events() {
		id := old.First + uint64(i)
		records[i] = r
		if !r.IsBlank() && (erased.Has(id) || p.horizon.HasRemoved(id, r, p.TopicID)) {
			records[i] = r.Blank()
			changed = true
		}
	}
	value, err := blocks.StoredValue()
	if err != nil || !changed {
		return err
	}
	return p.DB.Set(layout.BlockKey(old.First), layout.ShrinkValue(value, old, records), pebble.NoSync)
}

// rewriteVirtualTables frees the blocks that deleteBlocks has left in files. If it deletes only a
// part of a table, Pebble keeps the file as a virtual table, which a compaction just moves unless
// it has something to merge. So one key of each virtual table is written again.
func (p *purge) rewriteVirtualTables(ctx context.Context) error {
	for {
		// This comes first, because the wait can delete tables. The last round covers mergeMetadata too.
		if err := p.awaitSpaceAndDelete(ctx); err != nil {
			return err
		}
		levels, err := p.listTables()
		if err != nil {
			return err
		}
		tables := slices.Concat(levels...)
		i := slices.IndexFunc(tables, func(t pebble.SSTableInfo) bool { return t.Virtual })
		if i < 0 {
			return nil
		}
		key := slices.Clone(tables[i].Smallest.UserKey) // Excise leaves tight bounds, so this is a block's key
		if err := p.rewriteBlock(ctx, key); err != nil {
			return fmt.Errorf("table %s: %w", tables[i].FileNum, err)
		}
	}
}

// rewriteBlock writes a block again, and merges the tables that contain its key.
func (p *purge) rewriteBlock(ctx context.Context, key []byte) error {
	// Only blocks are excised, and the store gives them their own tables, so this never fails. Looking up
	// duplicates relies on each dedup key being written only once, and writing another key could undo a commit.
	if _, err := layout.ParseBlockKey(key); err != nil {
		return err
	}
	if err := p.touchBlock(key); err != nil {
		return err
	}
	return p.merge(ctx, pebble.KeyRange{Start: key, End: slices.Concat(key, []byte{0})})
}

func (p *purge) mergeMetadata(ctx context.Context) error {
	return p.merge(ctx, append(p.rows, p.Metadata...)...)
}

// merge compacts ranges of keys until the live tables have no version of a key that was replaced or
// deleted before the call.
func (p *purge) merge(ctx context.Context, ranges ...pebble.KeyRange) error {
	if err := p.awaitCompactions(ctx); err != nil {
		return err
	}
	// IsMerged only sees tables. With the new version in a memtable, the old one would look like the only
	// one.
	if err := p.Flush(); err != nil {
		return err
	}
	levels, err := p.listTables()
	if err != nil {
		return err
	}
	flushed := LastSeqNum(levels)
	left := slices.Clone(ranges)
	// One round nearly always does it. But Pebble chooses the lowest level first, and another
	// compaction may then move the old version below that.
	for {
		left = slices.DeleteFunc(left, func(keys pebble.KeyRange) bool { return IsMerged(levels, keys, flushed) })
		if len(left) == 0 {
			return context.Cause(ctx)
		}
		for _, keys := range left {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			if err := p.Compact(ctx, keys.Start, keys.End); err != nil {
				return err
			}
		}
		if levels, err = p.listTables(); err != nil {
			return err
		}
	}
}

// awaitCompactions waits while compactions are behind. A large purge flushes many times per second, and with
// publishers, each flush adds a sublevel to L0. With too many, the publishers would have to wait.
func (p *purge) awaitCompactions(ctx context.Context) error {
	// A sustained import can keep compactions behind forever, and retention waits for this goroutine too.
	timeout := time.After(compactionPatience)
	for pause := Poll; ; pause = min(2*pause, MaxPoll) {
		m := p.DB.Metrics()
		// If Pebble sees no reason to compact, the wait would never end.
		if int(m.Levels[0].Sublevels) < p.Sublevels || m.Compact.NumInProgress == 0 {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-timeout:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// LastSeqNum returns the sequence number of the newest write in the tables.
func LastSeqNum(levels [][]pebble.SSTableInfo) (last pebble.SeqNum) {
	for _, t := range slices.Concat(levels...) {
		last = max(last, t.LargestSeqNum)
	}
	return last
}

// IsMerged reports whether the writes to a range, up to a sequence number, are all in one level, or
// in one table of L0. A key has only one version there, because the store uses no Pebble snapshots.
func IsMerged(levels [][]pebble.SSTableInfo, keys pebble.KeyRange, through pebble.SeqNum) bool {
	places := 0
	for level, tables := range levels {
		for _, t := range tables {
			// Tables with only later writes don't count, or steady writes could keep a purge busy.
			if !overlaps(&t.TableInfo, keys) || t.SmallestSeqNum > through {
				continue
			}
			places++
			if level > 0 {
				break // below L0, the tables of a level don't overlap
			}
		}
	}
	return places <= 1
}

// overlaps reports whether a table may have keys of a range. It must not count a table that a compaction
// of the range leaves alone, or merge would never end.
func overlaps(t *pebble.TableInfo, keys pebble.KeyRange) bool {
	order := bytes.Compare(t.Largest.UserKey, keys.Start)
	// If a table ends with a range deletion, Largest is the first key after the table.
	endsBefore := order < 0 || order == 0 && t.Largest.IsExclusiveSentinel()
	return !endsBefore && bytes.Compare(t.Smallest.UserKey, keys.End) < 0
}

// awaitOldFiles waits until the tables that compactions have replaced are deleted. Pebble does that
// in the background, once no iterator uses them.
func (p *purge) awaitOldFiles(ctx context.Context) error {
	// Only the files that exist now are awaited, or steady compactions could keep the purge from ending.
	old, err := p.FS.List(p.Dir)
	if err != nil {
		return err
	}
	for pause := Poll; ; pause = min(2*pause, MaxPoll) {
		levels, err := p.listTables()
		if err != nil {
			return err
		}
		names, err := p.FS.List(p.Dir)
		if err != nil {
			return err
		}
		unused := make(map[string]bool)
		for _, name := range names {
			unused[name] = strings.HasSuffix(name, ".sst")
		}
		for _, t := range slices.Concat(levels...) {
			delete(unused, t.BackingSSTNum.String()+".sst")
		}
		// A table that is still being written also looks unused, until it becomes live.
		old = slices.DeleteFunc(old, func(name string) bool { return !unused[name] })
		if len(old) == 0 {
			// Until the directory is synced, a power loss can bring the deleted files back.
			return durable.Sync(p.FS.OpenDir(p.Dir))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (p *purge) cleanIndex(context.Context) error { return p.Indexer.Live().Purge() }

// dequeue deletes the requests from the queue durably, so that the next start doesn't repeat them.
func (p *purge) dequeue(context.Context) error {
	if err := p.DB.DeleteRange(purgeKey(0, 0), purgeKey(p.through+1, 0), pebble.NoSync); err != nil {
		return err
	}
	return p.Flush()
}

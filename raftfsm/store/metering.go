package store

import (
	"log/slog"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/rowcache"
)

// metering is what the store keeps in memory for meters and holds. It lasts from one transaction to the next.
type metering struct {
	// mu guards loadedMeters and rowCache among the borrowers of the live generation. Write holds it throughout.
	mu sync.Mutex
	loadedMeters
	rowCache rowcache.Cache

	refusedHolds refusedHolds
}

// loadedMeters is the part of [metering] that each load replaces.
type loadedMeters struct {
	// isLoaded means that the other fields match the store's summary.
	isLoaded bool
	// all is sorted by number.
	all   []*liveMeter
	rows  openRows
	holds meter.Ledger
	// panel has the gauge of each meter in all.
	panel eval.Panel
	ahead readAhead
	// archive reads the database as it was before the transaction.
	archive archiveReader
	// topicHashes has the first part of a hold's key by the topic's id.
	topicHashes map[uint32][8]byte
	// scopes describes the refused events that erasures have covered.
	scopes scopes
	// event and limits are buffers for the current event.
	event  eval.Event
	limits []meter.Limit
}

// meterTxn is the part of a transaction that concerns meters, holds and balances. It can't store an event or reach the
// [Store], so it only queues its notices, and the [txn] stores them.
type meterTxn struct {
	*draft
	*metering
	filter *rowFilter
	// reads visits the blocks in the database, which have the events up to the id committed.
	reads     *read.Log
	committed uint64
	memory    *memoryGauges
	log       *slog.Logger

	notices notices
	skipped []skippedEvent
}

// use calls work while the meters and the holds are loaded and locked. The caller must have borrowed the generation of db.
func (m *metering) use(db pebble.Reader, sum *summary, work func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.load(db, sum); err != nil {
		return err
	}
	return work()
}

// awaitWrite waits for the Write in progress, if there is one.
func (m *metering) awaitWrite() {
	m.mu.Lock()
	defer m.mu.Unlock()
}

// load loads the meters and the holds if necessary. They and the cached rows are changed in place, so after a start, a
// snapshot or a failed transaction, only the database is right.
func (m *metering) load(db pebble.Reader, sum *summary) (err error) {
	if m.isLoaded {
		return nil
	}
	m.rowCache.Clear()
	m.loadedMeters = loadedMeters{topicHashes: make(map[uint32][8]byte)}
	m.archive.open = func() (*pebble.Iterator, error) { return db.NewIter(nil) }
	for _, s := range sum.meters {
		live := newLiveMeter(s)
		live.writtenHash = hashEntry(meterKey(metaCounts, s.Number), s.Counts.Encode())
		m.all = append(m.all, live)
	}
	m.updatePanel()
	if m.scopes, err = readScopes(db); err != nil {
		return err
	}
	m.holds, err = readLedger(db, &sum.applied.holds)
	m.isLoaded = err == nil
	return err
}

// unload makes the next use load everything again. Nothing may have borrowed the generation.
func (m *metering) unload() { m.loadedMeters = loadedMeters{} }

// endTransaction closes the transaction's iterators, and drops its rows and events.
func (m *metering) endTransaction() {
	m.rows.reset()
	m.archive.close()
	m.expect(nil, false)
}

// updatePanel must be called after a meter is added, removed or revised.
func (m *metering) updatePanel() {
	gauges := make([]*eval.Gauge, len(m.all))
	for i, live := range m.all {
		gauges[i] = live.gauge
	}
	m.panel = eval.NewPanel(gauges)
}

// forgetTexts drops the buffers that could keep the texts of recent events for a long time.
func (m *metering) forgetTexts() {
	m.rows.keys = meter.KeyBuilder{}
	// One request can forget thousands of rows, and only the first of them finds anything here.
	if m.ahead.measurements == nil {
		return
	}
	m.ahead = readAhead{}
	for _, live := range m.all {
		live.measurement = new(measurement)
	}
}

// find returns the meter with a number, or nil.
func (m *metering) find(number uint32) *liveMeter {
	for _, live := range m.all {
		if live.Number == number {
			return live
		}
	}
	return nil
}

// states returns a copy of the meters for the summary.
func (m *metering) states() (all []meter.State) {
	all = slices.Grow(all, len(m.all))
	for _, live := range m.all {
		all = append(all, live.State)
	}
	return all
}

// Package viewtest has a minimal store, so that a reader's own tests can look at each of its steps. Tests next to
// retention, purges and snapshots need the real store, and are in its package.
package viewtest

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Store has blocks with their topic and time indexes, in memory. Don't change it while a reader takes a step.
type Store struct {
	// Store is nil, so the methods for dedup keys and retention panic.
	view.Store
	// Pebble lets a test replace blocks and entries, as retention does.
	Pebble *pebble.DB
	// TableLists counts how often a reader has listed Pebble's tables, and TopicLookups how often it has called TopicID.
	TableLists, TopicLookups int

	t        testing.TB
	db       *view.DB
	state    view.State
	rewrites *view.Rewrites
}

// counting is the database of a [Store].
type counting struct {
	view.Pebble
	store *Store
}

func (c counting) SSTables(options ...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error) {
	c.store.TableLists++
	return c.Pebble.SSTables(options...)
}

// New returns an empty store that is closed when the test ends.
func New(t testing.TB) *Store {
	files := vfs.NewMem()
	db, err := pebble.Open("", &pebble.Options{FS: files, DisableWAL: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	s := &Store{Pebble: db, t: t, rewrites: view.NewRewrites()}
	s.state = view.State{TopicIDs: make(map[string]uint32), Horizon: view.NewHorizon(nil, 0, view.ErasedSet{})}
	s.db, _ = view.NewDB(counting{db, s}, files, "", s.state.Horizon)
	return s
}

// AddBlock stores events in one block, without looking for duplicates.
func (s *Store) AddBlock(events ...*oncelog.Event) {
	first := s.state.LastID + 1
	var records []layout.Record
	var times []layout.Instant
	entries := make(map[uint32]layout.TopicEntry)
	for _, e := range events {
		r := layout.Record(layout.AppendRecord(nil, e))
		records = append(records, r)
		times = append(times, r.Instant())
		topic := s.addTopic(e.Topic)
		s.state.LastID++
		s.state.Topics[topic].Add(s.state.LastID, r)
		entry := entries[topic]
		entry.Add(r)
		entries[topic] = entry
	}
	block := make([]byte, layout.BlockLen(records))
	layout.PutBlock(block, 0, records)
	s.set(layout.BlockKey(first), block)
	for topic, entry := range entries {
		value := make([]byte, layout.TopicValueLen)
		entry.Put(value)
		s.set(layout.TopicKey(topic, first), value)
	}
	for _, span := range layout.AppendSpans(nil, times) {
		s.AddTimeEntry(layout.TimeEntry{Span: span, First: first})
	}
}

// AddTimeEntry adds an entry to the time index.
func (s *Store) AddTimeEntry(e layout.TimeEntry) {
	key, value := make([]byte, layout.TimeKeyLen), make([]byte, layout.TimeValueLen)
	e.Put(key, value)
	s.set(key, value)
}

// Erase adds an event to the erased set.
func (s *Store) Erase(e view.ErasedEvent) {
	erased := s.state.Horizon.Erased.With([]view.ErasedEvent{e})
	s.state.Horizon = view.NewHorizon(s.state.Topics, s.state.LastID, erased)
}

func (s *Store) addTopic(name string) uint32 {
	if _, exists := s.state.TopicIDs[name]; !exists {
		s.state.TopicIDs[name] = uint32(len(s.state.Topics))
		s.state.Topics = append(s.state.Topics, layout.Topic{Name: name})
	}
	return s.state.TopicIDs[name]
}

func (s *Store) set(key, value []byte) { require.NoError(s.t, s.Pebble.Set(key, value, pebble.NoSync)) }

// Borrow implements [view.Store].
func (s *Store) Borrow() (*view.DB, error) { return s.db, nil }

// Return implements [view.Store].
func (*Store) Return() {}

// LockState implements [view.Store].
func (s *Store) LockState() view.State { return s.state }

// UnlockState implements [view.Store].
func (*Store) UnlockState() {}

// LastID implements [view.Store].
func (s *Store) LastID() uint64 { return s.state.LastID }

// Horizon implements [view.Store].
func (s *Store) Horizon() *view.Horizon { return s.state.Horizon }

// TopicID implements [view.Store].
func (s *Store) TopicID(name []byte) uint32 {
	s.TopicLookups++
	return s.state.TopicIDs[string(name)]
}

// ChainAfter implements [view.Store].
func (*Store) ChainAfter(uint64) (layout.Chain, error) { return layout.Chain{}, nil }

// MayHaveRuns implements [view.Store].
func (*Store) MayHaveRuns() bool { return false }

// Rewrites implements [view.Store].
func (s *Store) Rewrites() *view.Rewrites { return s.rewrites }

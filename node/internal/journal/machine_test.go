package journal_test

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/journal/journaltest"
)

const (
	// pages is small, so that the tests go around the file many times.
	pages     = 8
	pageBytes = 4096
)

// machine is everything that a journal has on disk.
type machine struct {
	disk  *journaltest.Disk
	store *memoryStore
	// announced is what earlier versions see: they keep out while it's set.
	announced bool
	// before is called before each step that changes any of these.
	before func(step string) error
	// lost has the evidence of losses that the journal has reported.
	lost []error
}

func newMachine() *machine { return assemble(journaltest.NewDisk(), nil, 0, false) }

func assemble(disk *journaltest.Disk, entries []*raft.Log, generation uint64, announced bool) *machine {
	m := &machine{disk: disk, announced: announced, before: func(string) error { return nil }}
	before := func(step string) error { return m.before(step) }
	m.disk.Before = before
	m.store = &memoryStore{before: before, entries: make(map[uint64]*raft.Log), generation: generation}
	for _, e := range entries {
		m.store.entries[e.Index] = e
	}
	return m
}

// afterPowerLoss returns a new machine with what this one could contain if the power failed now.
func (m *machine) afterPowerLoss(random *rand.Rand) *machine {
	return assemble(m.disk.AfterPowerLoss(random), m.store.all(), m.store.generation, m.announced)
}

func (m *machine) config() journal.Config {
	return journal.Config{
		Store: m.store, Disk: m.disk, Pages: pages,
		Guard:    func(_ string, operation func() error) error { return operation() },
		Replayed: func(*raft.Log) {},
		Lost: func(evidence error) error {
			m.lost = append(m.lost, evidence)
			return nil
		},
		Announce: func(mayExist bool) error {
			if err := m.before("announce"); err != nil {
				return err
			}
			m.announced = mayExist
			return nil
		},
	}
}

// open does what a node does when it starts.
func (m *machine) open(t *testing.T) *journal.Journal {
	t.Helper()
	j, err := journal.Open(m.config())
	require.NoError(t, err)
	require.NoError(t, j.Recover())
	return j
}

// file returns the content of the journal's file, or nil.
func (m *machine) file() []byte {
	data, _ := m.disk.Read()
	return data
}

// memoryStore is a journal.Store. As in bbolt, each write is atomic and durable.
type memoryStore struct {
	journal.Store // the journal needs no other methods
	before        func(step string) error

	mu         sync.Mutex
	entries    map[uint64]*raft.Log
	generation uint64
}

func (s *memoryStore) write(step string, change func()) error {
	if err := s.before(step); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	return nil
}

func (s *memoryStore) all() []*raft.Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.entries), func(a, b *raft.Log) int { return int(a.Index) - int(b.Index) })
}

func (s *memoryStore) FirstIndex() (uint64, error) {
	if all := s.all(); len(all) > 0 {
		return all[0].Index, nil
	}
	return 0, nil
}

func (s *memoryStore) LastIndex() (uint64, error) {
	if all := s.all(); len(all) > 0 {
		return all[len(all)-1].Index, nil
	}
	return 0, nil
}

func (s *memoryStore) GetLog(index uint64, entry *raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[index] == nil {
		return raft.ErrLogNotFound
	}
	*entry = *s.entries[index]
	return nil
}

func (s *memoryStore) StoreLogs(entries []*raft.Log) error {
	return s.write("store entries", func() {
		for _, e := range entries {
			s.entries[e.Index] = e
		}
	})
}

func (s *memoryStore) DeleteRange(from, to uint64) error {
	return s.write("delete entries", func() {
		maps.DeleteFunc(s.entries, func(index uint64, _ *raft.Log) bool { return from <= index && index <= to })
	})
}

func (s *memoryStore) SetUint64(_ []byte, value uint64) error {
	return s.write("store the generation", func() { s.generation = value })
}

func (s *memoryStore) GetUint64([]byte) (uint64, error) {
	if s.generation == 0 {
		return 0, raftboltdb.ErrKeyNotFound
	}
	return s.generation, nil
}

func (*memoryStore) Close() error { return nil }

// entry returns an entry with size bytes of data.
func entry(index, term uint64, size int) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Type: raft.LogType(index % 2), AppendedAt: time.Unix(int64(index), int64(term)).UTC(),
		Extensions: []byte{1, 2, 3, byte(index)}, Data: bytes.Repeat([]byte{byte(index), byte(term)}, size/2),
	}
}

// readAll returns the entries of a log, which must have no gap.
func readAll(t *testing.T, log raft.LogStore) (all []*raft.Log) {
	t.Helper()
	first, err := log.FirstIndex()
	require.NoError(t, err)
	last, err := log.LastIndex()
	require.NoError(t, err)
	for index := max(first, 1); index <= last; index++ {
		e := new(raft.Log)
		if err := log.GetLog(index, e); err != nil {
			t.Fatalf("entry %d of %d to %d: %v", index, first, last, err)
		}
		all = append(all, e)
	}
	return all
}

func isSameLog(a, b []*raft.Log) bool {
	return slices.EqualFunc(a, b, func(a, b *raft.Log) bool {
		return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && a.AppendedAt.Equal(b.AppendedAt) &&
			bytes.Equal(a.Extensions, b.Extensions) && bytes.Equal(a.Data, b.Data)
	})
}

package store

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Flush writes all commits to disk and returns the durable position, which is at least
// [Store.Applied] at the time of the call. The Raft log may then be truncated up to this position,
// and Open rejects a store that contains less. After an error, only the positions that earlier
// calls returned are durable.
func (s *Store) Flush() (RaftPosition, error) {
	s.adminMu.Lock()
	defer s.adminMu.Unlock()
	return s.flush()
}

// flush does the work of Flush. The caller must hold adminMu.
func (s *Store) flush() (RaftPosition, error) {
	gen, err := s.borrow()
	if err != nil {
		return RaftPosition{}, err
	}
	defer s.giveBack()
	if err := s.flushMemTables(gen); err != nil {
		return RaftPosition{}, fmt.Errorf("flush: %w", err)
	}
	// Commits continue during the flush, so Applied may already be ahead of the disk.
	p, _, err := s.durableMeta(gen, "")
	if err != nil || p == s.durable {
		return p, err
	}
	// Raft may truncate its log as soon as Flush returns. CURRENT must have the position by then, or Open
	// couldn't tell that a store has lost entries that the log no longer has.
	if err := writeCurrent(s.fs, s.dir, current{generation: gen.number, durable: p}); err != nil {
		return RaftPosition{}, fmt.Errorf("flush: %w", err)
	}
	s.durable = p
	return p, nil
}

// flushMemTables writes all commits to disk. It does nothing if the last commit is already there.
func (s *Store) flushMemTables(gen *generation) error {
	applied := s.Applied()
	if p, _, err := s.durableMeta(gen, ""); err != nil || p == applied {
		return err
	}
	return s.flushAll(gen)
}

// flushAll writes the memtables to disk, including what the tasks in the background have written.
func (s *Store) flushAll(gen *generation) error {
	done, err := awaitIn(s, gen, gen.db.AsyncFlush)
	if err != nil {
		return err
	}
	// Pebble retries a failed flush forever, so done may never be closed.
	select {
	case <-done:
		return nil
	case <-s.failed:
		return s.failure
	}
}

// maxReplayWait is about how long a start may wait for keys while it repeats what wasn't flushed. With little memory
// and a disk that allows 3,000 reads a second, a full memtable would take half a minute.
const maxReplayWait = 2 * time.Second

// limitReplay starts a flush if the commits since the last one have waited too long for keys.
func (s *Store) limitReplay(gen *generation) error {
	waited := s.memory.keyWaits.total.Load()
	if time.Duration(waited-gen.keyWaitAtFlush.Load()) < maxReplayWait {
		return nil
	}
	gen.keyWaitAtFlush.Store(waited) // the flush may not begin before the next call
	_, err := awaitIn(s, gen, gen.db.AsyncFlush)
	return err
}

// DurableMeta returns the position that is on disk now, and an entry of the state machine's
// metadata at that position, or nil if the entry doesn't exist. Don't truncate the log up to this
// position: only [Store.Flush] returns positions for that.
func (s *Store) DurableMeta(name string) (RaftPosition, []byte, error) {
	gen, err := s.borrow()
	if err != nil {
		return RaftPosition{}, nil, err
	}
	defer s.giveBack()
	return s.durableMeta(gen, name)
}

func (s *Store) durableMeta(gen *generation, name string) (RaftPosition, []byte, error) {
	if err := s.checkFailed(); err != nil {
		return RaftPosition{}, nil, err
	}
	type positioned struct {
		RaftPosition
		value []byte
	}
	onDisk := layout.KeysOf(kindMeta)
	// There is no write-ahead log, so a crash loses whatever is only in the memtables.
	onDisk.OnlyReadGuaranteedDurable = true
	// One iterator reads both, so a flush in between can't pair the position with a later value.
	p, err := view.Iterate(gen.db, onDisk, func(it *pebble.Iterator) (positioned, error) {
		applied, err := readAppliedState(it)
		if err != nil {
			return positioned{}, err
		}
		p := positioned{RaftPosition: applied.position}
		if it.SeekPrefixGE(namedKey(name)) {
			value, err := it.ValueAndErr()
			if err != nil {
				return p, err
			}
			p.value = append([]byte{}, value...)
		}
		return p, nil
	})
	return p.RaftPosition, p.value, err
}

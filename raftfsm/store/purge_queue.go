package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

const (
	// In the queue, each request has an entry for each of its ids. Because it may have none, it
	// also has one for purgeRequest. purgeExpired stands for all events that retention has removed.
	purgeRequest = 0
	purgeExpired = math.MaxUint64
	// purgeRows is followed by the prefix of deleted rows.
	purgeRows = math.MaxUint64 - 1
)

const purgeKeyLen = 1 + 8 + 8

func purgeKey(index, id uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{kindPurge}, index), id)
}

func parsePurgeKey(key []byte) (index, id uint64, err error) {
	// Only an entry for rows has anything after the id: their prefix.
	if len(key) < purgeKeyLen || len(key) > purgeKeyLen && binary.BigEndian.Uint64(key[9:]) != purgeRows {
		return 0, 0, fmt.Errorf("%w: key %x of a purge", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(key[1:]), binary.BigEndian.Uint64(key[9:]), nil
}

// queuePurge adds an erasure to the queue.
func queuePurge(batch *pebble.Batch, e *PurgeRequest) error {
	ids := append([]uint64{purgeRequest}, e.IDs...)
	if e.Expired {
		ids = append(ids, purgeExpired)
	}
	for _, id := range ids {
		if err := batch.Set(purgeKey(e.Index, id), nil, nil); err != nil {
			return err
		}
	}
	if e.Rows == nil {
		return nil
	}
	return batch.Set(append(purgeKey(e.Index, purgeRows), e.Rows...), nil, nil)
}

// purgeQueue describes the queue: it has the requests after the log index done, up to last.
type purgeQueue struct {
	done, last uint64
	// reached is what [Store.Purging] returns.
	reached uint64
	// expectsMore is [PurgeRequest.expectsMore] for the last request.
	expectsMore bool
}

func (q purgeQueue) isEmpty() bool { return q.done >= q.last }

// add adds a request. No other request has come since the log index before.
func (q *purgeQueue) add(index, before uint64) {
	// done stands still while the queue is empty. Without catching up, Purged would fall back to the last
	// purge.
	if q.isEmpty() {
		q.done = before
	}
	q.last = index
}

func readPurgeQueue(it *pebble.Iterator) (q purgeQueue, err error) {
	if !it.SeekGE([]byte{kindPurge}) || it.Key()[0] != kindPurge {
		return q, it.Error()
	}
	first, _, err := parsePurgeKey(it.Key())
	if err != nil || !it.SeekLT(layout.KeyAfter(kindPurge)) {
		return q, errors.Join(err, it.Error())
	}
	last, _, err := parsePurgeKey(it.Key())
	return purgeQueue{done: first - 1, last: last}, err
}

// Purged returns a log index up to which the live database has completed the purges of all
// erasures. A checkpoint that is created afterwards contains nothing of their events.
func (s *Store) Purged() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.purged()
}

// Purged is like [Store.Purged].
func (c *Checkpoint) Purged() uint64 { return c.purged() }

func (s *summary) purged() uint64 {
	// With nothing left to purge, every applied entry counts, and not just those up to the last erasure.
	if s.queue.isEmpty() {
		return s.applied.position.Index
	}
	return s.queue.done
}

// Purging returns the id up to which the running purge has overwritten its events, or 0. It only shows
// progress: old files may still contain these events, and the next purge starts at its own first event.
func (s *Store) Purging() uint64 {
	s.stateMu.RLock()
	defer s.stateMu.RUnlock()
	return s.queue.reached
}

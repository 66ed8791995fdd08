package reclaim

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
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{KindQueue}, index), id)
}

// ParseQueueKey returns the log index and the id in a key of the queue.
func ParseQueueKey(key []byte) (index, id uint64, err error) {
	// Only an entry for rows has anything after the id: their prefix.
	if len(key) < purgeKeyLen || len(key) > purgeKeyLen && binary.BigEndian.Uint64(key[9:]) != purgeRows {
		return 0, 0, fmt.Errorf("%w: key %x of a purge", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(key[1:]), binary.BigEndian.Uint64(key[9:]), nil
}

// Request asks for the purge of an erasure.
type Request struct {
	// Index is the index of the erasure's log entry.
	Index uint64
	// IDs contains the events to purge. Expired adds all that retention has removed.
	IDs     []uint64
	Expired bool
	// Rows is the prefix of a meter's deleted rows, or nil.
	Rows []byte
}

// Enqueue adds the keys of a request to a batch. After the commit, call [Queue.Add].
func Enqueue(batch *pebble.Batch, e Request) error {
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

// Queue describes the queue: it has the requests after the log index done, up to last.
type Queue struct {
	done, last uint64
	// reached is what [Queue.Reached] returns.
	reached uint64
	// expectsMore means that the last request has forgotten some rows of a meter, so others usually follow.
	expectsMore bool
}

// IsEmpty reports whether all purges are complete.
func (q Queue) IsEmpty() bool { return q.done >= q.last }

// Done returns the log index up to which the purges are complete, unless the queue is empty.
func (q Queue) Done() uint64 { return q.done }

// Reached returns the id up to which the running purge has overwritten its events, or 0.
func (q Queue) Reached() uint64 { return q.reached }

// Add adds a request. No other request has come since the log index before.
func (q *Queue) Add(index, before uint64, expectsMore bool) {
	// done stands still while the queue is empty. Without catching up, it would fall back to the last
	// purge.
	if q.IsEmpty() {
		q.done = before
	}
	q.last = index
	q.expectsMore = expectsMore
}

// ReadQueue describes the queue of a database.
func ReadQueue(it *pebble.Iterator) (q Queue, err error) {
	if !it.SeekGE([]byte{KindQueue}) || it.Key()[0] != KindQueue {
		return q, it.Error()
	}
	first, _, err := ParseQueueKey(it.Key())
	if err != nil || !it.SeekLT(layout.KeyAfter(KindQueue)) {
		return q, errors.Join(err, it.Error())
	}
	last, _, err := ParseQueueKey(it.Key())
	return Queue{done: first - 1, last: last}, err
}

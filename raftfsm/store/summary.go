package store

import (
	"bytes"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// summary is the part of the database that the store keeps in memory.
type summary struct {
	applied appliedState
	// topics contains each topic at the index that is its id. topicIDs maps names to ids.
	// Invariant: the counts add up to applied.Unique.
	topics   []layout.Topic
	topicIDs map[string]uint32
	// nextEra is the number for the next era that starts.
	nextEra uint32
	// meters is sorted by number, and replaced with each commit.
	meters []meter.State
	// nextDeadline is [Holds.NextDeadline]. It's 0 until the first commit has read the holds.
	nextDeadline uint64
	// allowed caches which topics readers may see.
	allowed *view.AllowedTopics
	// horizon describes what is removed or erased. It's never nil.
	horizon *view.Horizon
	queue   reclaim.Queue
	// retried is what [Store.Retried] returns.
	retried uint64
	// floor is the id of the first event in a block, or 0 if there are no blocks. It's set when the
	// database is opened.
	floor uint64
	// swept is the value of [reclaim.SweptKey]. It's set when the database is opened.
	swept uint64
	// others is the sum of the hashes of everything except the events: of each entry of the state
	// machine's metadata, of what retention has removed from each topic, and of its eras.
	others uint64
	// lastMeta contains the metadata that the last transaction set. The next transaction usually
	// sets the same entries.
	lastMeta map[string][]byte
	// hashes contains the last keptHashes hashes, the oldest first.
	hashes []StateHash
}

// loadSummary reads the summary of a database and checks that its parts are consistent.
func loadSummary(db pebble.Reader) (summary, error) {
	sum, err := view.Iterate(db, &pebble.IterOptions{}, readSummary)
	if err != nil {
		return summary{}, err
	}
	sum.swept, err = view.ReadNumber(db, reclaim.SweptKey())
	return sum, err
}

// readTopics adds the stored topics to the summary, and returns the number of their events.
func (s *summary) readTopics(it *pebble.Iterator) (events uint64, err error) {
	for valid := it.SeekGE(topicMetaKey(0)); valid; valid = it.Next() {
		id, ok := parseTopicMetaKey(it.Key())
		if !ok {
			break
		}
		value, err := it.ValueAndErr()
		if err != nil {
			return 0, err
		}
		t, err := layout.DecodeTopic(value)
		if err != nil {
			return 0, err
		}
		// A topic's id is its index, so a gap would give the later topics the dedup keys of others.
		if next := uint32(len(s.topics)); id != next {
			return 0, fmt.Errorf("%w: topic %d is missing", oncelog.ErrCorrupt, next)
		}
		s.topics = append(s.topics, t)
		s.topicIDs[t.Name] = id
		s.others += t.HashRemoved()
		events += t.Count
	}
	return events, it.Error()
}

func readSummary(it *pebble.Iterator) (summary, error) {
	applied, err := readAppliedState(it)
	if err != nil {
		return summary{}, err
	}
	sum := summary{applied: applied, topicIDs: make(map[string]uint32), allowed: new(view.AllowedTopics)}
	events, err := sum.readTopics(it)
	if err != nil {
		return summary{}, err
	}
	if err := sum.readEras(it); err != nil {
		return summary{}, err
	}
	named, err := hashNamedMeta(it)
	if err != nil {
		return summary{}, err
	}
	sum.others += named
	erased, err := readErased(it)
	if err != nil {
		return summary{}, err
	}
	sum.queue, err = reclaim.ReadQueue(it)
	if err != nil {
		return summary{}, err
	}
	sum.meters, err = readMeters(it)
	if err != nil {
		return summary{}, err
	}
	sum.retried, err = readRetried(it, applied.position, erased)
	if err != nil {
		return summary{}, err
	}
	sum.horizon = view.NewHorizon(sum.topics, applied.Unique, erased)
	// The map is shorter than the list if two topics have the same name.
	if events != applied.Unique || len(sum.topicIDs) != len(sum.topics) {
		return summary{}, fmt.Errorf("%w: %d events in %d topics, but %d in the applied state",
			oncelog.ErrCorrupt, events, len(sum.topicIDs), applied.Unique)
	}
	last, err := lastBlockEnd(it)
	if err != nil {
		return sum, err
	}
	// This holds even if retention has removed every event, because package reclaim keeps the blocks from the
	// last anchor on.
	if last != applied.Unique {
		return sum, fmt.Errorf("%w: the last block ends at event %d, the applied state at %d",
			oncelog.ErrCorrupt, last, applied.Unique)
	}
	if it.SeekGE([]byte{kindBlock}) && it.Key()[0] == kindBlock {
		sum.floor, err = layout.ParseBlockKey(it.Key())
	}
	// A trim is on disk before its blocks are deleted, so not even a crash can explain this.
	if sum.floor > sum.horizon.First {
		err = fmt.Errorf("%w: the first block begins at event %d, but event %d is kept",
			oncelog.ErrCorrupt, sum.floor, sum.horizon.First)
	}
	return sum, err
}

// lastBlockEnd returns the id of the newest event in a block, or 0 if there are no blocks.
func lastBlockEnd(it *pebble.Iterator) (uint64, error) {
	if !it.SeekLT(layout.KeyAfter(kindBlock)) || it.Key()[0] != kindBlock {
		return 0, nil
	}
	b, err := layout.CurrentBlock(it)
	if err != nil {
		return 0, err
	}
	return b.Last(), nil
}

// hashNamedMeta returns the sum of the hashes of the state machine's metadata.
func hashNamedMeta(it *pebble.Iterator) (sum uint64, err error) {
	for valid := it.SeekGE(namedKey("")); valid && bytes.HasPrefix(it.Key(), namedKey("")); valid = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return 0, err
		}
		sum += hashMeta(string(it.Key()[2:]), value)
	}
	return sum, it.Error()
}

package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/remedy"
)

// ErrBadRequest is returned for an invalid request from a faulty node or a node with a different
// version.
var ErrBadRequest = errors.New("rejected before it reaches the log")

// CheckEntries returns an error if the entries of a request don't form a valid continuation of a
// log. Raft trusts its peers: it would store such entries, and panic on a configuration that can't
// be decoded, now and each time the node starts.
func CheckEntries(r *raft.AppendEntriesRequest) error {
	index, term := r.PrevLogEntry, r.PrevLogTerm
	for _, e := range r.Entries {
		index++
		switch {
		case e == nil || e.Index != index:
			return fmt.Errorf("%w: no entry %d after entry %d", ErrBadRequest, index, index-1)
		// Terms never decrease within a log, and no leader has an entry from a term after its own.
		case e.Term < term || e.Term > r.Term:
			return fmt.Errorf("%w: entry %d is of term %d, after term %d, from a leader of term %d",
				ErrBadRequest, index, e.Term, term, r.Term)
		}
		term = e.Term
		switch e.Type {
		case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
		case raft.LogConfiguration:
			if err := CheckConfiguration(e.Data); err != nil {
				return fmt.Errorf("entry %d: %w", index, err)
			}
		default:
			return fmt.Errorf("%w: entry %d is of the unknown type %d", ErrBadRequest, index, e.Type)
		}
	}
	return nil
}

// CheckConfiguration returns an error if Raft would panic when it decodes a configuration.
func CheckConfiguration(data []byte) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: the configuration does not decode: %v", ErrBadRequest, p)
		}
	}()
	raft.DecodeConfiguration(data)
	return nil
}

// SkipTruncated removes entries from a leader's request that this node has already truncated from its
// log, because the store contains them. Raft compares the entry before the request's first one with
// its own log, and rejects the request if that entry was truncated. The leader would then send a
// snapshot, which doesn't help if the snapshot ends before this log begins. And while this follower
// rejects everything, there may be no majority for a newer snapshot.
func (l *Log) SkipTruncated(r *raft.AppendEntriesRequest) {
	applied := l.Applied()
	switch {
	case r.PrevLogEntry == 0:
		return // Raft compares nothing
	case r.PrevLogEntry > applied.Index:
		return // the entry may not be committed, so only Raft's comparison shows that the logs match
	case r.Term < applied.Term:
		return // a deposed leader may lack applied entries
	case r.PrevLogEntry == applied.Index && r.PrevLogTerm != applied.Term:
		return // the logs differ, and skipping the comparison would hide that
	}
	first, err := l.FirstIndex()
	if first == 0 && l.dropped.Load() > 0 {
		first = applied.Index + 1 // Raft would compare the request with a dropped entry
	}
	if err != nil || r.PrevLogEntry >= first {
		return // the log has the entry or is empty, or the error is already stopping the node
	}
	r.PrevLogEntry, r.PrevLogTerm = 0, 0 // every later leader's log contains the applied entries
	r.Entries = slices.DeleteFunc(r.Entries, func(e *raft.Log) bool { return e.Index < first })
}

// errConflict means that a leader's log differs from entries that this node has seen committed.
// That can't happen with intact copies of one log. So one copy has continued from an older state
// and lost acknowledged events, for example after a recovery or restore that not all nodes know of.
var errConflict = remedy.Included(fmt.Errorf("%w: the leader's log differs from what this node has stored: "+
	"one of the two continued from an older state and lacks acknowledged events; "+
	"this node changes nothing and stops; look at the others (oncelog status, oncelog verify), "+
	"and keep this directory until it is clear which copy is right; "+
	"to follow the others then, start with an empty one", oncelog.ErrCorrupt))

// Conflicts reports whether entries of a leader differ from entries that this node has seen
// committed. Raft would replace them, so Conflicts tells the node to stop. Leaders of earlier terms
// never conflict, because Raft rejects their requests anyway.
func (l *Log) Conflicts(term uint64, entries []*raft.Log) bool {
	protected := l.lastProtected()
	if term < protected.Term {
		return false
	}
	for _, e := range entries {
		// A leader may replace entries that aren't known to be committed.
		if e.Index > protected.Index {
			return false
		}
		var own raft.Log
		err := l.GetLog(e.Index, &own)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue // the log begins later
		}
		// Two copies that continued separately can reach the same term and index, so the data counts
		// too. There is no data if the entry only stands for the end of a snapshot.
		if err == nil && own.Term == e.Term && (e.Data == nil || bytes.Equal(own.Data, e.Data)) {
			continue
		}
		if overtaken, err := l.overtaken(l.Applied()); err == nil && overtaken {
			return false // Raft is about to drop this log, because of a snapshot
		}
		if err == nil { // otherwise, GetLog has already stopped the node
			l.Fail(fmt.Errorf("raft log %s: entry %d of term %d, where the leader has term %d: %w",
				l.path, e.Index, own.Term, e.Term, errConflict))
		}
		return true
	}
	return false
}

// checkTail returns an errConflict if the log is about to lose committed entries at its end. It is
// the last safeguard against losing acknowledged events, whatever the cause.
func (l *Log) checkTail(from, to, last uint64) error {
	// Before Raft runs, Reconcile drops the end of an overtaken log on purpose.
	if !l.started.Load() || to < last {
		return nil
	}
	protected := l.lastProtected()
	// Nothing is lost if the entries aren't known to be committed, or if the store is past all of them.
	if from > protected.Index || l.Applied().Index > last {
		return nil
	}
	first, err := l.FirstIndex()
	if err != nil || from <= first { // Raft truncates the head, or drops a log that the store has overtaken
		return err
	}
	return fmt.Errorf("raft log %s: entries %d to %d were to be dropped, and entry %d is committed: %w",
		l.path, from, last, protected.Index, errConflict)
}

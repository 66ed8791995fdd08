package raftlog

import (
	"bytes"
	"fmt"
)

// Raft doesn't export the names of its keys. TestRaftUsesTheKeysThatTheLogKnows checks them.
var (
	// TermKey is Raft's key for its current term.
	TermKey = []byte("CurrentTerm")
	// voteKey is Raft's key for the term of the node's last vote.
	voteKey = []byte("LastVoteTerm")
)

// Set implements raft.StableStore.
func (l *Log) Set(key, value []byte) error {
	return l.doOrBlock("write the vote", func() error { return l.store.Set(key, value) })
}

// Get implements raft.StableStore.
func (l *Log) Get(key []byte) (value []byte, err error) {
	err = l.doOrBlock("read the vote", func() error {
		value, err = l.store.Get(key)
		return err
	})
	return value, err
}

// SetUint64 implements raft.StableStore. Raft's only numbers are terms: its current one, and the
// term of its last vote. A node that lowered one of them could vote twice in a term, or follow a
// deposed leader. So SetUint64 stops the node instead.
func (l *Log) SetUint64(key []byte, term uint64) error {
	return l.doOrBlock("write the term", func() error {
		l.termMu.Lock()
		defer l.termMu.Unlock()
		switch stored, err := l.store.GetUint64(key); {
		case err != nil && !isNotFound(err):
			return err
		case term < stored:
			return fmt.Errorf("%s must not go back from %d to %d", key, stored, term)
		case term == stored && err == nil:
			return nil // it's already on disk, and a write would cost two syncs
		}
		err := l.store.SetUint64(key, term)
		// A second record of the vote lets the next start notice if this file has lost it (see
		// checkLoss).
		if err == nil && bytes.Equal(key, voteKey) {
			l.committed.noteVote(term)
		}
		return err
	})
}

// GetUint64 implements raft.StableStore.
func (l *Log) GetUint64(key []byte) (value uint64, err error) {
	err = l.doOrBlock("read the term", func() error {
		value, err = l.store.GetUint64(key)
		return err
	})
	return value, err
}

// storedTerm returns the term under a key, or 0 if there is none.
func (l *Log) storedTerm(key []byte) (uint64, error) {
	term, err := l.GetUint64(key)
	if isNotFound(err) {
		return 0, nil
	}
	return term, err
}

// RaiseTerm makes sure that Raft starts in this term or a later one. Call it before Raft runs.
func (l *Log) RaiseTerm(term uint64) error {
	stored, err := l.storedTerm(TermKey)
	if err != nil {
		return err
	}
	return l.SetUint64(TermKey, max(stored, term))
}

// UndoBootstrap resets a log if a crash interrupted its bootstrap. Raft first writes the first
// term, then the first configuration. It refuses to bootstrap a log that already has a term, so the
// node would never get a configuration. A node that has voted keeps its term.
func (l *Log) UndoBootstrap() error {
	// An interrupted bootstrap leaves term 1 and nothing else: no applied entry, no stored entry, no
	// vote.
	switch term, err := l.GetUint64(TermKey); {
	case err != nil && !isNotFound(err):
		return err
	case term != 1 || l.Applied().Index > 0:
		return nil
	}
	last, err := l.LastIndex()
	if err != nil || last > 0 {
		return err
	}
	if _, err := l.GetUint64(voteKey); !isNotFound(err) {
		return err // nil if the node has voted
	}
	// This is the only term that goes back. Nothing was written or promised in it.
	return l.do("write the term", func() error { return l.store.SetUint64(TermKey, 0) })
}

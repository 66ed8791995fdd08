package raftlog

import (
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// raft.db can lose its newest contents and still be a valid file: bbolt goes back one transaction if
// the newest meta page is damaged, a flipped bit can hide the last entries of a page, and someone can
// put an older copy there. Raft would then vote as if the node had never acknowledged those entries.
//
// So Open looks for evidence of a loss, and tells Options.Lost. The evidence doesn't show how much is
// lost, because the file committed may be a second behind after a power failure.

// reportLoss passes evidence of a loss to Options.Lost.
func (l *Log) reportLoss(format string, args ...any) error {
	return l.reportLossIn(l.path, fmt.Errorf(format, args...))
}

// reportLossIn is reportLoss for one of the log's files.
func (l *Log) reportLossIn(path string, evidence error) error {
	if l.Lost == nil {
		return nil
	}
	evidence = fmt.Errorf("%w: raft log %s %w", oncelog.ErrCorrupt, path, evidence)
	// If the store has all entries up to the end of a gap, the node doesn't need them.
	if gap, ok := errors.AsType[*journal.GapError](evidence); ok && gap.Through > l.Applied().Index {
		l.gap = evidence
	}
	return l.Lost(l.Committed(), evidence)
}

// Gap returns the evidence if Open has found that the log may lack more than an interrupted write, or else nil.
// The node may have acknowledged those entries, but that doesn't make them committed, unless it's the only voter.
func (l *Log) Gap() error { return l.gap }

// leaveToAStart is Options.Lost for [Verify]. Only a start shows whether the damage has cost anything, so its advice
// must not abandon the directory.
func leaveToAStart(_ store.RaftPosition, evidence error) error {
	return remedy.Included(fmt.Errorf("%w (keep this directory, and start the node with this version: "+
		"it either recovers, or explains what to do; once it's ready, stop it and try again)", evidence))
}

// checkFile checks the file before bbolt opens it. bbolt's first transaction overwrites a damaged
// meta page, so the loss must be on record by then.
func (l *Log) checkFile() error {
	var found findings
	err := l.protect("open", func() (err error) {
		found, err = checkPages(l.path, &l.atOpen)
		return err
	})
	switch {
	case err != nil:
		return err
	case found.hidesEnd:
		evidence := errors.New("has a damaged page that hides its last entries")
		err = l.reportLossIn(l.path, &journal.GapError{Evidence: evidence, Through: journal.Unknown})
	case found.damagedMeta:
		// Nothing shows reliably whether the damaged page was the newer one.
		err = l.reportLoss("has a damaged meta page, and may have lost its last write")
	}
	if err != nil {
		return err
	}
	for _, m := range found.corrected {
		if err := m.writeTo(l.path); err != nil {
			return err
		}
	}
	return nil
}

// checkLoss compares the log with the file committed. If Options.Lost accepts a loss, checkLoss
// restores the term and the vote as far as they are known.
func (l *Log) checkLoss() error {
	if l.Lost == nil {
		return nil
	}
	last, err := l.LastEntry()
	if err != nil {
		return err
	}
	term, err := l.storedTerm(TermKey)
	if err != nil {
		return err
	}
	voted, err := l.storedTerm(voteKey)
	if err != nil {
		return err
	}
	c := l.committed
	// If the store has reached the index, the node has every committed entry up to there.
	lacks := func(p store.RaftPosition) bool { return l.Applied().Index < p.Index && last.Compare(p) < 0 }
	// A node enters a term before it stores an entry or votes in it, so each of these is a lower bound.
	reached := max(last.Term, c.atOpen.Term, c.written.Term, c.voted, voted)
	switch {
	case lacks(c.atOpen):
		err = l.reportLoss("ends at entry %d, but the node had applied entry %d", last.Index, c.atOpen.Index)
	case lacks(c.written):
		err = l.reportLoss("ends at entry %d, but the node had stored entry %d", last.Index, c.written.Index)
	case voted < c.voted:
		err = l.reportLoss("has lost the node's vote of term %d", c.voted)
	case term < reached:
		err = l.reportLoss("is in term %d, but the node had reached term %d", term, reached)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	// The repairs destroy evidence, so they must wait until the loss is on record. Without them, the
	// node could follow a deposed leader, or vote twice in a term.
	if err := l.RaiseTerm(reached); err != nil {
		return err
	}
	if voted < c.voted {
		return l.SetUint64(voteKey, c.voted)
	}
	return nil
}

// AcceptLoss forgets the committed entries that the log has lost. A recovery calls it before Raft runs,
// because other entries then take their indexes, and [Log.Conflicts] would take those for committed.
// Entries that are still known to be committed stay protected.
func (l *Log) AcceptLoss() error {
	l.gap = nil
	committed, applied := l.Committed(), l.Applied()
	last, err := l.LastIndex()
	if err != nil || committed.Index <= applied.Index { // the store has them all
		return err
	}
	for index := min(last, committed.Index); index > applied.Index; index-- {
		term, err := l.Term(index)
		if err != nil {
			return err
		}
		// One leader wrote both entries, so this one precedes the committed one. An entry of an earlier
		// term proves nothing: an older copy of the file may have entries that were replaced since.
		if term == committed.Term {
			return l.committed.lower(store.RaftPosition{Term: term, Index: index})
		}
	}
	return l.committed.lower(applied)
}

// Committed returns the last entry that the node had seen committed when it opened the log.
func (l *Log) Committed() store.RaftPosition { return l.committed.atOpen }

// Path returns the path of the log's file.
func (l *Log) Path() string { return l.path }

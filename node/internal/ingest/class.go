package ingest

import (
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm"
)

const (
	// smallBytes is the size below which a piece costs less than the call that carries it.
	smallBytes = 8 << 10
	// checkBytes replaces it for checks, because clients join those of many callers. They rely on this size.
	checkBytes = 64 << 10
)

// class is the urgency of a request or a command. Nodes send these values to their leader, so they must not change.
type class int64

const (
	classLarge class = iota
	classSmall
	// classCheck is small, and has limits or holds, or is marked as urgent. A user's own request is usually waiting for it.
	classCheck
)

// MarkUrgent gives a request the class that it would have with limits. Settlements need that, because they look like
// other events, and a follower may not know their holds yet.
func MarkUrgent(pieces []*Piece) { pieces[0].isUrgent = true }

// classOf returns the class of a request's events.
func classOf(pieces []*Piece) class {
	first := pieces[0]
	switch {
	case len(pieces) > 1:
		return classLarge
	case (len(first.limits) > 0 || first.isHolds() || first.isUrgent) && len(first.records) < checkBytes:
		return classCheck
	case len(first.records) < smallBytes:
		return classSmall
	}
	return classLarge
}

// mark tells the leader the class of a command. Its size can't, because it may contain many small requests.
//
// The class takes the place of the command's time. Leaders of all versions overwrite that, so it's never stored.
func (c class) mark(command []byte) {
	if c != classLarge { // the time is already 0
		raftfsm.Stamp(command, int64(c))
	}
}

// hasHoldsOrSettlements reports whether a command that a node has submitted has holds, or is a check without limits,
// which only an urgent request can be.
func hasHoldsOrSettlements(command []byte) bool {
	kind := raftfsm.KindOf(command)
	return kind == raftfsm.KindHolds || kind == raftfsm.KindMixed && classOfCommand(command) == classCheck
}

// classOfCommand returns the class of a command that a node has submitted.
func classOfCommand(command []byte) class {
	marked := class(raftfsm.StampOf(&raft.Log{Type: raft.LogCommand, Data: command}))
	// Operations have no mark.
	if marked == classLarge && len(command) < smallBytes {
		return classSmall
	}
	return marked
}

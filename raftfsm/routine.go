package raftfsm

import (
	"bytes"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// IsRoutine reports whether a cluster writes an entry by itself, so that nobody would miss it: for an election, its
// membership, a checkpoint of time or housekeeping. Every other entry is a change, even if it can't be decoded.
func IsRoutine(entry *raft.Log) bool { return IsRoutineExcept(entry, Operation{}) }

// NewMark returns an operation that changes nothing, but that no version takes for routine. It's an ack for a name
// that no consumer can have, so ignore an error for which [IsRejection] returns true.
func NewMark(name string) Operation { return NewAckClaim(consumer.Ack{Name: "(" + name + ")"}) }

// IsRoutineExcept is like [IsRoutine], but ignores a mark.
func IsRoutineExcept(entry *raft.Log, mark Operation) bool {
	if entry.Type != raft.LogCommand {
		return entry.Type == raft.LogNoop || entry.Type == raft.LogBarrier || entry.Type == raft.LogConfiguration
	}
	c, err := Decode(entry.Data)
	if err != nil {
		return false
	}
	for _, b := range c.Batches {
		if len(b.Operations) == 0 { // events or holds
			return false
		}
		for _, o := range b.Operations {
			isMark := o.Code == mark.Code && bytes.Equal(o.Argument, mark.Argument)
			if !isMark && !o.isRoutine() {
				return false
			}
		}
	}
	return true
}

func (o *Operation) isRoutine() bool {
	isRoutine := o.declaration().isRoutine
	return o.has(housekeeping) || isRoutine != nil && isRoutine(o)
}

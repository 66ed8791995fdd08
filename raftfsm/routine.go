package raftfsm

import (
	"bytes"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// IsRoutine reports whether a cluster writes an entry by itself, so that nobody would miss it: for an election, its
// membership, a checkpoint of time or housekeeping. Every other entry is a change, even if it can't be decoded.
func IsRoutine(entry *raft.Log) bool {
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
		for i := range b.Operations {
			if !b.Operations[i].isRoutine() {
				return false
			}
		}
	}
	return true
}

func (o *Operation) isRoutine() bool {
	switch o.Code {
	case TrimTopic, SkipClaims, BackfillMeter, ExpireHolds: // a checkpoint of time has the code of a trim
		return true
	case AckClaim: // see NewPurge
		ack, _ := consumer.DecodeAck(o.Argument) // check has accepted it
		return ack.Name == ""
	case EraseEvents:
		return bytes.Equal(o.Argument, NewErasureNote(routineNote, "", "").Argument)
	default:
		return false
	}
}

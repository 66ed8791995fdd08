package raftfsm

import (
	"bytes"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// There is one rule for purges: an entry that erases something, or that carries the bytes of an
// erased event, requires a purge. [FSM.PurgeDue] is the last such entry.
//
// A refused event is only in the Raft log, and counts as erased if it's in an erasure's scope (scopes.go).
//
// An operation that requires a purge also starts it, with requirePurge. A retry of an erased event
// doesn't, because a publisher may repeat it every second, and because earlier versions wouldn't
// notice. The store only notes the retry, outside the digest, and a node later starts one purge
// for all retries so far.

// requirePurge makes all nodes purge their stores and Raft logs through the entry that is being
// applied. If the entry erases no events, request is m.erased.Erase(nil). For an operation that
// calls requirePurge, mayCarry must return true unless it can find all that the operation erases.
func (m *machine) requirePurge(request store.PurgeRequest, step *store.Step) {
	request.Index = m.index
	m.erasures.Index = m.index
	m.change(metaErasures, m.erasures.encode())
	step.Erasures = append(step.Erasures, request)
}

// quotesErased reports whether a worker gives a reason for the failure of an erased event. A node
// drops such a reason, but the erasure may have overtaken the worker's report.
func (m *machine) quotesErased(o Operation) bool {
	if o.Code != AckClaim || m.erased.Len() == 0 {
		return false
	}
	ack, _ := consumer.DecodeAck(o.Argument) // check has accepted it
	return slices.ContainsFunc(ack.Steps, func(s consumer.Step) bool {
		return s.Reason != "" && m.erased.Has(s.Failed)
	})
}

// PurgeDue returns the last entry that requires a purge, or 0. A node that has purged its files
// through this entry has nothing left of any erased event. While the result is after
// [Erasures.Index], no purge has been started for it.
func (f *FSM) PurgeDue() uint64 {
	started := f.Erasures().Index
	if started == 0 {
		return 0 // no retry can bring anything back
	}
	return max(started, f.store.Retried())
}

// routineNote is the reason of a note that no person has asked for.
const routineNote = "purged retries of refused events"

// NewPurge returns an operation that starts a purge. The state machine may reject the operation, so
// ignore an error for which [IsRejection] returns true.
//
// If possible, the operation is an ack that quotes an erased event, because all versions with erasures
// purge after that, and it takes no place in [Erasures.Recent]. No consumer has the empty name.
func (f *FSM) NewPurge() Operation {
	if f.store.Erased().Len() == 0 {
		return NewErasureNote(routineNote, "", "")
	}
	return NewAckClaim(consumer.Ack{Steps: []consumer.Step{{Failed: f.store.Erased().First(), Reason: "purge"}}})
}

// isPurgeAck and isPurgeNote recognize the two results of NewPurge.
func isPurgeAck(o *Operation) bool {
	ack, _ := consumer.DecodeAck(o.Argument) // check has accepted it
	return ack.Name == ""
}

func isPurgeNote(o *Operation) bool {
	return bytes.Equal(o.Argument, NewErasureNote(routineNote, "", "").Argument)
}

// Carries reports whether an applied entry may contain something that is erased by now. A purge
// can keep the entries at the end of the Raft log for which it returns false.
func (f *FSM) Carries(entry *raft.Log) (bool, error) {
	if entry.Type != raft.LogCommand {
		return false, nil
	}
	c, err := Decode(entry.Data)
	if err != nil {
		return false, err
	}
	for _, b := range c.Batches {
		if slices.ContainsFunc(b.Operations, f.shown.Load().mayCarry) {
			return true, nil
		}
		if found, err := f.store.HasErased(b.Records); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// mayCarry is Carries for an operation. If an operation purges something that isn't in the set of
// erased events, any earlier entry may contain that. The operation then stands for all of them.
func (m *machine) mayCarry(o Operation) bool {
	mayCarry := o.declaration().mayCarry
	return mayCarry != nil && mayCarry(m, o)
}

// erasesRefused is mayCarry for an operation that deletes rows. A refused event of those rows is only in the Raft log.
func erasesRefused(*machine, Operation) bool { return true }

// erasesUnlisted is mayCarry for an erasure.
func erasesUnlisted(_ *machine, o Operation) bool {
	plan, _ := decodeErasure(o.Argument) // check has accepted it
	return plan.Expired || len(plan.Events) == 0 || slices.ContainsFunc(plan.Events, isRemoved)
}

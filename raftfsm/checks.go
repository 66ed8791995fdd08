package raftfsm

import (
	"slices"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Before a node proposes events or holds, it checks them against its own state: tokens, schemas, the number of topics,
// rules, the horizons of keys, and meters. That part of the state rarely changes. This file notes when it last did.

// LastChangeForChecks returns an index at or after the last applied entry that has changed what nodes check requests
// against, except for the horizons of meters. So any node that has applied this index checks them as this node does.
// The index isn't stored, and differs between nodes.
func (f *FSM) LastChangeForChecks() uint64 { return f.shown.Load().lastChangeForChecks }

// affectsChecks reports whether an operation may change what nodes check requests against.
func (o Operation) affectsChecks() bool { return !o.has(keepsChecks) }

// noteOperations must be called for the operations of the entry at an index.
func (f *FSM) noteOperations(index uint64, operations []Operation) {
	if slices.ContainsFunc(operations, Operation.affectsChecks) {
		f.lastChangeForChecks = index
	}
}

func dropsEra(step store.Step) bool {
	return slices.ContainsFunc(step.Eras.Changes, func(c era.Change) bool { return c.Action == era.Drop })
}

// checkedFacts is what checks depend on, although it can change without an operation that affects them.
type checkedFacts struct {
	cluster uuid.UUID
	// version shows which kinds of commands are in use.
	version             uint8
	topics, readyMeters int
}

// checkedFacts returns the facts after the last commit. The caller must hold mu, unless it's New.
func (f *FSM) checkedFacts() checkedFacts {
	facts := checkedFacts{cluster: f.cluster, version: f.version, topics: f.store.Topics()}
	meters := f.store.Meters()
	for i := range meters {
		if meters[i].IsReady() {
			facts.readyMeters++
		}
	}
	return facts
}

// noteFacts must be called after the commit of a transaction that ends at an index.
func (f *FSM) noteFacts(index uint64, steps []store.Step) {
	facts := f.checkedFacts()
	if facts != f.facts || slices.ContainsFunc(steps, dropsEra) {
		f.facts = facts
		f.lastChangeForChecks = index
	}
}

// assumeChange is for a state that was loaded. Any of its entries may have been the last change.
func (f *FSM) assumeChange() {
	f.facts = f.checkedFacts()
	f.lastChangeForChecks = f.store.Applied().Index
}

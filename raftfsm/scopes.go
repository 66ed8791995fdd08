package raftfsm

import (
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The scope of an erasure is the refused events whose retries require another purge, see [store.Scope]. An
// erasure of stored events and the removal of a meter have none. A [NewErasureNote] covers all refused
// events, unless it follows a [NewScope] in its batch.

// anyText stands for the hash of a field without a condition. No text has this hash.
var anyText [meter.HashBytes]byte

// NewScope returns operations that describe which groups of a meter are being forgotten, even groups without
// rows. texts has the selected texts of each field, or none for a field without a condition.
//
// Each operation is a ForgetRows with [oncelog.MaxMeterFields] hashes, so earlier versions accept it. It
// removes no rows, or only selected ones if all of these fields have conditions.
func NewScope(number uint32, texts [][]string) (operations []Operation) {
	patterns := []meter.Prefix{meter.PrefixOf(number)}
	for field := range oncelog.MaxMeterFields {
		var longer []meter.Prefix
		for _, pattern := range patterns {
			if field >= len(texts) || len(texts[field]) == 0 {
				longer = append(longer, append(pattern, anyText[:]...))
				continue
			}
			for _, text := range texts[field] {
				longer = append(longer, pattern.With(text))
			}
		}
		patterns = longer
	}
	for _, pattern := range patterns {
		operations = append(operations, NewForgetRows(pattern))
	}
	return operations
}

// scopeOfRows returns the scope of deleting some rows of a meter.
func scopeOfRows(m *meter.Meter, rows meter.Prefix) (s store.Scope) {
	if len(rows.Hashes()) < oncelog.MaxMeterFields*meter.HashBytes {
		return s
	}
	for i, field := range m.By {
		if hash := [meter.HashBytes]byte(rows.Hashes()[i*meter.HashBytes:]); hash != anyText {
			s.Fields = append(s.Fields, field)
			s.Hashes = append(s.Hashes, hash[:]...)
		}
	}
	return s
}

// scope returns the scope of an erasure. earlier has the requests of its batch so far.
func (e *ErasurePlan) scope(earlier []store.PurgeRequest) store.Scope {
	isNote := len(e.Events) == 0 && !e.Expired && e.Reason != routineNote
	hasScope := func(r store.PurgeRequest) bool { return r.Scope.Fields != nil }
	return store.Scope{All: isNote && !slices.ContainsFunc(earlier, hasScope)}
}

// Package eval evaluates conditions, totals and meters. What they mean is as fixed as a format on disk:
// the log contains definitions as text, and every replica of every version must evaluate them alike.
// Permalinks rely on it too. Code outside of raftfsm uses it through package query. docs/formats.md
// lists the formats that define the bytes on disk.
//
// A [Filter] decides whether one event matches, and a [Gauge] reads what a meter counts in it. For totals,
// each goroutine adds its share of the events to a [Fold], and merges that into the one [Result]. Totals and
// meters share their code, so that a meter's rows equal a scan's.
//
// The package guarantees:
//   - The meaning of fields, conditions and numbers never changes. testdata/meaning.golden pins it.
//   - No number passes through a float.
//   - A result doesn't depend on the order of the events, or on how they are divided among folds.
//   - Payloads are read in place, and all fields of a query are found in one pass.
//
// A payload must be what the log stores: a valid JSON object without white space between its
// tokens. Other bytes give meaningless results, but never a panic.
package eval

import (
	"fmt"

	"github.com/oncelog/oncelog"
)

// Event is a stored event whose bytes belong to the caller. This package doesn't change or keep
// them.
type Event struct {
	// ID is the event's position, and Timestamp is in nanoseconds since 1970.
	ID                              uint64
	Timestamp                       int64
	Topic, EventID, Source, Payload []byte
}

// Error describes an invalid part of a query. It matches [oncelog.ErrInvalidQuery].
type Error struct {
	// Parameter is the part's name in the API, such as "where". Value is what the user wrote, or ""
	// if no single value is to blame.
	Parameter, Value string
	// Detail names the problem and the remedy.
	Detail string
}

// Error returns a message for the user.
func (e *Error) Error() string {
	if e.Value == "" {
		return e.Parameter + ": " + e.Detail
	}
	return fmt.Sprintf("%s %q: %s", e.Parameter, e.Value, e.Detail)
}

// Is makes an Error match [oncelog.ErrInvalidQuery].
func (e *Error) Is(target error) bool { return target == oncelog.ErrInvalidQuery }

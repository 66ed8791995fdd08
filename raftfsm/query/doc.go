// Package query is the language of filters and totals: fields, conditions, functions, windows and
// exact decimals. It parses what users write, and evaluates it on events that the caller supplies.
// It doesn't know where events are stored or how a request arrives.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
//
// A [Filter] decides whether one event matches. For an aggregation, each goroutine adds its share of
// the events to a [Fold], and merges that into the one [Result].
//
// A valid query can still be a mistake. [Doubts] looks for likely mistakes in its text, and [Review]
// also compares it with the events. Neither changes a result.
//
// The start of a file's name tells you how freely you can change it:
//   - format_ defines what conditions and meters mean. Replicas store these and must agree on them, so
//     this is a replicated format.
//   - totals_ collects and sorts the rows of a response, and csv_ presents responses.
//   - input_ reads and tidies what users type, before anything is stored.
//   - index_ hashes values for the index, which each node builds for itself.
//   - advice_ guesses at mistakes, and may change in any version. The linter keeps the state machine
//     from calling it, and from calling the csv_ and input_ files.
//
// The package guarantees:
//   - The meaning of fields, conditions and numbers never changes. testdata/meaning.golden pins it.
//   - No number passes through a float.
//   - A result doesn't depend on the order of the events, or on how they are divided among folds.
//   - Payloads are read in place, and all fields of a query are found in one pass.
//
// A payload must be what the log stores: a valid JSON object without white space between its
// tokens. Other bytes give meaningless results, but never a panic.
package query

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

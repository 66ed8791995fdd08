// Package query has moved to [github.com/oncelog/oncelog/raftfsm/query], because the state machine
// evaluates conditions and sums. The names here are aliases for the names there.
//
// Deprecated: Use github.com/oncelog/oncelog/raftfsm/query.
package query

import (
	"io"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// FoldBytes is [query.FoldBytes].
const FoldBytes = query.FoldBytes

type (
	// Error is [query.Error].
	Error = query.Error
	// Event is [query.Event].
	Event = query.Event
	// Filter is [query.Filter].
	Filter = query.Filter
	// Fold is [query.Fold].
	Fold = query.Fold
	// Result is [query.Result].
	Result = query.Result
)

// Check calls [query.Check].
func Check(where, search []string) error { return query.Check(where, search) }

// CheckAggregate calls [query.CheckAggregate].
func CheckAggregate(a oncelog.Aggregation) error { return query.CheckAggregate(a) }

// HasEmptyValue calls [query.HasEmptyValue].
func HasEmptyValue(text string) bool { return query.HasEmptyValue(text) }

// InZone calls [query.InZone].
func InZone(wall time.Time, zone *time.Location) time.Time { return query.InZone(wall, zone) }

// IsNumeric calls [query.IsNumeric].
func IsNumeric(text string) bool { return query.IsNumeric(text) }

// LoadZone calls [query.LoadZone].
func LoadZone(name string) (*time.Location, error) { return query.LoadZone(name) }

// NewFilter calls [query.NewFilter].
func NewFilter(where, search []string) (*Filter, error) { return query.NewFilter(where, search) }

// NewResult calls [query.NewResult].
func NewResult(a oncelog.Aggregation) (*Result, error) { return query.NewResult(a) }

// ParseDuration calls [query.ParseDuration].
func ParseDuration(text string) (time.Duration, error) { return query.ParseDuration(text) }

// ParseTime calls [query.ParseTime].
func ParseTime(text string, zone *time.Location, now time.Time) (time.Time, error) {
	return query.ParseTime(text, zone, now)
}

// WriteCSV calls [query.WriteCSV].
func WriteCSV(w io.Writer, a *oncelog.Aggregation, rows iter.Seq[oncelog.Row]) error {
	return query.WriteCSV(w, a, rows)
}

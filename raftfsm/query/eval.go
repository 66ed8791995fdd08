package query

import (
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// This file passes on the names of package eval, which documents them in full.

type (
	// Amount is an exact number that a meter adds up or compares.
	Amount = eval.Amount
	// Event is a stored event whose bytes belong to the caller.
	Event = eval.Event
	// Error describes an invalid part of a query.
	Error = eval.Error
	// Filter selects events by conditions and searches.
	Filter = eval.Filter
	// LossError means that retention has removed events that were probably in a query's time range.
	LossError = eval.LossError
	// MeterPlan is a parsed meter.
	MeterPlan = eval.MeterPlan
	// Group contains the texts of a row's fields, in the form of a table's keys.
	Group = eval.Group
	// Reading is what a meter sees in an event.
	Reading = eval.Reading
	// Reversal builds a payload that takes back an event's amounts.
	Reversal = eval.Reversal
	// IndexFields turns the values of some fields into hashes, both for events and for conditions.
	IndexFields = eval.IndexFields
	// Selection is a parsed [oncelog.MeterQuery].
	Selection = eval.Selection
	// Fold computes the totals of a share of the events, for [Result.Merge].
	Fold = eval.Fold
	// Result collects the totals of an aggregation.
	Result = eval.Result
)

// FoldBytes is how much memory a [Fold] uses before it's full.
const FoldBytes = eval.FoldBytes

// ParseAmount returns the value of a text for which [IsNumeric] is true.
func ParseAmount(text []byte) (a Amount, ok bool) { return eval.ParseAmount(text) }

// ParseSum returns the amount whose String is text.
func ParseSum(text []byte) (a Amount, ok bool) { return eval.ParseSum(text) }

// MeterWindow returns the one spelling that a meter stores for a window, such as "minute" for "60s".
func MeterWindow(text string) (string, error) { return eval.MeterWindow(text) }

// ParseDuration parses a duration such as 1.5s, 1h30m, 7d, 2w or 1y.
func ParseDuration(text string) (total time.Duration, err error) {
	return eval.ParseDuration(text)
}

// Check returns an [*Error] unless the conditions and searches are valid.
func Check(where, search []string) error { return eval.Check(where, search) }

// NewFilter returns a filter for [oncelog.Query.Where] and [oncelog.Query.Search], or an [*Error].
func NewFilter(where, search []string) (*Filter, error) { return eval.NewFilter(where, search) }

// NewMeterPlan parses the fields and the conditions of a valid meter, whose windows follow the zone.
func NewMeterPlan(m *oncelog.Meter, zone *time.Location) (*MeterPlan, error) {
	return eval.NewMeterPlan(m, zone)
}

// NewIndexFields parses fields, which are written as on the left side of a condition.
func NewIndexFields(names []string) (*IndexFields, error) { return eval.NewIndexFields(names) }

// CheckColumns returns an error unless a node can keep these fields as columns.
func CheckColumns(names []string) error {
	_, err := eval.ParseColumns(names)
	return err
}

// WithoutLists returns conditions that mean what these meant before there were conditions for lists: their
// brackets are part of a name.
func WithoutLists(where []string) []string { return eval.WithoutLists(where) }

// IsNumeric reports whether text is exactly a JSON number whose plain form has at most 40 digits before the point
// and 40 after it.
func IsNumeric(text string) bool { return eval.IsNumeric(text) }

// CheckExactNumbers returns an [*Error] if a condition such as customer=1.10 would forget the rows of two groups.
func CheckExactNumbers(where []string) error { return eval.CheckExactNumbers(where) }

// CheckAggregate returns an [*Error] unless the aggregation is valid.
func CheckAggregate(a oncelog.Aggregation) error { return eval.CheckAggregate(a) }

// WithBalanceColumns returns the rows of a meter with grants for a table or CSV: the balance and the credit follow
// the other values, and the aggregation has a function for each.
func WithBalanceColumns(a oncelog.Aggregation, rows iter.Seq[oncelog.Row]) (oncelog.Aggregation, iter.Seq[oncelog.Row]) {
	return eval.WithBalanceColumns(a, rows)
}

// NewResult returns the result of an aggregation before it has any events.
func NewResult(a oncelog.Aggregation) (*Result, error) { return eval.NewResult(a) }

// LoadZone returns the IANA time zone with this name, or UTC for "" and for "utc", which Grafana sends.
func LoadZone(name string) (*time.Location, error) { return eval.LoadZone(name) }

// InZone returns the instant at which the zone's clock shows what a clock in UTC shows at wall.
func InZone(wall time.Time, zone *time.Location) time.Time { return eval.InZone(wall, zone) }

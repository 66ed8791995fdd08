package query

import (
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/format"
)

// This file passes on the names of package format, which documents them in full.

type (
	// Amount is an exact number that a meter adds up or compares.
	Amount = format.Amount
	// Event is a stored event whose bytes belong to the caller.
	Event = format.Event
	// Error describes an invalid part of a query.
	Error = format.Error
	// Filter selects events by conditions and searches.
	Filter = format.Filter
	// MeterPlan is a parsed meter.
	MeterPlan = format.MeterPlan
	// Group contains the texts of a row's fields, in the form of a table's keys.
	Group = format.Group
	// Reading is what a meter sees in an event.
	Reading = format.Reading
	// Gauge reads events for a meter.
	Gauge = format.Gauge
	// IndexFields turns the values of some fields into hashes, both for events and for conditions.
	IndexFields = format.IndexFields
	// Offset is a zone's offset from UTC after a point in time.
	Offset = format.Offset
	// Selection is a parsed [oncelog.MeterQuery].
	Selection = format.Selection
	// Fold computes the totals of a share of the events, for [Result.Merge].
	Fold = format.Fold
	// Result collects the totals of an aggregation.
	Result = format.Result
)

const (
	// NoField is not the index of a field.
	NoField = format.NoField
	// MaxIndexFields is how many fields a node can index.
	MaxIndexFields = format.MaxIndexFields
	// MaxColumns is how many fields a node can keep as columns.
	MaxColumns = format.MaxColumns
	// FoldBytes is how much memory a [Fold] uses before it's full.
	FoldBytes = format.FoldBytes
)

// AmountOf returns a count as an amount.
func AmountOf(count uint64) Amount { return format.AmountOf(count) }

// ParseAmount returns the value of a text for which [IsNumeric] is true.
func ParseAmount(text []byte) (a Amount, ok bool) { return format.ParseAmount(text) }

// ParseSum returns the amount whose String is text.
func ParseSum(text []byte) (a Amount, ok bool) { return format.ParseSum(text) }

// MeterWindow returns the one spelling that a meter stores for a window, such as "minute" for "60s".
func MeterWindow(text string) (string, error) { return format.MeterWindow(text) }

// ParseDuration parses a duration such as 1.5s, 1h30m, 7d, 2w or 1y.
func ParseDuration(text string) (total time.Duration, err error) {
	return format.ParseDuration(text)
}

// Check returns an [*Error] unless the conditions and searches are valid.
func Check(where, search []string) error { return format.Check(where, search) }

// NewFilter returns a filter for [oncelog.Query.Where] and [oncelog.Query.Search], or an [*Error].
func NewFilter(where, search []string) (*Filter, error) { return format.NewFilter(where, search) }

// NewMeterPlan parses the fields and the conditions of a valid meter, whose windows follow the zone.
func NewMeterPlan(m *oncelog.Meter, zone *time.Location) (*MeterPlan, error) {
	return format.NewMeterPlan(m, zone)
}

// NewGrantPlan is [NewMeterPlan] for the grants of a meter, to which its conditions don't apply.
func NewGrantPlan(m *oncelog.Meter) (*MeterPlan, error) { return format.NewGrantPlan(m) }

// NewIndexFields parses fields, which are written as on the left side of a condition.
func NewIndexFields(names []string) (*IndexFields, error) { return format.NewIndexFields(names) }

// CheckColumns returns an error unless a node can keep these fields as columns.
func CheckColumns(names []string) error {
	_, err := format.ParseColumns(names)
	return err
}

// UsesLists reports whether one of the conditions looks into a list.
func UsesLists(where []string) bool { return format.UsesLists(where) }

// WithoutLists returns conditions that mean what these meant before there were conditions for lists: their
// brackets are part of a name.
func WithoutLists(where []string) []string { return format.WithoutLists(where) }

// IsNumeric reports whether text is exactly a JSON number whose plain form has at most 40 digits before the point
// and 40 after it.
func IsNumeric(text string) bool { return format.IsNumeric(text) }

// OffsetsOf returns all offsets that a zone has in the years of valid timestamps, in order.
func OffsetsOf(zone *time.Location) []Offset { return format.OffsetsOf(zone) }

// ZoneOf returns the zone with the offsets that [OffsetsOf] has returned.
func ZoneOf(name string, offsets []Offset) (*time.Location, error) {
	return format.ZoneOf(name, offsets)
}

// CheckAggregate returns an [*Error] unless the aggregation is valid.
func CheckAggregate(a oncelog.Aggregation) error { return format.CheckAggregate(a) }

// WithBalanceColumns returns the rows of a meter with grants for a table or CSV: the balance and the credit follow
// the other values, and the aggregation has a function for each.
func WithBalanceColumns(a oncelog.Aggregation, rows iter.Seq[oncelog.Row]) (oncelog.Aggregation, iter.Seq[oncelog.Row]) {
	return format.WithBalanceColumns(a, rows)
}

// NewResult returns the result of an aggregation before it has any events.
func NewResult(a oncelog.Aggregation) (*Result, error) { return format.NewResult(a) }

// LoadZone returns the IANA time zone with this name, or UTC for "" and for "utc", which Grafana sends.
func LoadZone(name string) (*time.Location, error) { return format.LoadZone(name) }

// InZone returns the instant at which the zone's clock shows what a clock in UTC shows at wall.
func InZone(wall time.Time, zone *time.Location) time.Time { return format.InZone(wall, zone) }

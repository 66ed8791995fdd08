package oncelog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// These limits apply to meters.
const (
	// MaxMeters is the maximum number of meters in a cluster.
	MaxMeters = 16
	// MaxMeterFields is the maximum length of [Meter.By].
	MaxMeterFields = 4
	// MaxMeterBytes is the maximum size of all texts of a [Meter] together. An empty zone counts as "UTC".
	MaxMeterBytes = 16 << 10
	// MaxGroupBytes is the maximum length of an event's text in a field of [Meter.By].
	MaxGroupBytes = 255
	// MaxLimits is the maximum number of [Limits] of one event.
	MaxLimits = 8
)

// Meter is an aggregation that the cluster keeps up to date. It counts each stored event once, and
// neither retention nor an erasure lowers its totals. Only Keep and the fields of a [MeterChange] can change later.
type Meter struct {
	// Name follows the rules for a consumer's name.
	Name string `json:"name"`
	// Topics selects the events. It must not be empty.
	Topics TopicPatterns `json:"topics"`
	// Where has conditions like [Query.Where], except those with ~.
	Where []string `json:"where,omitempty"`
	// Sum is the field to add up. Without it, the meter only counts.
	Sum string `json:"sum,omitempty"`
	// By groups the events by the texts of these fields.
	By []string `json:"by,omitempty"`
	// Window is like [Aggregation.Window], as in "minute", "6h" or "month". With "", each group has one total. A
	// spelling such as "1d" is stored as the window's name. A window below an hour needs Keep.
	Window string `json:"window,omitempty"`
	// Zone is the IANA time zone whose clock the windows follow, or the months of a [Statement]. "" means UTC.
	Zone string `json:"zone,omitempty"`
	// Grants is a topic whose events grant allowances and credit. With it, the meter keeps a [Balance] for
	// each group, from which the events of Topics are paid, and a limit on the meter is an overdraft. Such a
	// meter needs Sum, has no Window, and only counts the events after its creation, unless After is set.
	//
	// A grant's payload has the fields of Sum and By, and "expires": [Never] for credit, or a time in RFC 3339
	// for an allowance, which may also have "starts".
	Grants string `json:"grants,omitempty"`
	// After builds a balance from the stored events after this position, in log order. Its topic of grants may
	// then have events, and may serve another balance. A definition without After matches an existing balance
	// with any. In a [MeterStatus], After is nil: see [MeterStatus.CountsAfter].
	After *uint64 `json:"after,omitempty"`
	// Keep is how long a row stays after its window has ended, such as "2h" or "30d". With "" or [KeepForever], rows
	// stay. It's ignored if the meter exists.
	Keep string `json:"keep,omitempty"`
	// Aliases has other names for the fields of Sum and Also, each as FIELD=ALIAS, such as "usd=cost". The first alias in
	// which an event has a number counts, and otherwise the field itself. Results keep the field's name. Grants, conditions
	// and [Thresholds.Of] ignore aliases. A definition without Aliases matches an existing meter with any.
	Aliases []string `json:"aliases,omitempty"`
	// Also has further functions to keep in each row. They don't affect limits, holds or [MeterQuery.Top], and a
	// read only returns them with [MeterQuery.Also]. A balance has none.
	Also MeterFunctions `json:"also,omitempty"`
}

// KeepForever is the value of [Meter.Keep] for rows that never expire.
const KeepForever = "forever"

// SkippedLate is the [Skipped.Field] for the events that a meter didn't count, because their window had expired.
const SkippedLate = "keep"

// ErrExpired means that a read asks for a window whose rows a meter no longer keeps; see [Meter.Keep].
var ErrExpired = errors.New("expired")

// windowText matches what could be a window. Only a node knows which durations are allowed.
var windowText = regexp.MustCompile(`^(|minute|hour|day|week|month|year|([0-9.]+[a-zµμ]+)+)$`)

// IsBalance reports whether the meter keeps a [Balance] for each group.
func (m *Meter) IsBalance() bool { return m.Grants != "" }

// AllTopics returns the topics whose events change the meter: Topics, and that of its grants.
func (m *Meter) AllTopics() TopicPatterns {
	if !m.IsBalance() {
		return m.Topics
	}
	return append(slices.Clip(m.Topics), m.Grants)
}

// Validate returns a [*ValidationError] that lists what is wrong with the definition, or nil. The node
// checks the fields, the conditions, the durations and the zone.
func (m *Meter) Validate() error {
	var f faults
	if invalid, ok := errors.AsType[*ValidationError](CheckConsumerName(m.Name)); ok {
		f.add("/name", invalid.Fields[0].Detail)
	}
	checkMeterTopics(&f, m.Topics)
	f.check(len(m.By) <= MaxMeterFields, "/by", "has %d fields; at most %d are allowed", len(m.By), MaxMeterFields)
	f.check(windowText.MatchString(m.Window), "/window",
		"must be minute, hour, day, week, month, year, or a duration such as 5m, 6h or 14d, not %q", m.Window)
	if m.IsBalance() {
		f.add("/grants", nameFault(m.Grants))
		f.check(!strings.Contains(m.Grants, "*"), "/grants", "must be the whole name of one topic, without *")
		f.check(!m.Topics.Match(m.Grants), "/grants",
			"is among the meter's topics, so each grant would also be usage; give the grants a topic of their own")
		f.check(m.Sum != "", "/sum", "is required with grants: name the field that has the amount")
		f.check(m.Window == "", "/window", "can't be combined with grants; each grant has its own starts and expires")
		f.check(!slices.Contains(m.By, "topic"), "/by",
			"can't have topic with grants, because grants and usage would never be in the same group")
	}
	f.check(m.After == nil || m.IsBalance(), "/after", "needs grants; any other meter counts all stored events")
	m.checkAlso(&f)
	checkAliases(&f, m.Aliases)
	// The stored definition names the default zone, and must be valid too.
	checkMeterTexts(&f, slices.Concat(m.AllTopics(), m.Where, m.By, []string{m.Sum, cmp.Or(m.Zone, "UTC")},
		m.Also.Sum, m.Also.Min, m.Also.Max, m.Also.Avg, m.Also.Last, m.Aliases))
	return f.err("meter")
}

// Aggregation returns the functions, the groups and the windows of the meter's rows, with its
// conditions, but without Also and Aliases. To compare a meter with a scan, add the topics.
func (m *Meter) Aggregation() Aggregation {
	a := Aggregation{Query: Query{Where: m.Where}, By: m.By, Window: m.Window, Zone: m.Zone}
	if m.Sum != "" {
		a.Functions = []Function{Sum.Of(m.Sum)}
	}
	return a
}

// AggregationFor is like [Meter.Aggregation], but describes the rows that a query returns.
func (m *Meter) AggregationFor(q *MeterQuery) Aggregation {
	a := m.Aggregation()
	a.Window = cmp.Or(q.Window, a.Window)
	if q.Regroups() {
		a.By = q.By
	}
	for _, field := range q.Distinct {
		a.Functions = append(a.Functions, Distinct.Of(field))
	}
	if q.Also {
		a.Functions = append(a.Functions, m.Also.List()...)
		slices.SortStableFunc(a.Functions, func(f, g Function) int {
			return slices.Index(FunctionKinds(), f.Kind) - slices.Index(FunctionKinds(), g.Kind)
		})
	}
	if q.Held {
		a.Functions = append(a.Functions, m.HeldFunction())
	}
	return a
}

// HeldFunction returns the function that [MeterQuery.Held] adds to the meter's rows. Its field is the
// meter's Sum, or "count" if the meter only counts.
func (m *Meter) HeldFunction() Function { return Held.Of(cmp.Or(m.Sum, "count")) }

// MeterStatus describes a meter, and what it couldn't count.
type MeterStatus struct {
	Meter
	// Ready means that the meter has counted the events that were stored before it was created. Until
	// then, reading it, forgetting its rows and using it for a limit fail with [ErrNotReady].
	Ready bool
	// Earlier is the number of events that were stored before the meter was created. It has examined
	// Examined of them. While a balance is being built, Earlier grows with the log.
	Earlier, Examined uint64
	// Refused is the number of events that were refused because of a limit on this meter.
	Refused uint64
	// Skipped counts the events without a number in the Sum field or in a field of Also, which still add to their
	// row's count, and the events that were left out because a field of By has more than [MaxGroupBytes]. See also
	// [SkippedGrants] and [SkippedLate].
	Skipped []Skipped
	// Removed and Erased are the numbers of events of its topics that were gone before the meter could
	// count them.
	Removed, Erased uint64
	// Rows is the number of the meter's rows. Above 10,000, the node counts them in the background, so the number may
	// be out of date. It's nil until the node has counted them once, which begins with the first request after a start.
	Rows *uint64
	// RefusedHolds is the number of attempts at a hold that didn't fit under a limit on this meter. The log
	// doesn't keep it: it covers the whole cluster, but only since the node that responds has started.
	RefusedHolds uint64
	// CountsAfter is the position after which a balance counts events. Use it as [Meter.After] to build the
	// balance again.
	CountsAfter uint64
	// Statements means that a balance refunds to the sources that have paid, and has a [Statement] and a
	// [BalanceHistory]. It's false if the balance was created while a node ran version 0.5.0 or earlier.
	Statements bool
	// Failure explains why a balance couldn't be built, or is "". Such a balance never becomes ready.
	Failure string
	// Warning says that the meter waits for disk space, or how its rules for its time zone differ from the responding
	// node's. Otherwise, it's "".
	Warning string
	// Horizon is the start of the oldest window that the meter keeps. It never moves back, and is zero unless the
	// meter has had a [Meter.Keep].
	Horizon time.Time
	// Paused means that no rows expire until Keep is set again, because the log was restored from a backup.
	Paused bool
	// RowsOutdated means that the meter has changed since the node counted Rows.
	RowsOutdated bool
	// Thresholds is zero if the meter has none.
	Thresholds Thresholds
	// NewRules means that the meter is a balance whose thresholds have the new rules, see [MeterStatus.HasOldRules].
	NewRules bool
	// Protected means that removing the meter fails with [ErrRefused], until a [MeterChange] ends the protection.
	Protected bool
	// Revisions lists what the meter has read since its creation, starting with the original. The last one has its current
	// Topics, Where and Aliases. Revisions is nil if these have never changed.
	Revisions []MeterRevision
}

// HasOldRules reports whether the meter is a balance whose thresholds have the rules of version 0.9.0. Those can repeat
// or miss a notice when an allowance starts or expires.
func (m *MeterStatus) HasOldRules() bool {
	return m.IsBalance() && !m.Thresholds.IsZero() && !m.NewRules
}

// MeterQuery selects rows of a meter. The zero MeterQuery selects all.
type MeterQuery struct {
	// Where has conditions of the form FIELD=VALUE for fields of [Meter.By]. Several values for one
	// field mean "one of these".
	Where []string
	// Since and Until select the windows that begin in this range. Each must be the start of a window,
	// because half a window would be a wrong total. Without Since and At, a read leaves out the windows before
	// [MeterStatus.Horizon], with a [WarnExpired]. If it asks for one, the error is an [ErrExpired].
	Since, Until time.Time
	// At selects the one window that contains this time. For a [Balance], it selects which allowances are
	// valid, and is the current time by default. It doesn't go back in history.
	At time.Time
	// Top is like [Aggregation.Top].
	Top int
	// Window joins the rows into longer windows, such as "6h" for a meter by the hour, or "month" for one
	// by the day. At then selects such a window, while Since and Until still refer to the meter's own.
	Window string
	// Empty is like [Aggregation.Empty]. If Where has one value for each field to group by, that group
	// gets its rows even if it has no events.
	Empty bool
	// Held appends what the open holds reserve to each row's Values, as the last one. A group that has only
	// holds needs Empty, which is then allowed for a meter without a window too.
	Held bool
	// Ungrouped adds up the selected groups, so each window has one row, without By. It can't be combined
	// with Top or By.
	Ungrouped bool
	// By groups the rows by these fields of [Meter.By], in this order, and adds up the others. That includes
	// balances and credit, but leaves out the allowances.
	By []string
	// Distinct counts the different texts in these fields of [Meter.By]. The counts follow the sum in each
	// row's Values. As in an [Aggregation], each window then has one row, unless By is set.
	Distinct []string
	// Also adds the values of [Meter.Also] to each row. [Meter.AggregationFor] lists the functions of a row's Values.
	Also bool
	// Usage sets [Allowance.Usage]. Where must name one group of a balance that has statements.
	Usage bool
	// Partial accepts windows that lack events which retention had removed before the meter could count them. Without it, a
	// read with At, or with both Since and Until, is an [ErrTrimmed] if it selects such a window. Any other read begins after
	// those windows, with a [WarnRemoved].
	Partial bool
}

// Regroups reports whether the query chooses its own groups, instead of reading those of the meter.
func (q *MeterQuery) Regroups() bool { return q.Ungrouped || len(q.By) > 0 || len(q.Distinct) > 0 }

// Forgetting is a request to remove rows from a meter, and their texts from the files of all nodes. That
// also resets their allowances and credit. It's safe to repeat a Forgetting.
type Forgetting struct {
	Meter string
	// Where has one FIELD=VALUE each for one or more of the meter's fields.
	Where []string
	// Reason is kept in [Erasures.Recent], so it must not contain what you want to forget.
	Reason string
}

// Validate returns a [*ValidationError] if the reason exceeds its limit. Only a node can check the rest.
func (f *Forgetting) Validate() error { return (&Erasure{Refused: true, Reason: f.Reason}).Validate() }

// Forgotten is the result of removing rows from a meter.
type Forgotten struct {
	// Rows is the number of rows that were removed.
	Rows uint64 `json:"forgotten"`
	// Pending names the nodes whose files may still contain their texts.
	Pending []string `json:"pending"`
}

// Limits maps the names of meters to the total that an event's row must not exceed. An event's amount
// is its [Meter.Sum] field, or 1 if the meter only counts. The event is refused if its amount is
// positive, and would take its row's total plus what is held there above a limit. A refusal is final: to
// try again, use a new event_id.
//
// For a meter with [Meter.Grants], the limit is the overdraft instead, so 0 means prepaid.
type Limits map[string]json.Number

// Meters returns the names of the meters in byte order.
func (l Limits) Meters() []string {
	// Each event with limits comes here, and slices.Sorted would allocate four times.
	names := slices.Grow([]string(nil), len(l))
	for name := range l {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// MeterTotals has the total of an event's row for each meter of its [Limits]. It isn't a map, so that a
// [Receipt] can be compared with ==. The zero value has no totals.
type MeterTotals struct {
	// pairs has "name=total " for each meter. Neither a name nor a total can contain these separators.
	pairs string
}

// With returns the totals with one more meter.
func (t MeterTotals) With(meter, total string) MeterTotals {
	return MeterTotals{t.pairs + meter + "=" + total + " "}
}

// All yields each meter with its total, in its shortest plain decimal form.
func (t MeterTotals) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for pair := range strings.FieldsSeq(t.pairs) {
			if meter, total, _ := strings.Cut(pair, "="); !yield(meter, total) {
				return
			}
		}
	}
}

// Of returns the total for a meter, or "" if there is none.
func (t MeterTotals) Of(meter string) string {
	for name, total := range t.All() {
		if name == meter {
			return total
		}
	}
	return ""
}

// IsZero reports whether there are no totals.
func (t MeterTotals) IsZero() bool { return t.pairs == "" }

// String returns the totals in the form "requests=7 tokens=4800".
func (t MeterTotals) String() string { return strings.TrimSpace(t.pairs) }

// MeterTimes has a time for each of some meters. Like [MeterTotals], it can be compared with ==, and its zero value
// is empty. As MeterTotals, it has each time in RFC 3339.
type MeterTimes MeterTotals

// With returns the times with one more meter.
func (t MeterTimes) With(meter string, at time.Time) MeterTimes {
	return MeterTimes(MeterTotals(t).With(meter, at.UTC().Format(time.RFC3339Nano)))
}

// Of returns the time for a meter in UTC, or the zero time if there is none.
func (t MeterTimes) Of(meter string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, MeterTotals(t).Of(meter))
	return at
}

// IsZero reports whether there are no times.
func (t MeterTimes) IsZero() bool { return MeterTotals(t).IsZero() }

// String returns the times in the form "rpm=2026-12-01T09:01:00Z tokens=2027-01-01T00:00:00Z".
func (t MeterTimes) String() string { return MeterTotals(t).String() }

// ErrOverLimit means that an event was refused because of its [Limits]. It isn't stored, and no later
// event with its key will be. It also means that a [Hold] doesn't fit. The error is an [*OverLimitError].
var ErrOverLimit = errors.New("over the limit")

// OverLimitError describes a refused event or hold. It matches [ErrOverLimit].
type OverLimitError struct {
	Key
	// Meter, Totals, Left and Resets are those of the event's [Receipt].
	Meter        string
	Totals, Left MeterTotals
	Resets       time.Time
	// Hold means that only a hold was refused, which isn't final: its key can be used again.
	Hold bool
	// MeterRemoved is [Receipt.MeterRemoved].
	MeterRemoved bool
	// Balances is [Receipt.Balances].
	Balances MeterTotals
	// WindowExpired is [Receipt.WindowExpired].
	WindowExpired bool
	// WindowEnds is [Receipt.WindowEnds].
	WindowEnds MeterTimes
	// RetryAt is [Receipt.RetryAt]. If a hold's increase was refused, it's judged by the hold's whole amount, so
	// it can be too late, or zero.
	RetryAt time.Time
	// RefusedEarlier is [Receipt.RefusedEarlier].
	RefusedEarlier bool
}

// Error names the meter and its total.
func (e *OverLimitError) Error() string {
	const final = "to try again, use a new event_id"
	switch total, left := e.Totals.Of(e.Meter), e.Left.Of(e.Meter); {
	case e.MeterRemoved:
		meter := "its meter"
		if e.Meter != "" {
			meter = "the meter " + e.Meter
		}
		return fmt.Sprintf("refused: %s was removed or changed while the event was on its way, so its limit couldn't be checked; %s",
			meter, final)
	case e.WindowExpired:
		return "refused: the event's window expired while the event was on its way, so its limit couldn't be checked; " +
			final + " and a current timestamp"
	case e.RefusedEarlier:
		return fmt.Sprintf("%v: this event was refused earlier, and stays refused although %s now has room for %s; %s",
			ErrOverLimit, e.Meter, left, final)
	case e.Balances.Of(e.Meter) != "":
		text := fmt.Sprintf("%v: %s has a balance of %s, and room for %s after the overdraft and the open holds",
			ErrOverLimit, e.Meter, e.Balances.Of(e.Meter), left)
		if e.Hold {
			return text
		}
		return text + "; " + final
	case e.Hold:
		return fmt.Sprintf("%v: %s is at %s, with %s left after the open holds", ErrOverLimit, e.Meter, total, left)
	case e.Meter == "":
		return fmt.Sprintf("%v: this event was refused earlier; %s", ErrOverLimit, final)
	case total == "":
		return fmt.Sprintf("%v of the meter %s; %s", ErrOverLimit, e.Meter, final)
	case left == "": // from a node that doesn't know holds
		return fmt.Sprintf("%v: %s is at %s; %s", ErrOverLimit, e.Meter, total, final)
	default:
		return fmt.Sprintf("%v: %s is at %s, with %s left; %s", ErrOverLimit, e.Meter, total, left, final)
	}
}

// Is makes an OverLimitError match [ErrOverLimit].
func (e *OverLimitError) Is(target error) bool { return target == ErrOverLimit }

// MeterNotReadyError means that events have a limit on a meter that is still counting earlier events.
// Nothing was stored. It matches [ErrNotReady].
type MeterNotReadyError struct {
	// Fields points to each such limit.
	Fields []FieldError
}

// Error describes the first limit.
func (e *MeterNotReadyError) Error() string {
	return fmt.Sprintf("%v: %s", ErrNotReady, e.Fields[0].Detail)
}

// Is makes a MeterNotReadyError match [ErrNotReady].
func (e *MeterNotReadyError) Is(target error) bool { return target == ErrNotReady }

// MaxMeterFunctions is the maximum number of fields in all lists of [MeterFunctions] together.
const MaxMeterFunctions = 8

// MeterFunctions lists the fields for which a meter keeps a function, in addition to its [Meter.Sum]. Each has the
// meaning of its [FunctionKind], except that Last only uses numeric values, and returns them in their shortest form.
// A text could be personal data, and an erasure doesn't reach a meter's rows.
type MeterFunctions struct {
	Sum  []string `json:"sum,omitempty"`
	Min  []string `json:"min,omitempty"`
	Max  []string `json:"max,omitempty"`
	Avg  []string `json:"avg,omitempty"`
	Last []string `json:"last,omitempty"`
}

// List returns the functions in the order of a response's columns.
func (m *MeterFunctions) List() (all []Function) {
	add := func(kind FunctionKind, fields []string) {
		for _, field := range fields {
			all = append(all, kind.Of(field))
		}
	}
	add(Sum, m.Sum)
	add(Min, m.Min)
	add(Max, m.Max)
	add(Avg, m.Avg)
	add(Last, m.Last)
	return all
}

// IsZero reports whether there are no functions.
func (m *MeterFunctions) IsZero() bool {
	return len(m.Sum)+len(m.Min)+len(m.Max)+len(m.Avg)+len(m.Last) == 0
}

// Clone returns a copy that shares no memory with m.
func (m *MeterFunctions) Clone() MeterFunctions {
	return MeterFunctions{
		slices.Clone(m.Sum), slices.Clone(m.Min), slices.Clone(m.Max), slices.Clone(m.Avg), slices.Clone(m.Last),
	}
}

// checkAlso adds what is wrong with [Meter.Also].
func (m *Meter) checkAlso(f *faults) {
	all := m.Also.List()
	if len(all) > MaxMeterFunctions {
		f.add("/also", fmt.Sprintf("has %d functions; at most %d are allowed", len(all), MaxMeterFunctions))
		return
	}
	f.check(len(all) == 0 || !m.IsBalance(), "/also", "can't be combined with grants; create a second meter for it")
	for i, function := range all {
		pointer := "/also/" + string(function.Kind)
		switch {
		case function.Field == "":
			f.add(pointer, "must not have an empty field")
		case slices.Contains(all[:i], function):
			f.add(pointer, fmt.Sprintf("has the field %q twice", function.Field))
		case function == Sum.Of(m.Sum):
			f.add(pointer, fmt.Sprintf("has the field %q, which is already the meter's sum", function.Field))
		// Its skipped events would be indistinguishable from those with too long a text.
		case slices.Contains(m.By, function.Field):
			f.add(pointer, fmt.Sprintf("has the field %q, which the meter groups by", function.Field))
		}
	}
}

// These limits apply to changes of a meter.
const (
	// MaxMeterAliases is the maximum length of [Meter.Aliases].
	MaxMeterAliases = 8
	// MaxMeterRevisions is the maximum length of [MeterStatus.Revisions], which includes the original.
	MaxMeterRevisions = 100
)

// MeterChange changes what a meter reads, or its protection. A nil field stays as it is, and an empty list clears one.
// The change applies to the events that are stored afterwards, whatever their timestamps. It's safe to repeat.
type MeterChange struct {
	// Topics replaces [Meter.Topics], and must select all that those do. To stop counting a topic, add a condition such as
	// "topic!=batch".
	Topics TopicPatterns `json:"topics,omitzero"`
	// Where and Aliases replace [Meter.Where] and [Meter.Aliases].
	Where   []string `json:"where,omitzero"`
	Aliases []string `json:"aliases,omitzero"`
	// Protected sets [MeterStatus.Protected].
	Protected *bool `json:"protected,omitzero"`
}

// Validate returns a [*ValidationError] that lists what no meter would accept, or nil. The node checks the rest.
func (c *MeterChange) Validate() error {
	var f faults
	if c.Topics != nil {
		checkMeterTopics(&f, c.Topics)
	}
	checkAliases(&f, c.Aliases)
	checkMeterTexts(&f, slices.Concat([]string(c.Topics), c.Where, c.Aliases))
	return f.err("change of a meter")
}

// MeterPreview is the result of a dry run that the node would accept: what a new meter or a [MeterChange] would do.
type MeterPreview struct {
	// Differs is false if the request only repeats what exists.
	Differs bool `json:"differs"`
	// Rejects describes the recent events that a balance would start to reject, as in "5 of 10 recent events, such as ...",
	// or is "". The real request doesn't fail because of them, but their publishers would.
	Rejects string `json:"rejects,omitempty"`
	// Warnings name the risks of the request. They prevent nothing.
	Warnings []Warning `json:"warnings"`
}

// MeterRevision is what a meter reads in a range of the log, which ends with the After of the next revision.
type MeterRevision struct {
	Topics  TopicPatterns `json:"topics"`
	Where   []string      `json:"where"`
	Aliases []string      `json:"aliases"`
	// After is the last position before the revision. For the original, it's [MeterStatus.CountsAfter].
	After uint64 `json:"after"`
}

// RevisionAt returns the revision that applies to the event at a position. For a meter that was never changed, and for a
// position from before a balance's start, that's the original.
func (m *MeterStatus) RevisionAt(position uint64) MeterRevision {
	for i, r := range slices.Backward(m.Revisions) {
		if r.After < position || i == 0 {
			return r
		}
	}
	return MeterRevision{Topics: m.Topics, Where: m.Where, Aliases: m.Aliases, After: m.CountsAfter}
}

func checkMeterTopics(f *faults, topics TopicPatterns) {
	f.check(len(topics) > 0, "/topics", `must name at least one topic; "*" selects all`)
	for i, topic := range topics {
		f.add(fmt.Sprintf("/topics/%d", i), nameFault(topic))
		// Anywhere else, a * would be taken literally, and the meter would count nothing.
		f.check(!strings.Contains(strings.TrimSuffix(topic, "*"), "*"), fmt.Sprintf("/topics/%d", i),
			"can only have a * at its end, as in usage.*")
	}
}

// checkAliases adds what is wrong with the form of [Meter.Aliases].
func checkAliases(f *faults, aliases []string) {
	if len(aliases) > MaxMeterAliases {
		f.add("/aliases", fmt.Sprintf("has %d aliases; at most %d are allowed", len(aliases), MaxMeterAliases))
		return
	}
	// A space next to the = would be part of a name, and the alias would never match.
	isName := func(text string) bool { return text != "" && text == strings.TrimSpace(text) }
	for i, text := range aliases {
		field, alias, _ := strings.Cut(text, "=")
		f.check(isName(field) && isName(alias) && !strings.Contains(alias, "="), fmt.Sprintf("/aliases/%d", i),
			"must be the meter's field, = and one other name for it, as in usd=cost, not %.100q", text)
	}
}

func checkMeterTexts(f *faults, all []string) {
	texts := strings.Join(all, " ")
	f.check(len(texts) <= MaxMeterBytes, "", "has %d bytes of text; at most %d are allowed", len(texts), MaxMeterBytes)
	f.check(utf8.ValidString(texts), "", "has a text that is not valid UTF-8")
}

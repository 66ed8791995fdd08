package meter

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/internal/notice"
)

// Meter is a definition that is ready for use. It never changes: a change returns a copy.
type Meter struct {
	// Meter and Plan are those of the current revision.
	oncelog.Meter
	// Number identifies the meter in rows, limits and commands. It's never reused, so nothing that was
	// meant for a removed meter can reach a new one with the same name.
	Number uint32
	// Location has the rules that the zone had when the meter was created.
	Location *time.Location
	Plan     *eval.MeterPlan
	// GrantPlan reads the grants of a balance. It's nil for a plain meter.
	GrantPlan *eval.MeterPlan
	// Statements means that each group of a balance has an [Account]. Otherwise, it only has a [Balance].
	Statements bool
	// Definition is the result of [Define].
	Definition []byte
	// FirstRetention is what the meter starts with. [Counts.Retention] has the current values, and Keep is outdated
	// once they change.
	FirstRetention Retention
	// Created is the time from [WithCreation]. It's zero for a balance, and for a meter from version 0.8.0 or earlier.
	Created time.Time
	// Thresholds is nil if the meter has none. EncodedThresholds is what was passed to [Meter.WithThresholds].
	Thresholds        *notice.Thresholds
	EncodedThresholds []byte
	// Protected means that the meter can't be removed.
	Protected bool
	// EncodedChanges is the argument for [Meter.WithChanges], or nil if the meter is as it was created.
	EncodedChanges []byte

	// revisions starts with the original. It's nil until the first revision is added.
	revisions []revision
}

// definition is a meter in commands and in the store, as JSON.
type definition struct {
	Name    string        `json:"name"`
	Topics  []string      `json:"topics"`
	Where   []string      `json:"where,omitempty"`
	Sum     string        `json:"sum,omitempty"`
	By      []string      `json:"by,omitempty"`
	Window  string        `json:"window,omitempty"`
	Zone    string        `json:"zone"`
	Offsets []eval.Offset `json:"offsets"`
	Grants  string        `json:"grants,omitempty"`

	Statements bool    `json:"statements,omitempty"`
	After      *uint64 `json:"after,omitempty"`

	Also functions `json:"also,omitzero"`
	Keep string    `json:"keep,omitempty"`
	// Horizon is a time in the first window to count, in nanoseconds since 1970. It needs Keep.
	Horizon *int64 `json:"horizon,omitempty"`

	Aliases []string `json:"aliases,omitempty"`

	// Created must only affect warnings, because versions up to 0.8.0 store it but ignore it.
	Created time.Time `json:"created,omitzero"`
}

// functions is [oncelog.MeterFunctions] in a definition.
type functions struct {
	Sum  []string `json:"sum,omitempty"`
	Min  []string `json:"min,omitempty"`
	Max  []string `json:"max,omitempty"`
	Avg  []string `json:"avg,omitempty"`
	Last []string `json:"last,omitempty"`
}

// IsZero lets a meter with empty lists have the bytes that earlier versions write.
func (f *functions) IsZero() bool { return (*oncelog.MeterFunctions)(f).IsZero() }

// Define checks a meter, and encodes it with this machine's rules for its zone. The error is an
// [*oncelog.ValidationError]. A balance only gets [Meter.Statements] if it has After, which requires them.
func Define(m *oncelog.Meter) ([]byte, error) { return define(m, m.After != nil, nil) }

// DefineWithStatements is like [Define], but every balance gets [Meter.Statements].
func DefineWithStatements(m *oncelog.Meter) ([]byte, error) { return define(m, m.IsBalance(), nil) }

// DefineWithHorizon is like [Define] for a meter with Keep, which then doesn't count the windows before a time's.
func DefineWithHorizon(m *oncelog.Meter, horizon time.Time) ([]byte, error) {
	return define(m, false, new(horizon.UnixNano()))
}

func define(m *oncelog.Meter, statements bool, horizon *int64) ([]byte, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	zone, err := eval.LoadZone(m.Zone)
	if err != nil {
		return nil, asInvalid(err)
	}
	if _, err := eval.NewMeterPlan(m, zone); err != nil {
		return nil, asInvalid(err)
	}
	// The stored definition has the names of the window and the zone, which is all that earlier versions could read.
	window, _ := eval.MeterWindow(m.Window) // the plan has accepted it
	d := definition{
		Name: m.Name, Topics: m.Topics, Where: m.Where, Sum: m.Sum, By: m.By, Grants: m.Grants,
		Window: window, Zone: zone.String(), Offsets: eval.OffsetsOf(zone),
		Statements: statements, After: m.After, Also: functions(m.Also), Aliases: m.Aliases,
	}
	if m.Keep != oncelog.KeepForever {
		d.Keep = m.Keep
		d.Horizon = horizon
	}
	return json.Marshal(d)
}

// WithCreation adds the time of a meter's creation to the result of [Define].
func WithCreation(data []byte, now time.Time) ([]byte, error) {
	var d definition
	if err := json.Unmarshal(data, &d); err != nil {
		return nil, err
	}
	d.Created = now.UTC()
	return json.Marshal(d)
}

// asInvalid turns an error in a query into an error in a meter's definition. Other errors stay as they are.
func asInvalid(err error) error {
	if invalid, ok := errors.AsType[*eval.Error](err); ok {
		return Invalid(invalid.Parameter, invalid.Value, invalid.Detail)
	}
	return err
}

// Invalid returns the error for a value in a field of a definition.
func Invalid(field, value, detail string) error {
	for _, kind := range oncelog.FunctionKinds() {
		if field == eval.ExtraParameter(kind) {
			field = "also/" + string(kind)
		}
	}
	if value != "" {
		detail = fmt.Sprintf("%q: %s", value, detail)
	}
	fault := oncelog.FieldError{Pointer: "/" + field, Detail: detail}
	return &oncelog.ValidationError{Fields: []oncelog.FieldError{fault}, What: "meter"}
}

// Decode returns the meter with a number and the result of [Define]. It keeps a copy of data.
func Decode(number uint32, data []byte) (*Meter, error) {
	var d definition
	if err := json.Unmarshal(data, &d); err != nil {
		return nil, fmt.Errorf("the definition of a meter: %w", err)
	}
	m := &Meter{Number: number, Statements: d.Statements, Created: d.Created, Definition: slices.Clone(data), Meter: oncelog.Meter{
		Name: d.Name, Topics: d.Topics, Where: d.Where, Sum: d.Sum, By: d.By, Window: d.Window, Zone: d.Zone,
		Grants: d.Grants, After: d.After, Also: oncelog.MeterFunctions(d.Also), Keep: d.Keep, Aliases: d.Aliases,
	}}
	if d.Statements && !m.IsBalance() || d.After != nil && !d.Statements {
		return nil, fmt.Errorf("the meter %q: after needs statements, and statements need grants", d.Name)
	}
	if err := m.prepare(&d); err != nil {
		return nil, fmt.Errorf("the meter %q: %w", d.Name, err)
	}
	return m, nil
}

// prepare validates a decoded meter, and sets its location and its plans.
func (m *Meter) prepare(d *definition) (err error) {
	if err := m.Validate(); err != nil {
		return err
	}
	// All versions must accept the same definitions.
	if name, _ := eval.MeterWindow(d.Window); name != d.Window {
		return fmt.Errorf("the window %q isn't a name", d.Window)
	}
	m.Location, err = eval.ZoneOf(d.Zone, d.Offsets)
	if err != nil {
		return err
	}
	m.Plan, err = eval.NewMeterPlan(&m.Meter, m.Location)
	if err != nil {
		return err
	}
	m.FirstRetention.Keep, _ = m.Plan.ParseKeep(d.Keep) // the plan has accepted it
	if d.Horizon != nil && m.FirstRetention.IsActive() {
		m.FirstRetention.Advance(m.FirstRetention.Keep, m.Plan.WindowOf(time.Unix(0, *d.Horizon)))
	}
	if m.IsBalance() {
		m.GrantPlan, err = eval.NewGrantPlan(&m.Meter)
	}
	return err
}

// ParseKeep parses a new [oncelog.Meter.Keep]. It returns 0 if rows stay. The error is an [*oncelog.ValidationError].
func (m *Meter) ParseKeep(text string) (time.Duration, error) {
	keep, err := m.Plan.ParseKeep(text)
	return keep, asInvalid(err)
}

// HasAlso reports whether the meter's rows have [Row.Also].
func (m *Meter) HasAlso() bool { return !m.Also.IsZero() }

// IsClassic reports whether version 0.7.0 can count the meter.
func (m *Meter) IsClassic() bool {
	return !m.HasAlso() && m.Keep == "" && slices.Contains([]string{"", "hour", "day", "week", "month", "year"}, m.Window)
}

// CountsLike reports whether two meters have the same definition. The order of topics and conditions
// doesn't matter, and neither do Keep and an update of the zone's rules. Services repeat their definition at each
// start, so if other has no After, it matches a balance with any, with or without statements. For the same reason, it
// may match any revision of m, and one with any aliases if it has none.
func (m *Meter) CountsLike(other *Meter) bool {
	if other.After != nil && (m.After == nil || *m.After != *other.After) {
		return false
	}
	return m.hasReadLike(&other.Meter) && m.Sum == other.Sum &&
		slices.Equal(m.By, other.By) && m.Window == other.Window && m.Zone == other.Zone && m.Grants == other.Grants &&
		slices.Equal(m.Also.List(), other.Also.List()) // their order is that of a row's values
}

func haveSameTexts(a, b []string) bool {
	asSet := func(texts []string) []string { return slices.Compact(slices.Sorted(slices.Values(texts))) }
	return slices.Equal(asSet(a), asSet(b))
}

// Set contains the meters of a log. It's never modified, and the zero Set is empty.
type Set struct {
	// All is sorted by number.
	All []*Meter
	// Last is the number of the last meter that was ever created, or 0.
	Last uint32
}

// Named returns the meter with a name, or nil.
func (s Set) Named(name string) *Meter {
	for _, m := range s.All {
		if m.Name == name {
			return m
		}
	}
	return nil
}

// Numbered returns the meter with a number, or nil.
func (s Set) Numbered(number uint32) *Meter {
	for _, m := range s.All {
		if m.Number == number {
			return m
		}
	}
	return nil
}

// With returns the set with a new meter, whose number must be Last + 1.
func (s Set) With(m *Meter) Set { return Set{All: append(slices.Clip(s.All), m), Last: m.Number} }

// Without returns the set without a meter.
func (s Set) Without(number uint32) Set {
	s.All = slices.DeleteFunc(slices.Clone(s.All), func(m *Meter) bool { return m.Number == number })
	return s
}

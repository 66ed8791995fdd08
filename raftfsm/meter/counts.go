package meter

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Counts is the state of a meter other than its rows. The store keeps its numbers in this order, each as
// a big endian u64.
type Counts struct {
	// Earlier is the last position before the meter was created. Later events are counted as they are
	// stored. Those up to Earlier are counted in steps, and Cursor is the last one so far. While a
	// balance is being built, each step moves Earlier to the end of the log.
	//
	// Invariant: Cursor is at most Earlier, so no event is counted in both ways.
	Earlier, Cursor uint64
	// Unseen is the number of earlier events of the meter's topics that no step has found. Once the
	// meter is ready, these are the events that retention had removed. Erased counts the events that a
	// step found erased.
	Unseen, Erased uint64
	Refused        uint64
	// RowsHash is the sum of the hashes of the meter's rows, and of their archived allowances, spans and months.
	RowsHash uint64
	// NoAmount counts the events without a number to add, and Overlong those that were left out because
	// of each field to group by.
	NoAmount skipped
	Overlong [oncelog.MaxMeterFields]skipped
	// SkippedGrants counts the grants that a balance couldn't count. The store leaves it out while it's zero,
	// so the counts of a plain meter are those that earlier versions write.
	SkippedGrants skipped
	// Progress is left out too if it's zero. Otherwise, the store keeps both.
	Progress Progress
	// noOperand counts the events without a number for each function in [oncelog.Meter.Also]. Unless it's zero, it
	// takes the place of Progress, which such a meter doesn't have.
	noOperand [storedFunctions]skipped
	// Retention is left out if it's zero. Otherwise, it comes before noOperand. A balance doesn't have it.
	Retention Retention
}

const (
	// storedFunctions is part of the store's format, so [oncelog.MaxMeterFunctions] can't exceed it.
	storedFunctions = 8
	// These marks precede noOperand and Retention in the store. Progress begins with its phase, which is neither.
	operandsMark  = 0
	retentionMark = 0xff
)

type skipped struct{ Count, FirstID uint64 }

func (s *skipped) add(count, id uint64) {
	// Earlier events are counted after later ones.
	if count > 0 && (s.Count == 0 || id < s.FirstID) {
		s.FirstID = id
	}
	s.Count += count
}

// IsReady reports whether the meter has counted all earlier events.
func (c *Counts) IsReady() bool { return c.Cursor == c.Earlier }

// IsCounting reports whether the meter isn't ready, but will be.
func (c *Counts) IsCounting() bool { return !c.IsReady() && c.Progress.Phase != Failed }

// Count adds the event at a position to its row, and notes what it lacks. If the event has an overlong
// text, it has no row, and row is nil.
func (c *Counts) Count(id uint64, r *eval.Reading, row *Row) {
	if r.Overlong != eval.NoField {
		c.Overlong[r.Overlong].add(1, id)
		return
	}
	if !r.HasAmount {
		c.NoAmount.add(1, id)
	}
	row.Add(r)
	if row.Also == nil {
		return
	}
	row.Also.Add(id, r)
	for i := range r.Also {
		if !r.Also[i].IsNumber {
			c.noOperand[i].add(1, id)
		}
	}
}

// SkipGrant notes that the grant at a position hasn't changed any balance.
func (c *Counts) SkipGrant(id uint64) { c.SkippedGrants.add(1, id) }

// numbers returns the fields before Progress, in the order of the encoding.
func (c *Counts) numbers() []*uint64 {
	numbers := []*uint64{
		&c.Earlier, &c.Cursor, &c.Unseen, &c.Erased, &c.Refused, &c.RowsHash, &c.NoAmount.Count, &c.NoAmount.FirstID,
	}
	for i := range c.Overlong {
		numbers = append(numbers, &c.Overlong[i].Count, &c.Overlong[i].FirstID)
	}
	return append(numbers, &c.SkippedGrants.Count, &c.SkippedGrants.FirstID)
}

// Encode returns the format of the store.
func (c *Counts) Encode() []byte {
	data := make([]byte, 0, 192+len(c.Progress.ends))
	for _, n := range c.numbers() {
		data = binary.BigEndian.AppendUint64(data, *n)
	}
	if c.Progress.Phase != 0 {
		return c.Progress.appendTo(data)
	}
	numbersEnd := len(data)
	// Append only fails for types without a fixed size.
	if c.Retention != (Retention{}) {
		data, _ = binary.Append(append(data, retentionMark), binary.BigEndian, &c.Retention)
	}
	if c.noOperand != (Counts{}.noOperand) {
		data, _ = binary.Append(append(data, operandsMark), binary.BigEndian, &c.noOperand)
	}
	if len(data) == numbersEnd && c.SkippedGrants.Count == 0 {
		return data[:len(data)-2*8]
	}
	return data
}

// DecodeCounts decodes what Encode returns.
func DecodeCounts(data []byte) (c Counts, err error) {
	rest := data
	for _, n := range c.numbers() {
		if len(rest) >= 8 {
			*n = binary.BigEndian.Uint64(rest)
			rest = rest[8:]
		}
	}
	if len(rest) > 0 && rest[0] == retentionMark {
		var size int
		size, err = binary.Decode(rest[1:], binary.BigEndian, &c.Retention)
		rest = rest[1+size:]
	}
	switch {
	case err != nil || len(rest) == 0:
	case rest[0] == operandsMark:
		_, err = binary.Decode(rest[1:], binary.BigEndian, &c.noOperand)
	default:
		c.Progress, err = parseProgress(rest)
	}
	if err != nil || len(c.Encode()) != len(data) || c.Cursor > c.Earlier {
		return c, fmt.Errorf("%w: the counts of a meter are %x", oncelog.ErrCorrupt, data)
	}
	return c, nil
}

// State is a meter with its counts at one log index.
type State struct {
	*Meter
	Counts
}

// CountsAfter returns the position after which the meter counts events.
func (s *State) CountsAfter() uint64 {
	if s.IsBalance() && !s.Statements {
		return s.Earlier
	}
	return s.Progress.Start
}

// Failure returns [oncelog.MeterStatus.Failure].
func (s *State) Failure() string {
	if s.Progress.Phase != Failed {
		return ""
	}
	return s.WhyNotBuilt(s.Cursor) + "; remove the failed balance before you use its name again"
}

// WhyNotBuilt explains what to do if retention has removed events of a new balance after a position.
func (m *Meter) WhyNotBuilt(after uint64) string {
	return fmt.Sprintf("the balance %s can't be built, because retention has removed events of its topics or grants "+
		"after position %d; create it with a new topic of grants instead, and grant the opening amounts there "+
		"(if it replaces a balance, take them from that balance or from a backup)", m.Name, after)
}

// Status returns the state as users see it.
func (s *State) Status() oncelog.MeterStatus {
	status := oncelog.MeterStatus{
		Meter: s.Meter.Meter, Ready: s.IsReady(), Earlier: s.Earlier, Examined: s.Cursor, Refused: s.Refused,
		Erased: s.Erased, CountsAfter: s.CountsAfter(), Statements: s.Statements, Failure: s.Failure(),
	}
	status.After = nil // a position means nothing in another log, to which a program may copy the definition
	status.Topics = slices.Clone(s.Topics)
	status.Where = slices.Clone(s.Where)
	status.Aliases = slices.Clone(s.Aliases)
	status.Protected = s.Protected
	if s.IsRevised() {
		status.Revisions = s.Revisions()
	}
	status.By = slices.Clone(s.By)
	status.Also = s.Also.Clone()
	status.Keep = "" // the definition only has the first value
	if s.Retention.Keep > 0 {
		status.Keep = eval.DurationText(s.Retention.Keep)
	}
	status.Thresholds = s.Thresholds.Status()
	status.NewRules = s.Thresholds.HasNewRules()
	status.Paused = s.Retention.IsPaused
	if s.Retention.HasHorizon {
		status.Horizon = s.Plan.WindowStart(s.Retention.Horizon).UTC()
	}
	if status.Ready {
		status.Removed = s.Unseen
	}
	status.Skipped = s.skippedEvents()
	return status
}

// skippedEvents returns [oncelog.MeterStatus.Skipped].
func (s *State) skippedEvents() (all []oncelog.Skipped) {
	byField := map[string]skipped{s.Sum: s.NoAmount}
	for i, f := range s.Also.List() {
		byField[f.Field] = s.noOperand[i] // all functions of a field skip the same events
	}
	for i, field := range s.By {
		both := byField[field] // a meter may add up a field that it also groups by
		both.add(s.Overlong[i].Count, s.Overlong[i].FirstID)
		byField[field] = both
	}
	list := func(field string, events skipped) {
		if events.Count > 0 {
			all = append(all, oncelog.Skipped{Field: field, Count: events.Count, FirstID: events.FirstID})
		}
	}
	for field, events := range byField {
		list(field, events)
	}
	list(oncelog.SkippedGrants, s.SkippedGrants)
	list(oncelog.SkippedLate, s.Retention.Late)
	slices.SortStableFunc(all, func(a, b oncelog.Skipped) int { return cmp.Compare(a.Field, b.Field) })
	return all
}

package query

import (
	"iter"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// This file decides which findings of a [Review] reject a request. The others become its warnings.

// Finding is something that a [Review] has noticed.
type Finding struct {
	oncelog.Warning
	// mistake is noMistake if the query may well be right, such as for a topic without events.
	mistake mistake
	// exactly is the spelling that keeps a review from calling the field a mistake, or "" if the detail has it.
	exactly string
}

type mistake int

const (
	noMistake mistake = iota
	// misspelled means that no event has a field, but its name resembles another one, or comes from another language.
	misspelled
	// misshapen means that a condition doesn't fit any of its field's values.
	misshapen
	// patternAsTopic means that a pattern was given as the name of a topic.
	patternAsTopic
)

// Findings is the result of a [Review].
type Findings []Finding

// With returns the findings followed by some warnings.
func (all Findings) With(warnings ...oncelog.Warning) Findings {
	for _, w := range warnings {
		all = append(all, Finding{Warning: w})
	}
	return all
}

// Warnings returns all findings as warnings.
func (all Findings) Warnings() (warnings []oncelog.Warning) {
	for _, f := range all {
		warnings = append(warnings, f.Warning)
	}
	return warnings
}

// Check returns an [*Error] for the first mistake.
func (all Findings) Check() error {
	return all.check(func(*Finding) bool { return true })
}

// CheckTopics is like Check, but ignores fields. It's for a read that has already begun: retention or new events can make
// a right field look wrong.
func (all Findings) CheckTopics() error {
	return all.check(func(f *Finding) bool { return f.mistake == patternAsTopic })
}

// CheckList is like Check for a list of events. It ignores the fields that only make a list empty, which its reader sees.
func (all Findings) CheckList() error {
	return all.check(func(f *Finding) bool { return f.mistake == patternAsTopic || f.selectsTooMuch() })
}

// CheckBeforeScan is like Check, but ignores the mistakes that the result of a scan can disprove.
func (all Findings) CheckBeforeScan() error {
	return all.check(func(f *Finding) bool { return f.mistake != misspelled || f.selectsTooMuch() })
}

// CheckTotals is like Check, but ignores a field that a scan has found. A review only sees some of the events.
func (all Findings) CheckTotals(a *oncelog.Aggregation, t *oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
	return all.check(func(f *Finding) bool {
		switch f.Parameter {
		case "where":
			return t.Count == 0
		case "by":
			return t.OtherGroups == 0 && !hasGroup(rows, slices.Index(a.By, f.Value))
		}
		lacksAll := func(s oncelog.Skipped) bool { return s.Field == f.Value && s.Count == t.Count }
		return t.Count == 0 || slices.ContainsFunc(t.Skipped, lacksAll)
	})
}

// hasGroup reports whether a row has a text for the field i of its group.
func hasGroup(rows iter.Seq[oncelog.Row], i int) bool {
	for row := range rows {
		if !row.By[i].Null {
			return true
		}
	}
	return false
}

func (all Findings) check(rejects func(*Finding) bool) error {
	for i := range all {
		f := &all[i]
		if f.mistake == noMistake || !rejects(f) {
			continue
		}
		err := &Error{Parameter: f.Parameter, Value: f.Value, Detail: f.Detail}
		if f.exactly != "" {
			err.Detail += " (if it's no mistake, write " + f.exactly + ")"
		}
		return err
	}
	return nil
}

// selectsTooMuch reports whether a finding is about a condition that an event without its field meets.
func (f *Finding) selectsTooMuch() bool {
	c, err := eval.ParseCondition(f.Value)
	return f.Parameter == "where" && err == nil && c.Operator.IsNegative()
}

// ParameterOf returns the part of a meter's definition that has a mistake from the review of [NewFieldsOf].
func ParameterOf(m *oncelog.Meter, mistake *Error) string {
	f := oncelog.FunctionKind(mistake.Parameter).Of(mistake.Value)
	if slices.Contains(m.Also.List(), f) {
		return eval.ExtraParameter(f.Kind)
	}
	return mistake.Parameter
}

// NewFieldsOf returns an aggregation with the fields that a meter gains, for a review. from is nil for a new meter.
// It leaves out an amount with an alias, because the events may only have the other name.
func NewFieldsOf(from, to *oncelog.Meter) oncelog.Aggregation {
	a := oncelog.Aggregation{Query: oncelog.Query{Allowed: to.Topics}}
	if from != nil {
		isOld := func(condition string) bool {
			return slices.Contains(Canonical(from.Where), Canonical([]string{condition})[0])
		}
		a.Where = slices.DeleteFunc(slices.Clone(to.Where), isOld)
		return a
	}
	a.Where = to.Where
	a.By = to.By
	a.Functions = slices.DeleteFunc(to.AggregationFor(&oncelog.MeterQuery{Also: true}).Functions, func(f oncelog.Function) bool {
		return HasAlias(to, f.Field)
	})
	return a
}

package query

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// This file decides which mistakes make a [Review] fail. A sample only names the suspects. The verdict comes from a search
// of all stored events, so that neither the load nor somebody else's event can stop a request whose field is in use.

// Purpose says what a reviewed query is for, and so which mistakes make it fail.
type Purpose int

const (
	// ForAdvice never fails.
	ForAdvice Purpose = iota
	// ForContinuing is for a read that has already begun. It only fails for a pattern in place of a topic.
	ForContinuing
	// ForList also fails for a mistake with !=, which would select too much. Any other makes the list empty, which its
	// reader sees. The proof must be found within searchTime.
	ForList
	// ForTotal fails for any mistake, and waits for the proof.
	ForTotal
)

// suspect is a subject that is a mistake unless an event clears it.
type suspect struct {
	*subject
	detail string
	// needsPlainValue is set if a list or an object in the field doesn't clear the suspect. Otherwise, any value does.
	needsPlainValue bool
}

// suspect adds a suspect, unless its field is spelled exactly. A path into lists has no such spelling to offer.
func (r *review) suspect(s *subject, detail string, needsPlainValue bool) {
	if s.QuotedName || s.Name[0] == '/' || s.Field.Origin == eval.InList {
		return
	}
	exact := s.Condition
	exact.QuotedName = true
	r.suspects = append(r.suspects, suspect{s, fmt.Sprintf("%s (if it's no mistake, write %s)", detail, exact.String()), needsPlainValue})
}

// looksMisspelled reports whether a field that the sample lacks resembles one that most of its events have.
func (r *review) looksMisspelled(s *subject, common []string) bool {
	if s.parameter == "where" && s.Operator <= eval.Absent { // f and !f expect that the field can be missing
		return false
	}
	wanted, _, _ := strings.Cut(s.Field.Path, ",") // as in by=customer,model
	siblings := slices.DeleteFunc(slices.Concat(common, ownFields), func(path string) bool {
		return strings.Count(path, ".") != strings.Count(wanted, ".")
	})
	if Closest(wanted, siblings) == "" {
		return false
	}
	topics := r.topics.Topics
	if len(topics) == 0 {
		topics = slices.Concat(r.topics.Allowed, r.log.TopicNames(r.topics.Allowed, comparedTopics))
	}
	return !slices.ContainsFunc(topics, func(topic string) bool { return r.log.SchemaLists(topic, s.Field.Path) })
}

// prove returns an error for the first suspect that no stored event of the topics clears.
func (r *review) prove(ctx context.Context, purpose Purpose) error {
	for _, s := range r.suspects {
		if purpose == ForList && !s.Operator.IsNegative() {
			continue
		}
		isCleared, err := r.clears(ctx, &s)
		switch {
		case err == nil && !isCleared:
			return &Error{Parameter: s.parameter, Value: s.text, Detail: s.detail}
		case err != nil && purpose == ForTotal && ctx.Err() != nil:
			return fmt.Errorf("%w: %w while the node searched all events to confirm this: %s %q: %s",
				oncelog.ErrUnavailable, context.Cause(ctx), s.parameter, s.text, s.detail)
		}
	}
	return nil
}

// clears reports whether a stored event of the topics clears a suspect.
func (r *review) clears(ctx context.Context, s *suspect) (bool, error) {
	searches := []oncelog.Query{r.topics}
	if !s.needsPlainValue && !r.isUnfinished { // checkField has found nothing around the sample
		older, newer := r.topics, r.topics
		older.Before = r.around.After + 1
		newer.After = r.around.Before - 1
		searches = []oncelog.Query{newer, older}
	}
	for _, search := range searches {
		search.Where = []string{s.presence()}
		for record, err := range r.log.Events(ctx, search) {
			if err != nil {
				return false, err
			}
			if !s.needsPlainValue || !all(sample{eventOf(&record)}.valuesOf(s.Field), isComposite) {
				return true, nil
			}
		}
	}
	return false, nil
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

package query

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// Selection is a parsed [oncelog.MeterQuery].
type Selection struct {
	// Texts has the wanted texts for each field to group by, sorted and without duplicates. A field
	// without texts may have any.
	Texts [][]string
	// First and Last are the numbers of the first and the last window, see [Reading].
	First, Last int64
}

// Has reports whether a row is selected.
func (s *Selection) Has(window int64, group Group) bool {
	for i, text := range group.Texts() {
		if wanted := s.Texts[i]; len(wanted) > 0 && !isOneOf(text, wanted) {
			return false
		}
	}
	return window >= s.First && window <= s.Last
}

// Select parses a query for the meter's rows. The error is an [*Error].
func (m *MeterPlan) Select(q *oncelog.MeterQuery) (s Selection, err error) {
	if len(q.Where) > oncelog.MaxConditions {
		detail := fmt.Sprintf("there are %d conditions; at most %d are allowed", len(q.Where), oncelog.MaxConditions)
		return s, &Error{"where", "", detail}
	}
	s.Texts = make([][]string, len(m.by))
	for _, text := range q.Where {
		c, err := parseCondition(text)
		if err != nil {
			return s, &Error{"where", text, err.Error()}
		}
		i := slices.IndexFunc(m.plan.by, func(slot int) bool { return m.plan.fields.list[slot] == c.field })
		if i < 0 || c.operator != equal {
			return s, &Error{
				"where", text, m.selectable() + "; for other conditions, use /aggregate or oncelog aggregate",
			}
		}
		s.Texts[i] = append(s.Texts[i], c.operand)
	}
	for i, texts := range s.Texts {
		slices.Sort(texts)
		s.Texts[i] = slices.Compact(texts)
	}
	s.First, s.Last, err = m.windows(q)
	return s, err
}

// selectable describes the conditions that select rows.
func (m *MeterPlan) selectable() string {
	if len(m.by) == 0 {
		return "the meter has no groups to select"
	}
	return "a meter's rows can only be selected with FIELD=VALUE, for " + strings.Join(m.by, " or ")
}

// windows returns the first and the last window that a query selects.
func (m *MeterPlan) windows(q *oncelog.MeterQuery) (first, last int64, err error) {
	first, last = math.MinInt64, math.MaxInt64
	if !q.At.IsZero() {
		if !q.Since.IsZero() || !q.Until.IsZero() {
			return 0, 0, &Error{"at", "", "it selects one window, so it can't be combined with since or until"}
		}
		first, err = m.windowAt("at", q.At)
		return first, first, err
	}
	if !q.Since.IsZero() {
		if first, err = m.windowFrom("since", q.Since); err != nil {
			return 0, 0, err
		}
	}
	if !q.Until.IsZero() {
		last, err = m.windowFrom("until", q.Until)
		last--
	}
	if err == nil && first > last {
		err = &Error{"until", "", "it must be later than since, or no window is selected"}
	}
	return first, last, err
}

// windowAt returns the window that contains a time.
func (m *MeterPlan) windowAt(parameter string, t time.Time) (int64, error) {
	if m.plan.window.period == noWindow {
		return 0, &Error{
			parameter, "", "the meter has no window, so it has one total for all time; use /aggregate for a range",
		}
	}
	if year := t.UTC().Year(); year < oncelog.MinYear || year > oncelog.MaxYear {
		return 0, &Error{parameter, "", fmt.Sprintf("the year must be from %d to %d", oncelog.MinYear, oncelog.MaxYear)}
	}
	c := clock{window: m.plan.window}
	return c.key(t.UnixNano()), nil
}

// windowFrom returns the window that begins at a time.
func (m *MeterPlan) windowFrom(parameter string, t time.Time) (int64, error) {
	key, err := m.windowAt(parameter, t)
	c := clock{window: m.plan.window}
	if err != nil || c.start(key).Equal(t) {
		return key, err
	}
	// Windows differ in length, so search for the next one, in steps that are shorter than any window.
	next := key
	for later := t; next == key; later = later.Add(10 * time.Minute) {
		next = c.key(later.UnixNano())
	}
	detail := fmt.Sprintf("it's inside a window, and a meter only has whole ones; "+
		"use %s or %s, or select the window with at",
		c.start(key).Format(time.RFC3339), c.start(next).Format(time.RFC3339))
	return 0, &Error{parameter, t.In(c.zone).Format(time.RFC3339Nano), detail}
}

// FirstTexts returns the texts that conditions give for the meter's first fields, to forget the rows of
// the groups that begin with them. The error is an [*Error] unless they give exactly one text for each of
// one or more first fields, and none for the others.
func (m *MeterPlan) FirstTexts(where []string) (first []string, err error) {
	s, err := m.Select(&oncelog.MeterQuery{Where: where})
	if err != nil {
		return nil, err
	}
	// With a doubtful condition, such as customer='acme', the rows would stay without anyone noticing.
	if doubts := Doubts(oncelog.Aggregation{Query: oncelog.Query{Where: where}}); len(doubts) > 0 {
		return nil, &Error{doubts[0].Parameter, doubts[0].Value, doubts[0].Detail}
	}
	rest := s.Texts
	for ; len(rest) > 0 && len(rest[0]) == 1; rest = rest[1:] {
		first = append(first, rest[0][0])
	}
	switch {
	case len(m.by) == 0:
		return nil, &Error{"where", "", "the meter has no groups to forget; remove the meter instead"}
	case len(first) == 0 || len(slices.Concat(rest...)) > 0:
		detail := fmt.Sprintf("give exactly one value for each of the meter's first fields (%s), as in %s=VALUE",
			strings.Join(m.by, ", "), m.by[0])
		return nil, &Error{"where", "", detail}
	}
	return first, nil
}

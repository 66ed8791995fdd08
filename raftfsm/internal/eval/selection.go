package eval

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// Selection is a parsed [oncelog.MeterQuery]. It isn't safe for concurrent use.
type Selection struct {
	// Texts has the wanted texts for each field to group by, without duplicates: first the conditions'
	// values as written, and then the plain forms of their numbers. A field without texts may have any.
	Texts [][]string
	// First and Last are the numbers of the first and the last window, see [Reading].
	First, Last int64
	// Held means that each row also gets what is held in it.
	Held bool
	// At selects which allowances of a balance are valid.
	At time.Time
	// Now is the time of the read, for the warning about values from the future. If it's zero, there is no such warning.
	Now time.Time

	meter *MeterPlan
	// written is Texts without the plain forms.
	written [][]string
	// longer has the windows that the rows are joined into, or is nil. If only isn't nil, it's the key of
	// the one such window that is selected, and First and Last may include some rows around it.
	longer *clock
	only   *int64
	// empty is nil unless windows without events get rows.
	empty *span
	// showsEmpty is [oncelog.MeterQuery.Empty], which a meter without windows can have too.
	showsEmpty bool
	// Also is [oncelog.MeterQuery.Also].
	Also bool
	// Usage is [oncelog.MeterQuery.Usage].
	Usage bool
	// regrouping is nil if the result has the meter's own groups.
	regrouping *regrouping
	// namesFirst means that the query has a start, and isForgetting that it also selects expired rows.
	namesFirst, isForgetting bool
	// isPeriod means that the query has both a start and an end, as the one window of At has.
	isPeriod bool
}

// Named returns the group that has rows even without events. There is one if the query asks for empty
// rows, and has exactly one text for each field. A meter without fields and windows always has its row.
//
// The fields that the query adds up need no text, and are missing in the group. If it adds up all, the one group
// that remains always exists.
func (s *Selection) Named() (group Group, ok bool) {
	for field, wanted := range s.written {
		switch {
		case !s.keeps(field):
			group = append(group, nullText, endOfText)
		case len(wanted) == 1:
			group = append(append(group, wanted[0]...), endOfText)
		default:
			return nil, false
		}
	}
	return group, s.showsEmpty || s.isUngrouped() || len(s.Texts) == 0 && s.meter.plan.window.period == noWindow
}

func (s *Selection) isUngrouped() bool { return s.regrouping != nil && len(s.regrouping.kept) == 0 }

// ListsAllowances reports whether the query is for one group of a balance.
func (s *Selection) ListsAllowances() bool {
	isAmbiguous := func(wanted []string) bool { return len(wanted) != 1 }
	return s.meter.plan.isBalance && s.regrouping == nil && !slices.ContainsFunc(s.written, isAmbiguous)
}

// Has reports whether a row is selected.
func (s *Selection) Has(window int64, group Group) bool {
	for i, text := range group.Texts() {
		if wanted := s.Texts[i]; len(wanted) > 0 && !isOneOf(text, wanted) {
			return false
		}
	}
	return s.HasWindow(window)
}

// HasWindow reports whether one of the meter's windows is selected.
func (s *Selection) HasWindow(window int64) bool {
	return window >= s.First && window <= s.Last &&
		(s.only == nil || s.longer.keyAround(&s.meter.plan.window, window) == *s.only)
}

// HasAnyWindow reports whether any of the meter's windows is selected, from the window of one time through that of
// another. A meter without windows has one for all times.
func (s *Selection) HasAnyWindow(from, through time.Time) bool {
	stored := &s.meter.plan.window
	if stored.period == noWindow {
		return true
	}
	first, last := max(s.First, s.meter.WindowOf(from)), min(s.Last, s.meter.WindowOf(through))
	if first > last {
		return false
	}
	return s.only == nil || s.longer.keyAround(stored, first) <= *s.only && *s.only <= s.longer.keyAround(stored, last)
}

// FillUntil sets [oncelog.Aggregation.EmptyUntil] for a query with a start and no end.
func (s *Selection) FillUntil(now time.Time) {
	if s.empty != nil && !s.empty.since.IsZero() {
		s.empty.atLeastUntil = now
	}
}

// NewResult is like [MeterPlan.NewResult], with the windows, the groups and the functions that the query asks for.
func (s *Selection) NewResult(top int) (*Result, error) {
	r, err := s.meter.NewResult(top)
	if err != nil {
		return nil, err
	}
	p := r.table.plan // the result has its own copy
	p.empty = s.empty
	if s.longer != nil {
		p.window, p.stored = s.longer.window, &s.meter.plan.window
	}
	var before, after []extra
	if s.Also {
		before, after = p.splitExtras()
	}
	p.show(before)
	if s.regrouping != nil {
		p.regroup(*s.regrouping)
	}
	p.show(after)
	if s.Held {
		p.functions = append(slices.Clip(p.functions), held)
	}
	if s.regrouping != nil || s.Held || s.Also {
		r = newResult(p) // with a column for each function
	}
	if group, ok := s.Named(); ok && !s.isUngrouped() {
		r.addGroup(p.appendGroup(nil, group))
	}
	if s.ListsAllowances() {
		r.allowances = make(map[string][]oncelog.Allowance)
	}
	return r, r.CheckRows()
}

// Select parses a query for the meter's rows. The error is an [*Error].
func (m *MeterPlan) Select(q *oncelog.MeterQuery) (s Selection, err error) {
	if s.written, s.Texts, err = m.wantedTexts(q.Where); err != nil {
		return s, err
	}
	if s.regrouping, err = m.regroupingOf(q); err != nil {
		return s, err
	}
	s.meter = m
	s.Held = q.Held
	s.Also = q.Also
	s.Usage = q.Usage
	s.At = q.At
	s.showsEmpty = q.Empty
	s.namesFirst = !q.Since.IsZero() || !q.At.IsZero()
	s.isPeriod = !q.At.IsZero() || !q.Since.IsZero() && !q.Until.IsZero()
	if s.First, s.Last, err = m.windows(q); err != nil {
		return s, err
	}
	if q.Window != "" {
		if err := s.join(q.Window, q.At); err != nil {
			return s, err
		}
	}
	switch {
	case !q.Empty, m.plan.isBalance, q.Held && m.plan.window.period == noWindow:
	case m.plan.window.period == noWindow:
		return s, &Error{"empty", "", "it adds the windows without events, and the meter has no window"}
	case q.At.IsZero():
		s.empty = &span{since: q.Since, until: q.Until}
	default:
		s.empty = &span{since: q.At, until: q.At.Add(1)}
	}
	return s, nil
}

// wantedTexts returns the texts that conditions contain for each field, and all texts that they select.
func (m *MeterPlan) wantedTexts(where []string) (written, all [][]string, err error) {
	if len(where) > oncelog.MaxConditions {
		detail := fmt.Sprintf("there are %d conditions; at most %d are allowed", len(where), oncelog.MaxConditions)
		return nil, nil, &Error{"where", "", detail}
	}
	written, numbers := make([][]string, len(m.by)), make([][]string, len(m.by))
	for _, text := range where {
		c, err := ParseCondition(text)
		if err != nil {
			return nil, nil, &Error{"where", text, err.Error()}
		}
		i := m.indexOf(c.Field)
		if i < 0 || c.Operator != Equal {
			return nil, nil, &Error{
				"where", text, m.selectable() + "; for other conditions, use /aggregate or oncelog aggregate",
			}
		}
		written[i] = append(written[i], c.Operand)
		// In a scan, account=1042.0 also matches the number 1042, whose row has the text 1042.
		numbers[i] = append(numbers[i], withTest(nil, &c, noSlot, "")[0].numbers...)
	}
	for i := range written {
		written[i] = slices.Compact(slices.Sorted(slices.Values(written[i])))
		texts := slices.Clip(written[i])
		for _, number := range numbers[i] {
			if !slices.Contains(texts, number) {
				texts = append(texts, number)
			}
		}
		all = append(all, texts)
	}
	return written, all, nil
}

// join makes the selection join the rows into longer windows. Unless at is zero, it selects the
// window that contains this time.
func (s *Selection) join(text string, at time.Time) error {
	stored := &s.meter.plan.window
	w, err := parseWindow(text, "")
	switch {
	case err != nil:
		return err
	case !w.consistsOf(stored):
		return &Error{"window", text, s.meter.whyNotJoinable(&w) + "; for other windows, use /aggregate or oncelog aggregate"}
	case w.period == stored.period && w.length == stored.length:
		return nil
	}
	w.zone = stored.zone
	s.longer = &clock{window: w}
	if !at.IsZero() {
		s.only = new(s.longer.key(at.UnixNano()))
		c, reach := clock{window: *stored}, w.length+fullDay // a clock is never set back by more than a day
		if w.period == partOfHour {                          // these windows never grow, and a day would be thousands of rows
			reach = w.length
		}
		s.First = c.key(nanosOf(at.Add(-reach)))
		s.Last = c.key(nanosOf(at.Add(reach)))
	}
	return nil
}

// whyNotJoinable explains why the meter's rows don't add up to a window.
func (m *MeterPlan) whyNotJoinable(w *window) string {
	switch m.plan.window.period {
	case noWindow:
		return "the meter has no window"
	case week:
		return "the meter counts by the week, and weeks only add up to several weeks, such as 14d"
	case month:
		return "the meter counts by the month, and months only add up to years"
	case year:
		return "the meter counts by the year, and years don't add up to any other window"
	default:
	}
	if w.length < m.plan.window.length {
		return "it's shorter than the meter's own window"
	}
	return fmt.Sprintf("the meter's windows of %s only add up to multiples of that", m.plan.window.name())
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
	if !q.At.IsZero() && !m.plan.isBalance {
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
		if last, err = m.windowFrom("until", q.Until); err != nil {
			return 0, 0, err
		}
		last--
	}
	if q.Until.Before(q.Since) && !q.Until.IsZero() {
		return 0, 0, &Error{"until", "", "it must be later than since, or no window is selected"}
	}
	return first, last, nil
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
	detail := fmt.Sprintf("it's inside a window, and a meter only has whole ones; "+
		"use %s or %s, or select the window with at",
		c.start(key).Format(time.RFC3339Nano), c.end(t).Format(time.RFC3339Nano))
	return 0, &Error{parameter, t.In(c.zone).Format(time.RFC3339Nano), detail}
}

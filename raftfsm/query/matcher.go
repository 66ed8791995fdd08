package query

import (
	"slices"

	"github.com/oncelog/oncelog"
)

// Matcher decides whether a query selects an event that isn't in a store, such as one in an exported file.
// It isn't safe for concurrent use.
type Matcher struct {
	q      oncelog.Query
	filter *Filter
}

// NewMatcher returns a matcher for a query, or an [*Error]. It ignores Log, Whole, Partial, Order, From and Limit.
func NewMatcher(q oncelog.Query) (*Matcher, error) {
	filter, err := NewFilter(q.Where, q.Search)
	if err != nil {
		return nil, err
	}
	return &Matcher{q, filter}, nil
}

// Match reports whether the query selects an event.
func (m *Matcher) Match(r *oncelog.Record) bool {
	switch q := &m.q; {
	case q.Topics != nil && !slices.Contains(q.Topics, r.Topic),
		q.Allowed != nil && !q.Allowed.Match(r.Topic),
		q.EventID != "" && r.EventID != q.EventID,
		q.Source != "" && r.Source != q.Source,
		r.ID <= q.After,
		q.Before > 0 && r.ID >= q.Before,
		!q.Since.IsZero() && r.Timestamp.Before(q.Since),
		!q.Until.IsZero() && !r.Timestamp.Before(q.Until):
		return false
	case !q.IsFiltered():
		return true
	}
	e := eventOf(r)
	return m.filter.Match(&e)
}

// eventOf returns the parts of an event that conditions can name.
func eventOf(r *oncelog.Record) Event {
	return Event{
		ID: r.ID, Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source), Payload: r.Payload,
	}
}

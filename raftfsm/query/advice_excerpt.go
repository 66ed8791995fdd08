package query

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Excerpt reviews a query against events that are read only once, such as exported files. It keeps the few
// events that a [Review] needs: the newest events, and a counterexample for each possible suspicion.
type Excerpt struct {
	q      oncelog.Query
	topics map[string]bool
	// ofTopics has events of the query's topics, and inRange further limits them to its positions and times.
	ofTopics, inRange newest
	// searches has the searches that a review may start, until each has an event in found.
	searches []*Matcher
	found    []oncelog.Record
}

// NewExcerpt returns an empty excerpt for a query, or an [*Error].
func NewExcerpt(q oncelog.Query) (*Excerpt, error) {
	x := &Excerpt{q: q, topics: make(map[string]bool)}
	x.ofTopics.matcher.q = oncelog.Query{Topics: q.Topics, Allowed: q.Allowed}
	x.inRange.matcher.q = oncelog.Query{Before: q.Before, Since: q.Since, Until: q.Until}
	for _, search := range possibleSearches(&q) {
		m, err := NewMatcher(search)
		if err != nil {
			return nil, err
		}
		x.searches = append(x.searches, m)
	}
	return x, nil
}

// possibleSearches returns all queries that a review of q may pass to [review.finds].
func possibleSearches(q *oncelog.Query) []oncelog.Query {
	searches := []oncelog.Query{{Source: q.Source}}
	for _, text := range q.Search {
		searches = append(searches, oncelog.Query{Search: []string{text}})
	}
	for _, text := range q.Where {
		if c, err := eval.ParseCondition(text); err == nil {
			positive := positiveOf(c)
			searches = append(searches,
				oncelog.Query{Where: []string{(&subject{Condition: c}).presence()}}, oncelog.Query{Where: []string{positive.String()}})
		}
	}
	return searches
}

// Add adds an event that is newer than the earlier ones. It may keep the payload.
func (x *Excerpt) Add(r *oncelog.Record) {
	x.topics[r.Topic] = true
	if !x.ofTopics.add(r) {
		return
	}
	x.inRange.add(r)
	open := len(x.searches)
	x.searches = slices.DeleteFunc(x.searches, func(search *Matcher) bool { return search.Match(r) })
	if len(x.searches) < open {
		x.found = append(x.found, *r)
	}
}

// Review returns what [Review] does for a log with the added events, with one exception. A log remembers a
// topic whose events were all erased, but the events don't. So a selected topic without events is only
// unknown if it resembles a topic that isn't selected.
func (x *Excerpt) Review(ctx context.Context) []oncelog.Warning {
	log := excerptLog{x}
	warnings, _ := Review(ctx, log, oncelog.Aggregation{Query: x.q}, nil, ForAdvice) // advice never fails
	others := slices.DeleteFunc(log.TopicNames(nil, comparedTopics), func(name string) bool {
		return x.ofTopics.matcher.Match(&oncelog.Record{ID: 1, Event: oncelog.Event{Topic: name}})
	})
	for i := range warnings {
		w := &warnings[i]
		if w.Code != oncelog.WarnUnknownTopic || w.Parameter == "where" {
			continue
		}
		guess := guessTopic
		if strings.HasSuffix(w.Value, "*") {
			guess = guessPrefix
		}
		if guess(w.Value, others) == "" {
			w.Code = oncelog.WarnNotFound
			w.Detail = "no event has such a topic"
		}
	}
	return warnings
}

// newest keeps the last matching events, up to the size of the largest sample.
type newest struct {
	matcher Matcher
	events  []oncelog.Record
	size    int
}

func (n *newest) add(r *oncelog.Record) (matches bool) {
	if !n.matcher.Match(r) {
		return false
	}
	n.events = append(n.events, *r)
	n.size += len(r.Payload)
	for len(n.events) > largeSample || n.size-len(n.events[0].Payload) >= sampleBytes {
		n.size -= len(n.events[0].Payload)
		n.events[0] = oncelog.Record{} // frees the payload
		n.events = n.events[1:]
	}
	return true
}

// excerptLog is the [Log] for the review of an excerpt's query.
type excerptLog struct{ *Excerpt }

func (l excerptLog) HasTopic(name string) bool { return l.topics[name] }

func (excerptLog) SchemaLists(_, _ string) bool { return false }

func (l excerptLog) TopicNames(patterns oncelog.TopicPatterns, most int) []string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(l.topics)), func(name string) bool {
		return patterns != nil && !patterns.Match(name)
	})
	return names[:min(len(names), most)]
}

func (l excerptLog) Events(_ context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	events := l.inRange.events
	switch {
	case q.IsFiltered() || q.Source != "":
		// A search wants events near the sample, but only its first match was kept.
		events = l.found
		q.After, q.Before = 0, 0
	case len(events) == 0:
		events = l.ofTopics.events
	}
	return func(yield func(oncelog.Record, error) bool) {
		m, err := NewMatcher(q)
		if err != nil {
			yield(oncelog.Record{}, err)
			return
		}
		matches := slices.DeleteFunc(slices.Clone(events), func(r oncelog.Record) bool { return !m.Match(&r) })
		for _, r := range slices.Backward(matches[max(len(matches)-q.Limit, 0):]) {
			if !yield(r, nil) {
				return
			}
		}
	}
}

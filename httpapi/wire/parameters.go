package wire

import (
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
)

// ListsParameter marks a request whose conditions may look into lists. Only a permalink needs it: without
// this parameter, its brackets are part of a name, as they were in the oldest permalinks.
const ListsParameter = "lists"

// WholeOfPartial is a position that no log reaches, so as the parameter whole, it means partial=true. Clients send it
// instead, because nodes of version 0.14.0 reject partial. A page's cursor has no room for more digits.
const WholeOfPartial = 999_999_999_999_999

// Lenient is the preference of a publisher that can't correct its events, for the header Prefer.
const Lenient = "handling=lenient"

// listCondition matches at least the conditions that look into lists. Parsing them would make every
// client include the time zones that package query needs.
var listCondition = regexp.MustCompile(`^ *!? *([^"/=<>~ ][^=<>~]*)?\[\d*\]`)

// QueryParameters returns the parameters of GET /events for a query. They leave out the query's Log,
// which the client sends as a header.
func QueryParameters(q *oncelog.Query, c oncelog.Consistency) url.Values {
	p := make(parameters)
	p.set(q.After > 0, "after", numberText(q.After))
	p.set(q.After == oncelog.Newest, "after", "last")
	p.set(q.Before > 0, "before", numberText(q.Before))
	p.set(c != oncelog.Linearizable, "consistency", c.String())
	p.set(q.Order.IsByTime() && !q.From.Timestamp.IsZero(), "cursor", Cursor(q.From))
	p.set(q.EventID != "", "event_id", q.EventID)
	p.set(q.Limit > 0, "limit", strconv.Itoa(q.Limit))
	p.set(q.Order != oncelog.ByID, "order", q.Order.String())
	p.set(!q.Since.IsZero(), "since", q.Since.UTC().Format(time.RFC3339Nano))
	p.set(q.Source != "", "source", q.Source)
	p.set(!q.Until.IsZero(), "until", q.Until.UTC().Format(time.RFC3339Nano))
	// Without this parameter, the node uses after+1.
	p.set(q.Whole > 0 && (q.After == 0 || q.Whole > q.After+1), "whole", numberText(q.Whole))
	p.set(q.Partial, "whole", numberText(WholeOfPartial))
	p.set(slices.ContainsFunc(q.Where, listCondition.MatchString), ListsParameter, "true")
	p["topic"], p["topics"] = slices.Clone(q.Topics), slices.Clone(q.Allowed)
	p["where"], p["search"] = slices.Clone(q.Where), slices.Clone(q.Search)
	return url.Values(p)
}

// AggregationParameters returns the parameters of GET /aggregate for an aggregation.
func AggregationParameters(a *oncelog.Aggregation, c oncelog.Consistency) url.Values {
	p := parameters(QueryParameters(&a.Query, c))
	for _, f := range a.Functions {
		p[string(f.Kind)] = append(p[string(f.Kind)], f.Field)
	}
	p["by"] = slices.Clone(a.By)
	p.set(a.Empty, "empty", "true")
	p.set(!a.EmptyUntil.IsZero(), "empty_until", a.EmptyUntil.UTC().Format(time.RFC3339Nano))
	p.set(a.Log != "", "log", a.Log)
	p.set(a.SkipInvalid, "skip_invalid", "true")
	p.set(a.Top != 0, "top", strconv.Itoa(a.Top))
	p.set(a.Whole > 0 && !a.Partial, "whole", numberText(a.Whole)) // here, after doesn't imply it
	p.set(a.Window != "", "window", a.Window)
	p.set(a.Zone != "", "zone", a.Zone)
	if a.Expect != nil {
		p["expect"] = []string{numberText(*a.Expect)}
	}
	if a.HasNoTopics() {
		// An empty list selects nothing, but can't be written in a URL. This pair has the same effect,
		// because the topic doesn't match the pattern.
		p["topic"], p["topics"] = []string{"none"}, []string{"nothing"}
	}
	return url.Values(p)
}

type parameters url.Values

// set sets a parameter if it's given.
func (p parameters) set(given bool, name, value string) {
	if given {
		p[name] = []string{value}
	}
}

func numberText(n uint64) string { return strconv.FormatUint(n, 10) }

// SpacedLines is the media type for one JSON value per line if the client ignores white space, even
// after the last line. A node then sends spaces while it searches, so that the client doesn't
// consider it silent.
const SpacedLines = "application/x-ndjson; spaces=yes"

package httpapi

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Reviewer is a [Scanner] that can compare a query with its events. If the [Log] isn't a Reviewer,
// responses only warn about what [query.Doubts] finds.
type Reviewer interface {
	Scanner
	// Review returns what [query.Review] does for the events that this node has.
	Review(ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns) []oncelog.Warning
}

// queryReviewer is what a [Reviewer] adds to a [Scanner].
type queryReviewer interface {
	Review(ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns) []oncelog.Warning
}

// review returns the warnings about a query as its sender wrote it. The node must have caught up, or
// it could call a new topic unknown.
func (s *Server) review(ctx context.Context, a oncelog.Aggregation) []oncelog.Warning {
	var granted oncelog.Query
	limitToGrant(ctx, &granted)
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	return append(s.backend.Review(ctx, a, granted.Allowed), wire.ZoneWarnings(a.Zone)...)
}

// reviewKey returns a warning if the recent events of a consumer's topics all lack its key.
func (s *Server) reviewKey(ctx context.Context, c *oncelog.Consumer) []oncelog.Warning {
	if !strings.HasPrefix(c.Key, "/payload/") {
		return nil
	}
	// A key selects a field in the same way as a group does.
	groups := oncelog.Aggregation{Query: oncelog.Query{Allowed: c.Topics}, By: []string{c.Key}}
	for _, w := range s.review(ctx, groups) {
		if w.Parameter == "by" {
			detail := "all events of the consumer " + c.Name + " share one lane until you replace it, because " + w.Detail
			return []oncelog.Warning{{Code: oncelog.WarnMissingKey, Parameter: "key", Value: c.Key, Detail: detail}}
		}
	}
	return nil
}

// warnerFor returns a function that adds the warnings about a request for events to its response. Only
// its first call has an effect.
func (s *Server) warnerFor(w http.ResponseWriter, r *http.Request, q oncelog.Query) (warn func()) {
	return sync.OnceFunc(func() {
		asked := r.URL.Query()
		a := oncelog.Aggregation{Query: q, Zone: asked.Get("zone")}
		// A reader who follows links or reconnects has had the review with the first response.
		if asked.Has("log") && asked.Has("after") || r.Header.Get("Last-Event-ID") != "" {
			wire.SetWarnings(w.Header(), query.Doubts(a))
			return
		}
		// A client that has closed its sending side still gets a response.
		ctx, reviewed := untilClientLeaves(context.WithoutCancel(r.Context()), r)
		defer reviewed()
		warnings := s.review(ctx, a)
		// "oncelog erase" stops at any warning. It always sends a time of day, so only a bare date gets this one.
		if _, err := time.Parse(time.DateOnly, asked.Get("until")); err == nil {
			warnings = append(warnings, query.LastDayWarnings(q.Since, q.Until, a.Zone)...)
		}
		wire.SetWarnings(w.Header(), warnings)
	})
}

package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// review returns the findings about a query as its sender wrote it. The node must have caught up, or
// it could call a new topic unknown.
func (s *Server) review(ctx context.Context, a oncelog.Aggregation) query.Findings {
	var granted oncelog.Query
	limitToGrant(ctx, &granted)
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	return s.log.Review(ctx, a, granted.Allowed).With(wire.ZoneWarnings(a.Zone)...)
}

// reviewerFor returns a function that rejects a request for events if it has a mistake, and otherwise adds its warnings to
// the response. Only its first call has an effect.
func (s *Server) reviewerFor(w http.ResponseWriter, r *http.Request, q oncelog.Query) (review func() error) {
	return sync.OnceValue(func() error {
		asked := r.URL.Query()
		a := oncelog.Aggregation{Query: q, Zone: asked.Get("zone")}
		// A reader who follows links or reconnects has had the review with the first response.
		if asked.Has("log") && asked.Has("after") || r.Header.Get("Last-Event-ID") != "" {
			wire.SetWarnings(w.Header(), query.Doubts(a))
			return nil
		}
		// A client that has closed its sending side still gets a response.
		ctx, reviewed := conns.UntilClientLeaves(context.WithoutCancel(r.Context()), r)
		defer reviewed()
		findings := s.review(ctx, a)
		check := findings.CheckList
		// The link to an earlier page only has before and log.
		if asked.Has("after") || asked.Has("cursor") || asked.Has("log") {
			check = findings.CheckTopics
		}
		if err := check(); err != nil {
			return err
		}
		zone, _ := query.LoadZone(a.Zone) // params.times has checked it
		lastDay := query.LastDayWarnings(q.Since, q.Until, asked.Get("until"), zone, s.cfg.Clock())
		wire.SetWarnings(w.Header(), findings.With(lastDay...).Warnings())
		return nil
	})
}

// keepWarnings returns a warning if the definition of an existing meter has another keep, which changes nothing.
func keepWarnings(wanted, existing *oncelog.Meter) []oncelog.Warning {
	// Both are valid, and "forever" gives 0, like "".
	want, _ := query.ParseDuration(wanted.Keep)
	has, _ := query.ParseDuration(existing.Keep)
	if wanted.Keep == "" || want == has {
		return nil
	}
	detail := fmt.Sprintf(`the meter %s exists, so its keep is still %s; to change it, send {"keep": %q} to PUT /meters/%[1]s/keep`,
		wanted.Name, cmp.Or(existing.Keep, oncelog.KeepForever), wanted.Keep)
	return []oncelog.Warning{{Code: oncelog.WarnDoubtful, Parameter: "keep", Value: wanted.Keep, Detail: detail}}
}

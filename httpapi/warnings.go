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

// review does what [query.Review] does for a query as its sender wrote it. The node must have caught up, or
// it could call a new topic unknown.
func (s *Server) review(ctx context.Context, a oncelog.Aggregation, purpose query.Purpose) ([]oncelog.Warning, error) {
	var granted oncelog.Query
	limitToGrant(ctx, &granted)
	if purpose != query.ForTotal { // which may take as long as its client waits
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.cfg.RequestTimeout)
		defer cancel()
	}
	warnings, err := s.log.Review(ctx, a, granted.Allowed, purpose)
	return append(warnings, wire.ZoneWarnings(a.Zone)...), err
}

// advise returns the warnings about a query that has already had its effect.
func (s *Server) advise(ctx context.Context, a oncelog.Aggregation) []oncelog.Warning {
	warnings, _ := s.review(ctx, a, query.ForAdvice) // advice never fails
	return warnings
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
		purpose := query.ForList
		// The link to an earlier page only has before and log.
		if asked.Has("after") || asked.Has("cursor") || asked.Has("log") {
			purpose = query.ForContinuing
		}
		warnings, err := s.review(ctx, a, purpose)
		if err != nil {
			return err
		}
		zone, _ := query.LoadZone(a.Zone) // params.times has checked it
		lastDay := query.LastDayWarnings(q.Since, q.Until, asked.Get("until"), zone)
		wire.SetWarnings(w.Header(), append(warnings, lastDay...))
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

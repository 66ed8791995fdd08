package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// review returns the warnings about a query as its sender wrote it. The node must have caught up, or
// it could call a new topic unknown.
func (s *Server) review(ctx context.Context, a oncelog.Aggregation) []oncelog.Warning {
	var granted oncelog.Query
	limitToGrant(ctx, &granted)
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	return append(s.log.Review(ctx, a, granted.Allowed), wire.ZoneWarnings(a.Zone)...)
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

package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Eraser erases events.
type Eraser interface {
	// Erase erases events for the token named by, which is "" without a token. It erases nothing and
	// returns an [oncelog.CursorAheadError] if the request names another log, or a position beyond the
	// newest event.
	Erase(ctx context.Context, e oncelog.Erasure, by string) (oncelog.Erased, error)
	Erasures(ctx context.Context) (oncelog.Erasures, error)
	// IsErased reports whether this node has applied the erasure of an event. It never waits.
	IsErased(id uint64) bool
	// ErasedPosition returns the position of an erased event, or an [oncelog.ErrNotFound].
	ErasedPosition(ctx context.Context, key oncelog.Key) (uint64, error)
}

// erasures handles GET /erasures.
func (s *Server) erasures(ctx context.Context, _ *call) (oncelog.Erasures, error) {
	return s.log.Erasures(ctx)
}

// erasedPosition handles GET /erasures/position.
func (s *Server) erasedPosition(ctx context.Context, c *call) (position wire.ErasedPosition, _ error) {
	p, err := newParams(c.Request, "topic", "event_id")
	if err != nil {
		return position, err
	}
	key := oncelog.Key{Topic: p.values.Get("topic"), EventID: p.values.Get("event_id")}
	if key.Topic == "" || key.EventID == "" {
		return position, badRequest("the parameters topic and event_id are required")
	}
	position.ID, err = s.log.ErasedPosition(ctx, key)
	return position, err
}

// erase handles POST /erasures.
func (s *Server) erase(ctx context.Context, c *call, e oncelog.Erasure) (oncelog.Erased, error) {
	erased, err := s.log.Erase(ctx, e, tokenName(c.Request))
	c.audit(err == nil, "erased", erased.Count, "positions", len(e.IDs), "expired", e.Expired, "reason", e.Reason, "refused", e.Refused)
	return erased, err
}

// tokenName returns the name of a request's token, or "" if it has none.
func tokenName(r *http.Request) string {
	if g := grantOf(r.Context()); g != nil {
		return g.Name
	}
	return ""
}

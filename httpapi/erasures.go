package httpapi

import (
	"context"
	"fmt"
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
func (s *Server) erasures(w http.ResponseWriter, r *http.Request) error {
	if _, err := newParams(r); err != nil {
		return err
	}
	return answerWith(s, w, r, s.log.Erasures, wire.AppendErasures)
}

// erasedPosition handles GET /erasures/position.
func (s *Server) erasedPosition(w http.ResponseWriter, r *http.Request) error {
	p, err := newParams(r, "topic", "event_id")
	if err != nil {
		return err
	}
	key := oncelog.Key{Topic: p.values.Get("topic"), EventID: p.values.Get("event_id")}
	if key.Topic == "" || key.EventID == "" {
		return badRequest("the parameters topic and event_id are required")
	}
	find := func(ctx context.Context) (uint64, error) { return s.log.ErasedPosition(ctx, key) }
	encode := func(dst []byte, id uint64) ([]byte, error) { return fmt.Appendf(dst, `{"id":%d}`, id), nil }
	return answerWith(s, w, r, find, encode)
}

// erase handles POST /erasures.
func (s *Server) erase(w http.ResponseWriter, r *http.Request) error {
	// Ignoring a parameter such as dry_run would erase events that the sender wanted to keep.
	if _, err := newParams(r); err != nil {
		return err
	}
	if err := requireContentType(r); err != nil {
		return err
	}
	e, err := readJSON(s, w, r, (*wire.Decoder).Erasure)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (oncelog.Erased, error) {
		erased, err := s.log.Erase(ctx, e, tokenName(r))
		s.auditIfUnknown(r, err, "events erased", "")
		if err == nil {
			s.auditChange(r, "events erased", "",
				"erased", erased.Count, "positions", len(e.IDs), "expired", e.Expired, "reason", e.Reason,
				"refused", e.Refused)
		}
		return erased, err
	}, wire.AppendErased)
}

// tokenName returns the name of a request's token, or "" if it has none.
func tokenName(r *http.Request) string {
	if g := grantOf(r.Context()); g != nil {
		return g.Name
	}
	return ""
}

package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Unfencer is a [Log] that can be fenced: it then accepts no events, because a related log continues
// instead.
type Unfencer interface {
	// Unfence lets the log continue after all. Without force, it returns an [oncelog.ErrRefused]
	// while the other log is accepting events.
	Unfence(ctx context.Context, force bool) (oncelog.Unfenced, error)
}

// unfence handles POST /cluster/unfence.
func (s *Server) unfence(w http.ResponseWriter, r *http.Request) error {
	if err := requireContentType(r); err != nil {
		return err
	}
	force, err := readJSON(s, w, r, optional((*wire.Decoder).Unfence))
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (oncelog.Unfenced, error) {
		u, err := s.backend.Unfence(ctx, force)
		s.auditIfUnknown(r, err, "fence lifted", "")
		if u.InsteadOf != "" {
			s.auditChange(r, "fence lifted", "", "instead_of", u.InsteadOf, "force", force)
		}
		return u, err
	}, wire.AppendUnfenced)
}

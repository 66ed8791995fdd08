package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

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
		u, err := s.log.Unfence(ctx, force)
		s.auditIfUnknown(r, err, "fence lifted", "")
		if u.InsteadOf != "" {
			s.auditChange(r, "fence lifted", "", "instead_of", u.InsteadOf, "force", force)
		}
		return u, err
	}, wire.AppendUnfenced)
}

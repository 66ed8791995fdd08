package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// dismiss handles POST /cluster/dismiss.
func (s *Server) dismiss(w http.ResponseWriter, r *http.Request) error {
	if err := requireContentType(r); err != nil {
		return err
	}
	ids, err := readJSON(s, w, r, (*wire.Decoder).Dismiss)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.LostChange, error) {
		left, err := s.log.Dismiss(ctx, ids)
		s.auditIfUnknown(r, err, "lost changes dismissed", "")
		if err == nil {
			s.auditChange(r, "lost changes dismissed", "", "changes", ids)
		}
		return left, err
	}, wire.AppendDismissed)
}

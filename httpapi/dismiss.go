package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Dismisser is a [Log] that reports [oncelog.Cluster.LostChanges].
type Dismisser interface {
	// Dismiss stops reporting the changes with these ids, and returns those that remain.
	Dismiss(ctx context.Context, ids []string) ([]oncelog.LostChange, error)
}

// Dismiss implements [Dismisser].
func (l grantedLog) Dismiss(ctx context.Context, ids []string) ([]oncelog.LostChange, error) {
	if log, ok := l.Log.(Dismisser); ok {
		return log.Dismiss(ctx, ids)
	}
	return nil, fmt.Errorf("%w: this log reports no lost changes", oncelog.ErrRefused)
}

// dismiss handles POST /cluster/dismiss. It requires the content type for the same reason as leave.
func (s *Server) dismiss(w http.ResponseWriter, r *http.Request) error {
	if isBlank(r.Header["Content-Type"]) {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType, "the content type is required: %s", mediaJSON)
	}
	ids, err := readJSON(s, w, r, (*wire.Decoder).Dismiss)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.LostChange, error) {
		left, err := s.cfg.Log.(Dismisser).Dismiss(ctx, ids) // the server wraps every Log in a grantedLog
		if err == nil {
			s.audit(r).Info("lost changes dismissed", "changes", ids)
		}
		return left, err
	}, wire.AppendDismissed)
}

package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// setThresholds handles PUT /meters/{name}/thresholds.
func (s *Server) setThresholds(w http.ResponseWriter, r *http.Request) error {
	p, err := newParams(r, "new_rules")
	if err != nil {
		return err
	}
	var newRules bool
	if err := p.flag("new_rules", &newRules); err != nil {
		return err
	}
	set := s.log.SetThresholds
	if newRules {
		set = s.log.SetThresholdsWithNewRules
	}
	t, err := readJSON(s, w, r, (*wire.Decoder).Thresholds)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.MeterStatus, error) {
		m, err := set(ctx, r.PathValue("name"), t)
		s.auditIfUnknown(r, err, "thresholds of a meter set", r.PathValue("name"))
		if err == nil {
			s.auditChange(r, "thresholds of a meter set", m.Name, "meter", m.Name, "notices", t.Notices,
				"percent", t.Percent, "total", t.Total, "balance", t.Balance, "of", t.Of, "new_rules", m.NewRules)
		}
		return &m, asUnknown(err)
	}, wire.AppendMeterStatus)
}

// removeThresholds handles DELETE /meters/{name}/thresholds.
func (s *Server) removeThresholds(w http.ResponseWriter, r *http.Request) error {
	if _, err := newParams(r); err != nil {
		return err
	}
	name := r.PathValue("name")
	err := s.withTimeout(r, func(ctx context.Context) error { return asUnknown(s.log.RemoveThresholds(ctx, name)) })
	s.auditIfUnknown(r, err, "thresholds of a meter removed", name)
	if err != nil {
		return err
	}
	s.auditChange(r, "thresholds of a meter removed", name, "meter", name)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// meterChanger is [Meters] that can be changed and protected.
type meterChanger interface {
	ChangeMeter(ctx context.Context, name string, c oncelog.MeterChange) (oncelog.MeterStatus, error)
}

// changeApplier is like meterChanger, and also reports whether a change has had an effect.
type changeApplier interface {
	ApplyMeterChange(ctx context.Context, name string, c oncelog.MeterChange) (_ oncelog.MeterStatus, hasEffect bool, _ error)
}

// changeMeter handles PATCH /meters/{name}.
func (s *Server) changeMeter(w http.ResponseWriter, r *http.Request) error {
	if _, err := newParams(r); err != nil {
		return err
	}
	change, err := readJSON(s, w, r, (*wire.Decoder).MeterChange)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.MeterStatus, error) {
		m, hasEffect, err := s.backend.ApplyMeterChange(ctx, r.PathValue("name"), change)
		if err == nil && hasEffect {
			s.auditMeterChange(r, &change, &m)
		}
		return &m, asUnknown(err)
	}, wire.AppendMeterStatus)
}

// auditMeterChange gives protection actions of its own, or the next change would replace it in GET /audit.
func (s *Server) auditMeterChange(r *http.Request, change *oncelog.MeterChange, m *oncelog.MeterStatus) {
	if change.Topics != nil || change.Where != nil || change.Aliases != nil {
		// The conditions are left out, because they may name a customer who is forgotten later.
		s.auditChange(r, "meter changed", m.Name, "meter", m.Name, "topics", m.Topics, "conditions", len(m.Where),
			"aliases", m.Aliases, "protected", m.Protected, "revisions", max(len(m.Revisions), 1))
	}
	switch {
	case change.Protected == nil:
	case *change.Protected:
		s.auditChange(r, "meter protected", m.Name, "meter", m.Name)
	default:
		s.auditChange(r, "meter no longer protected", m.Name, "meter", m.Name)
	}
}

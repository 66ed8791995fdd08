package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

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
		m, hasEffect, err := s.log.ApplyMeterChange(ctx, r.PathValue("name"), change)
		for _, action := range actionsOf(&change) {
			s.auditIfUnknown(r, err, action, r.PathValue("name"))
			if err == nil && hasEffect {
				// The conditions are left out, because they may name a customer who is forgotten later.
				s.auditChange(r, action, m.Name, "meter", m.Name, "topics", m.Topics, "conditions", len(m.Where),
					"aliases", m.Aliases, "protected", m.Protected, "revisions", max(len(m.Revisions), 1))
			}
		}
		return &m, asUnknown(err)
	}, wire.AppendMeterStatus)
}

// actionsOf gives protection actions of its own, or the next change would replace it in GET /audit.
func actionsOf(change *oncelog.MeterChange) (actions []string) {
	if change.Topics != nil || change.Where != nil || change.Aliases != nil {
		actions = append(actions, "meter changed")
	}
	switch {
	case change.Protected == nil:
		return actions
	case *change.Protected:
		return append(actions, "meter protected")
	}
	return append(actions, "meter no longer protected")
}

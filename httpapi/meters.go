package httpapi

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Meters manages the meters of a cluster. The [Log] applies the limits of events.
//
// The error is an [oncelog.ErrNotFound] if a meter doesn't exist, and an [oncelog.ErrNotReady] while a
// meter whose rows are needed isn't ready.
type Meters interface {
	// CreateMeter returns an [oncelog.ErrFixed] if the meter exists with another definition.
	CreateMeter(ctx context.Context, m oncelog.Meter) (_ oncelog.MeterStatus, created bool, err error)
	// PreviewMeter and PreviewChange are the dry runs of CreateMeter and ChangeMeter.
	PreviewMeter(ctx context.Context, m oncelog.Meter) (oncelog.MeterPreview, error)
	PreviewChange(ctx context.Context, name string, c oncelog.MeterChange) (oncelog.MeterPreview, error)
	// Meters returns all meters, sorted by name.
	Meters(ctx context.Context, c oncelog.Consistency) ([]oncelog.MeterStatus, error)
	Meter(ctx context.Context, name string, c oncelog.Consistency) (oncelog.MeterStatus, error)
	// ReadMeter calls plan with the meter and its time zone to get the query, and then use with the
	// totals and their rows. It returns the errors of both.
	ReadMeter(
		ctx context.Context, name string, c oncelog.Consistency,
		plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
		use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
	) error
	RemoveMeter(ctx context.Context, name string) error
	// Forget removes rows, and lists that among the erasures of the token named by.
	Forget(ctx context.Context, f oncelog.Forgetting, by string) (oncelog.Forgotten, error)
	SetKeep(ctx context.Context, name, keep string) (oncelog.MeterStatus, error)
	// ChangeMeter also reports whether the change has had an effect.
	ChangeMeter(ctx context.Context, name string, c oncelog.MeterChange) (_ oncelog.MeterStatus, hasEffect bool, _ error)
	// SetThresholds gives a balance the new rules if its thresholds change, or if newRules is set.
	SetThresholds(ctx context.Context, name string, t oncelog.Thresholds, newRules bool) (oncelog.MeterStatus, error)
	RemoveThresholds(ctx context.Context, name string) error
	// ReadStatement and ReadHistory work like ReadMeter.
	ReadStatement(
		ctx context.Context, name string, c oncelog.Consistency,
		plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
		use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
	) error
	ReadHistory(
		ctx context.Context, name string, c oncelog.Consistency,
		plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
		use func(oncelog.BalanceHistory) error,
	) error
}

// listMeters handles GET /meters.
func (s *Server) listMeters(ctx context.Context, c *call) ([]oncelog.MeterStatus, error) {
	consistency, err := onlyConsistency(c.Request)
	if err != nil {
		return nil, err
	}
	return s.meters.Meters(ctx, consistency)
}

// meter handles GET /meters/{name}.
func (s *Server) meter(ctx context.Context, c *call) (oncelog.MeterStatus, error) {
	consistency, err := onlyConsistency(c.Request)
	if err != nil {
		return oncelog.MeterStatus{}, err
	}
	return s.meters.Meter(ctx, c.name, consistency)
}

// createMeter handles PUT /meters/{name}.
func (s *Server) createMeter(ctx context.Context, c *call, m oncelog.Meter) (oncelog.MeterStatus, error) {
	m.Name = c.name
	status, created, err := s.meters.CreateMeter(ctx, m)
	if err != nil {
		return status, asUnknown(err)
	}
	if created {
		c.status = http.StatusCreated
	} else {
		wire.SetWarnings(c.header, keepWarnings(&m, &status.Meter))
	}
	// The conditions are left out, because they may name a customer who is forgotten later.
	c.audit(created, "meter", m.Name, "topics", m.Topics, "sum", m.Sum, "by_fields", m.By, "window", m.Window,
		"grants", m.Grants, "after", status.CountsAfter, "also", m.Also.List(), "keep", status.Keep, "aliases", m.Aliases)
	return status, nil
}

// previewMeter handles PUT /meters/{name}?dry_run=true.
func (s *Server) previewMeter(ctx context.Context, c *call, m oncelog.Meter) (oncelog.MeterPreview, error) {
	c.actions = nil
	m.Name = c.name
	return s.meters.PreviewMeter(ctx, m)
}

// previewChange handles PATCH /meters/{name}?dry_run=true.
func (s *Server) previewChange(ctx context.Context, c *call, change oncelog.MeterChange) (oncelog.MeterPreview, error) {
	c.actions = nil
	return s.meters.PreviewChange(ctx, c.name, change)
}

// withDryRun returns the handler for a route whose only parameter is dry_run.
func withDryRun[In, Out, Preview any](
	s *Server, change func(context.Context, *call, In) (Out, error), preview func(context.Context, *call, In) (Preview, error),
) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		p, err := newParams(r, "dry_run")
		if err != nil {
			return err
		}
		var isDryRun bool
		if err := p.flag("dry_run", &isDryRun); err != nil {
			return err
		}
		if isDryRun {
			return takes(s, preview)(w, r)
		}
		return takes(s, change)(w, r)
	}
}

// changeMeter handles PATCH /meters/{name}.
func (s *Server) changeMeter(ctx context.Context, c *call, change oncelog.MeterChange) (oncelog.MeterStatus, error) {
	if change.Topics == nil && change.Where == nil && change.Aliases == nil {
		c.actions = nil
	}
	// Protection has actions of its own, or the next change would replace it in GET /audit.
	switch {
	case change.Protected == nil:
	case *change.Protected:
		c.actions = append(c.actions, "meter protected")
	default:
		c.actions = append(c.actions, "meter no longer protected")
	}
	m, hasEffect, err := s.meters.ChangeMeter(ctx, c.name, change)
	// The conditions are left out, because they may name a customer who is forgotten later.
	c.audit(err == nil && hasEffect, "meter", m.Name, "topics", m.Topics, "conditions", len(m.Where),
		"aliases", m.Aliases, "protected", m.Protected, "revisions", max(len(m.Revisions), 1))
	return m, asUnknown(err)
}

// setMeterKeep handles PUT /meters/{name}/keep.
func (s *Server) setMeterKeep(ctx context.Context, c *call, k wire.Keep) (oncelog.MeterStatus, error) {
	m, err := s.meters.SetKeep(ctx, c.name, k.Keep)
	c.audit(err == nil, "meter", m.Name, "keep", k.Keep)
	return m, asUnknown(err)
}

// setThresholds handles PUT /meters/{name}/thresholds.
func (s *Server) setThresholds(ctx context.Context, c *call, t oncelog.Thresholds) (m oncelog.MeterStatus, _ error) {
	p, err := newParams(c.Request, "new_rules")
	if err != nil {
		return m, err
	}
	var newRules bool
	if err := p.flag("new_rules", &newRules); err != nil {
		return m, err
	}
	m, err = s.meters.SetThresholds(ctx, c.name, t, newRules)
	c.audit(err == nil, "meter", m.Name, "notices", t.Notices, "percent", t.Percent, "total", t.Total, "balance", t.Balance,
		"of", t.Of, "new_rules", m.NewRules)
	return m, asUnknown(err)
}

// removeThresholds handles DELETE /meters/{name}/thresholds.
func (s *Server) removeThresholds(ctx context.Context, c *call) (noContent, error) {
	err := s.meters.RemoveThresholds(ctx, c.name)
	c.audit(err == nil, "meter", c.name)
	return noContent{}, asUnknown(err)
}

// removeMeter handles DELETE /meters/{name}.
func (s *Server) removeMeter(ctx context.Context, c *call) (none noContent, _ error) {
	// Someone who adds where wants to forget some rows, and must not lose all of them.
	if c.URL.RawQuery != "" {
		return none, badRequest("removing a meter takes no parameters; to remove some rows, use DELETE /meters/{name}/totals")
	}
	err := s.meters.RemoveMeter(ctx, c.name)
	c.audit(err == nil, "meter", c.name)
	return none, asUnknown(err)
}

// forgetRows handles DELETE /meters/{name}/totals.
func (s *Server) forgetRows(ctx context.Context, c *call) (oncelog.Forgotten, error) {
	p, err := newParams(c.Request, "where", "reason")
	if err != nil {
		return oncelog.Forgotten{}, err
	}
	f := oncelog.Forgetting{Meter: c.name, Where: p.values["where"], Reason: p.values.Get("reason")}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](f.Validate()); ok {
		return oncelog.Forgotten{}, badRequest("the parameter reason %s", invalid.Fields[0].Detail)
	}
	forgotten, err := s.meters.Forget(ctx, f, tokenName(c.Request))
	// The conditions are left out, because no journal may keep their texts.
	c.audit(err == nil, "meter", f.Meter, "rows", forgotten.Rows, "reason", f.Reason)
	return forgotten, asUnknown(err)
}

package httpapi

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// retention handles GET /retention.
func (s *Server) retention(ctx context.Context, _ *call) ([]oncelog.RetentionRule, error) {
	return s.log.Retention(ctx)
}

// retentionCutoff handles GET /retention/cutoff.
func (s *Server) retentionCutoff(ctx context.Context, c *call) (cutoff wire.Cutoff, _ error) {
	p, err := newParams(c.Request, "max_age_seconds")
	if err != nil {
		return cutoff, err
	}
	value, _ := p.value("max_age_seconds")
	seconds, err := strconv.ParseInt(value, 10, 64)
	if err != nil || seconds < 1 || seconds > int64(math.MaxInt64/time.Second) {
		return cutoff, badRequest("max_age_seconds must be a positive number of seconds, such as 86400, not %q", value)
	}
	cutoff.FirstID, err = s.log.RetentionCutoff(ctx, time.Duration(seconds)*time.Second)
	return cutoff, err
}

// setRetention handles PUT /retention.
func (s *Server) setRetention(ctx context.Context, c *call, rule oncelog.RetentionRule) (oncelog.RetentionRule, error) {
	c.subject = rule.Topic
	err := s.log.SetRetention(ctx, rule)
	c.audit(err == nil, "topic", rule.Topic, "max_age", rule.MaxAge, "max_events", rule.MaxEvents, "max_bytes", rule.MaxBytes,
		"forever", rule.Forever, "keep_keys", rule.KeepKeys)
	return rule, err
}

// removeRetention handles DELETE /retention.
func (s *Server) removeRetention(ctx context.Context, c *call) (none noContent, _ error) {
	p, err := newParams(c.Request, "topic")
	if err != nil {
		return none, err
	}
	if err := p.name("topic", &c.subject); err != nil {
		return none, err
	}
	if len(p.values["topic"]) > 1 {
		return none, badRequest("one rule is removed at a time: give one topic")
	}
	err = asUnavailable(s.log.RemoveRetention(ctx, c.subject))
	c.audit(err == nil, "topic", c.subject)
	return none, err
}

package httpapi

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// retention handles GET /retention.
func (s *Server) retention(w http.ResponseWriter, r *http.Request) error {
	return answerWith(s, w, r, s.log.Retention, wire.AppendRules)
}

// retentionCutoff handles GET /retention/cutoff.
func (s *Server) retentionCutoff(w http.ResponseWriter, r *http.Request) error {
	p, err := newParams(r, "max_age_seconds")
	if err != nil {
		return err
	}
	value, _ := p.value("max_age_seconds")
	seconds, err := strconv.ParseInt(value, 10, 64)
	if err != nil || seconds < 1 || seconds > int64(math.MaxInt64/time.Second) {
		return badRequest("max_age_seconds must be a positive number of seconds, such as 86400, not %q", value)
	}
	return answerWith(s, w, r, func(ctx context.Context) (uint64, error) {
		return s.log.RetentionCutoff(ctx, time.Duration(seconds)*time.Second)
	}, wire.AppendCutoff)
}

// setRetention handles PUT /retention.
func (s *Server) setRetention(w http.ResponseWriter, r *http.Request) error {
	rule, err := readJSON(s, w, r, (*wire.Decoder).Rule)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.RetentionRule, error) {
		err := s.log.SetRetention(ctx, rule)
		s.auditIfUnknown(r, err, "retention set", rule.Topic)
		if err == nil {
			s.auditChange(r, "retention set", rule.Topic,
				"topic", rule.Topic, "max_age", rule.MaxAge, "max_events", rule.MaxEvents, "max_bytes", rule.MaxBytes,
				"forever", rule.Forever, "keep_keys", rule.KeepKeys)
		}
		return &rule, err
	}, wire.AppendRule)
}

// removeRetention handles DELETE /retention.
func (s *Server) removeRetention(w http.ResponseWriter, r *http.Request) error {
	p, err := newParams(r, "topic")
	if err != nil {
		return err
	}
	topic := ""
	if err := p.name("topic", &topic); err != nil {
		return err
	}
	if len(p.values["topic"]) > 1 {
		return badRequest("one rule is removed at a time: give one topic")
	}
	err = s.withTimeout(r, func(ctx context.Context) error { return s.log.RemoveRetention(ctx, topic) })
	s.auditIfUnknown(r, err, "retention removed", topic)
	if err != nil {
		return err
	}
	s.auditChange(r, "retention removed", topic, "topic", topic)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

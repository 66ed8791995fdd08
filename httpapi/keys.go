package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// keepKeys handles GET /retention/keys. A publisher can't read the rules, but must know for how long it may retry.
func (s *Server) keepKeys(w http.ResponseWriter, r *http.Request) error {
	topic, err := onlyTopic(r)
	if err != nil {
		return err
	}
	if g := grantOf(r.Context()); g != nil && !g.MayUse(topic) {
		return newProblem(http.StatusForbidden, codeForbidden, "the token %q may not publish to %q", g.Name, topic)
	}
	return answerWith(s, w, r, func(ctx context.Context) (time.Duration, error) {
		return s.log.KeepKeys(ctx, topic)
	}, wire.AppendKeepKeys)
}

// futureDates handles GET /retention/future.
func (s *Server) futureDates(w http.ResponseWriter, r *http.Request) error {
	topic, err := onlyTopic(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (map[string]time.Time, error) {
		return s.log.FutureDates(ctx, oncelog.TopicPatterns{topic})
	}, wire.AppendFutureDates)
}

// onlyTopic returns the topic of a request that has no other parameter.
func onlyTopic(r *http.Request) (string, error) {
	p, err := newParams(r, "topic")
	if err != nil {
		return "", err
	}
	if len(p.values["topic"]) != 1 {
		return "", badRequest("give one topic, as in ?topic=order")
	}
	topic, _ := p.value("topic")
	return topic, checkName("topic", topic)
}

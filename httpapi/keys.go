package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// keepKeys handles GET /retention/keys. A publisher can't read the rules, but must know for how long it may retry.
func (s *Server) keepKeys(ctx context.Context, c *call) (wire.KeepKeys, error) {
	topic, err := onlyTopic(c.Request)
	if err != nil {
		return wire.KeepKeys{}, err
	}
	keep, err := s.log.KeepKeys(ctx, topic)
	return wire.KeepKeys{KeepKeys: keep}, err
}

// futureDates handles GET /retention/future.
func (s *Server) futureDates(ctx context.Context, c *call) (wire.FutureDates, error) {
	topic, err := onlyTopic(c.Request)
	if err != nil {
		return wire.FutureDates{}, err
	}
	dates, err := s.log.FutureDates(ctx, oncelog.TopicPatterns{topic})
	return wire.FutureDates{Topics: dates}, err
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

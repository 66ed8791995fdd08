package node

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/raftfsm"
)

// KeepKeys tells the API after how long a topic's keys can expire. It's 0 if they are permanent.
func (s service) KeepKeys(ctx context.Context, topic string) (time.Duration, error) {
	rules, err := s.Retention(ctx)
	if err != nil || !s.group.FSM.KeysExpire(topic) {
		return 0, err
	}
	return ruleset.Finder(rules)(topic).KeepKeys, nil
}

// FutureDates tells the API which of some topics have keys that a first rule with keep-keys couldn't let expire in time.
func (s service) FutureDates(ctx context.Context, topics oncelog.TopicPatterns) (map[string]time.Time, error) {
	if err := s.asCluster().CatchUp(ctx); err != nil {
		return nil, err
	}
	return s.group.Store.DatesAfter(ctx, topics, s.clock.Estimate().Time().Add(raftfsm.MaxLead))
}

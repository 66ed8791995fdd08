package definitions

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
)

// state is everything about a cluster that a plan depends on.
type state struct {
	rights    []access.Right
	schemas   []oncelog.Schema
	meters    []oncelog.MeterStatus
	consumers []oncelog.Consumer
	rules     []oncelog.RetentionRule

	// stats is only set by readState.
	stats oncelog.Stats
}

func (s *state) may(right access.Right) bool {
	return slices.Contains(s.rights, right) || slices.Contains(s.rights, access.Admin)
}

// readDefinitions reads the token's rights, and the cluster's objects.
func readDefinitions(ctx context.Context, log *client.Client) (_ *state, err error) {
	var s state
	s.rights, err = log.Rights(ctx)
	if errors.Is(err, oncelog.ErrUnauthorized) {
		return nil, fmt.Errorf("%w; use --token-file with a token that may define", err)
	}
	if err != nil {
		return nil, err
	}
	if !s.may(access.Define) {
		return nil, errors.New(`the token needs the right define; create one with "oncelog token create ci --can define"`)
	}
	s.schemas, err = log.Schemas(ctx)
	if err != nil {
		return nil, err
	}
	s.meters, err = log.Meters(ctx, oncelog.Linearizable)
	if err != nil {
		return nil, err
	}
	s.consumers, err = log.Consumers(ctx)
	if err != nil {
		return nil, err
	}
	s.rules, err = log.Retention(ctx)
	return &s, err
}

func readState(ctx context.Context, log *client.Client) (*state, error) {
	s, err := readDefinitions(ctx, log)
	if err != nil {
		return nil, err
	}
	s.stats, err = log.Stats(ctx, oncelog.Linearizable)
	return s, err
}

// find returns the first element that matches, or nil.
func find[T any](all []T, matches func(T) bool) *T {
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return &all[i]
	}
	return nil
}

func (s *state) meter(name string) *oncelog.MeterStatus {
	return find(s.meters, func(m oncelog.MeterStatus) bool { return m.Name == name })
}

// removedFrom returns how many events of some topics are gone.
func (s *state) removedFrom(topics oncelog.TopicPatterns) (events uint64) {
	for _, t := range s.stats.Topics {
		if topics.Match(t.Topic) {
			events += t.Count - t.Retained
		}
	}
	return events
}

// isPaused reports whether a restore has paused a rule or a meter's keep.
func (s *state) isPaused() bool {
	return slices.ContainsFunc(s.rules, func(r oncelog.RetentionRule) bool { return r.Resting }) ||
		slices.ContainsFunc(s.meters, func(m oncelog.MeterStatus) bool { return m.Paused })
}

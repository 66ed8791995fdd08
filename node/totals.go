package node

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Review returns what is probably a mistake in a query, such as a misspelled topic or
// field. It reveals nothing about topics outside of visible, unless that is nil.
func (s service) Review(
	ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns, purpose query.Purpose,
) ([]oncelog.Warning, error) {
	warnings, err := s.aggregations.Review(ctx, a, visible, purpose)
	return append(warnings, s.meters.Refusals(&a.Query, visible)...), err
}

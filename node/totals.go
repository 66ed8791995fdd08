package node

import (
	"context"

	"github.com/oncelog/oncelog"
)

// Review returns warnings about what is probably a mistake in a query, such as a misspelled topic or
// field. They reveal nothing about topics outside of visible, unless that is nil.
func (s service) Review(ctx context.Context, a oncelog.Aggregation, visible oncelog.TopicPatterns) []oncelog.Warning {
	return append(s.aggregations.Review(ctx, a, visible), s.meters.Refusals(&a.Query, visible)...)
}

package httpapi

import (
	"context"

	"github.com/oncelog/oncelog"
)

// stats handles GET /stats.
func (s *Server) stats(ctx context.Context, c *call) (oncelog.Stats, error) {
	consistency, err := onlyConsistency(c.Request)
	if err != nil {
		return oncelog.Stats{}, err
	}
	return s.log.Stats(ctx, consistency)
}

// topics handles GET /topics.
func (s *Server) topics(ctx context.Context, c *call) ([]oncelog.TopicStats, error) {
	stats, err := s.stats(ctx, c)
	return stats.Topics, err
}

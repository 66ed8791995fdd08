package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// stats handles GET /stats.
func (s *Server) stats(w http.ResponseWriter, r *http.Request) error {
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.Stats, error) {
		stats, err := s.log.Stats(ctx, c)
		return &stats, err
	}, wire.AppendStats)
}

// topics handles GET /topics.
func (s *Server) topics(w http.ResponseWriter, r *http.Request) error {
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.TopicStats, error) {
		stats, err := s.log.Stats(ctx, c)
		return stats.Topics, err
	}, wire.AppendTopics)
}

package httpapi

import (
	"context"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/pin"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// scan computes the totals of the topics that the grant in ctx allows.
func (s *Server) scan(ctx context.Context, a oncelog.Aggregation, c oncelog.Consistency, use pin.UseTotals) error {
	log := scannedLog{s, a.Allowed}
	limitToGrant(ctx, &a.Query)
	return pin.Scan(ctx, log, a, c, use)
}

// scannedLog implements [pin.Log] with a server.
type scannedLog struct {
	s *Server
	// asked has the request's own patterns of topics. Those of its token aren't its mistake.
	asked oncelog.TopicPatterns
}

func (l scannedLog) Newest(ctx context.Context, c oncelog.Consistency) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, l.s.cfg.RequestTimeout)
	defer cancel()
	return l.s.position(ctx, c)
}

func (l scannedLog) Now() time.Time { return l.s.cfg.Clock() }

func (l scannedLog) Lineage() pin.Lineage { return l.s.cfg.Lineage() }

func (l scannedLog) Review(ctx context.Context, a oncelog.Aggregation, purpose query.Purpose) ([]oncelog.Warning, error) {
	a.Allowed = l.asked
	return l.s.review(ctx, a, purpose)
}

func (l scannedLog) Scan(ctx context.Context, a oncelog.Aggregation, use pin.UseTotals) error {
	return l.s.log.Scan(ctx, a, use)
}

package node

import (
	"context"

	"github.com/oncelog/oncelog/node/internal/conflicts"
	"github.com/oncelog/oncelog/node/internal/metrics"
)

func (n *Node) newRechecker() *conflicts.Rechecker {
	catchUp := func(ctx context.Context) error {
		ctx, cancel := n.withTimeout(ctx) // Events that were only queued have no deadline.
		defer cancel()
		return n.group.CatchUp(ctx)
	}
	return &conflicts.Rechecker{Store: n.group.Store, CatchUp: catchUp, Logger: n.config.Logger}
}

// scrapeConflicts reports the topics with recent conflicts to Prometheus.
func (n *Node) scrapeConflicts(s metrics.Scrape) {
	recent := n.conflicts.Recent()
	if recent == nil {
		return
	}
	for _, t := range recent.Topics {
		s.Gauge("oncelog_publish_conflict_position",
			"For a topic with a conflict at this node in the last day: the position of the event whose event_id was reused.",
			float64(t.Position), "topic", t.Topic)
	}
}

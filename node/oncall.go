package node

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/audit"
	"github.com/oncelog/oncelog/node/internal/metrics"
	"github.com/oncelog/oncelog/node/internal/recent"
)

// onCall has the lists that show what is going wrong, and who caused it.
type onCall struct {
	rejections recent.Rejections
	queries    recent.Queries
	usage      recent.Usage
	trail      *audit.Trail
}

func (n *Node) newOnCall() *onCall {
	api := n.config.Logger.With("component", "api")
	return &onCall{
		rejections: recent.Rejections{Logger: api},
		queries:    recent.Queries{Logger: api},
		usage:      recent.Usage{Logger: n.config.Logger.With("component", "meters")},
		trail:      audit.Open(n.dir, n.config.Logger),
	}
}

// skippedUsage returns the events of the last day that meters couldn't measure.
func (n *Node) skippedUsage() []oncelog.SkippedUsage {
	// A node that has caught up after days must not list what the others have dropped.
	oldest := n.clock.Estimate().Time().Add(-recent.Retention)
	all := n.onCall.usage.Values(n.group.Store.MeterSet())
	return slices.DeleteFunc(all, func(s oncelog.SkippedUsage) bool { return s.At.Before(oldest) })
}

// NoteRejection lists a rejection by the API.
func (s service) NoteRejection(r oncelog.Rejection, isStranger bool) {
	s.onCall.rejections.Add(r, isStranger)
}

// BeginQuery starts to time a query of the API.
func (s service) BeginQuery(by, from, path string) (end func() (wasSlow bool)) {
	return s.onCall.queries.Begin(by, from, path)
}

// NoteChange saves a change that was made through the API.
func (s service) NoteChange(c oncelog.AuditedChange) {
	// With this node's own clock, the merged lists could be in the wrong order.
	c.At = s.agreedTime().UTC().Truncate(time.Millisecond)
	c.Node = s.config.Name
	s.onCall.trail.Add(c)
}

// Audit returns the latest changes that were made through the API of any member. It needs no quorum.
func (s service) Audit(ctx context.Context) (oncelog.Audit, error) {
	if err := s.checkOpen(oncelog.ErrUnavailable); err != nil {
		return oncelog.Audit{}, err
	}
	others := s.cluster.Members()
	delete(others, s.group.Self)
	return s.onCall.trail.Gather(ctx, s.client, others), nil
}

// scrapeOnCall reports recent rejections and skipped usage to Prometheus.
func (n *Node) scrapeOnCall(s metrics.Scrape) {
	for _, r := range n.onCall.rejections.Values() {
		s.Gauge("oncelog_recent_rejections",
			"Rejected requests, or events of a stream, for the ten causes that this node has seen last within a day.",
			float64(r.Count), "by", r.By, "topic", r.Topic, "reason", r.Reason)
	}
	for _, u := range n.skippedUsage() {
		s.Gauge("oncelog_meter_skipped_position",
			"The position of the latest event that the meter couldn't measure for this reason, within the last day.",
			float64(u.Position), "meter", u.Meter, "reason", string(u.Reason))
	}
}

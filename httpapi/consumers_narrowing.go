package httpapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// narrowing is a change that may make a consumer skip events that it used to get. It may be intended, or come from
// a worker that has restarted with outdated settings.
type narrowing struct {
	before oncelog.Consumer
	wanted *oncelog.ConsumerSettings
}

// settingsBefore returns the settings that a request would change. If the request could drop events, this node catches up
// first, or it could miss that a topic has just been added.
func (s *Server) settingsBefore(ctx context.Context, name string, wanted *oncelog.ConsumerSettings) (none oncelog.ConsumerSettings, _ error) {
	if wanted.Topics != nil || wanted.Source != "" || len(wanted.Where) > 0 {
		if _, err := s.cfg.Log.Stats(ctx, oncelog.Linearizable); err != nil {
			return none, err
		}
	}
	return s.cfg.Consumers.ConsumerSettings(ctx, name)
}

// findNarrowing returns nil if an existing consumer keeps all its events. Call it before the change, because
// the consumer's position then moves past the events that it skips.
func (s *Server) findNarrowing(
	ctx context.Context, name string, current, wanted *oncelog.ConsumerSettings,
) (n *narrowing, err error) {
	if query.DroppedEvents(current, wanted) != "" {
		n = &narrowing{wanted: wanted}
		n.before, err = s.cfg.Consumers.Consumer(ctx, name)
		n.before.ConsumerSettings = *current
	}
	return n, err
}

// check returns an error unless the request says that it means to drop events. n may be nil.
func (n *narrowing) check(ctx context.Context, r *http.Request) error {
	if n == nil || r.Header.Get(wire.ChangeTopicsHeader) == "true" {
		return nil
	}
	// These requests fail anyway, and the header wouldn't help them.
	if g := grantOf(ctx); g != nil && !g.May(access.Consume) || query.Check(n.wanted.Where, nil) != nil {
		return nil
	}
	return fmt.Errorf("%w: the consumer %s would no longer get the events of %s. If this worker's settings are outdated, "+
		"update them, or let it use the consumer without creating it. To change the events of all workers, "+
		`run "oncelog apply", use the client's option to change topics, or send the header %s: true`,
		oncelog.ErrRefused, n.before.Name, query.DroppedEvents(&n.before.ConsumerSettings, n.wanted), wire.ChangeTopicsHeader)
}

// logNarrowing leaves out the conditions, because they can contain personal data.
func (s *Server) logNarrowing(r *http.Request, n *narrowing) {
	remedy := fmt.Sprintf(`if that's a mistake, restore its settings, and run "oncelog consumers seek %s %d" `+
		"to deliver all later events again", n.before.Name, n.before.Done)
	s.audit(r).Warn("the consumer may now skip events that it used to get", "consumer", n.before.Name,
		"dropped_topics", query.DroppedTopics(&n.before.ConsumerSettings, n.wanted), "remedy", remedy)
}

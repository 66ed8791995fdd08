package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// narrowing is a change that may make a consumer skip events that it used to get. It may be intended, or come from
// a worker that has restarted with outdated settings.
type narrowing struct {
	before oncelog.Consumer
	wanted *oncelog.ConsumerSettings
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

func (n *narrowing) remedy() string {
	return fmt.Sprintf(`if that's a mistake, restore its settings, and run "oncelog consumers seek %s %d" `+
		"to deliver all later events again", n.before.Name, n.before.Done)
}

func (n *narrowing) warning() oncelog.Warning {
	// A long list of topics would push the remedy out of the header.
	detail := fmt.Sprintf("the consumer %s may now skip events of %.500s; %s",
		n.before.Name, query.DroppedEvents(&n.before.ConsumerSettings, n.wanted), n.remedy())
	return oncelog.Warning{Code: oncelog.WarnNarrowed, Value: strconv.FormatUint(n.before.Done, 10), Detail: detail}
}

// logNarrowing leaves out the conditions, because they can contain personal data.
func (s *Server) logNarrowing(r *http.Request, n *narrowing) {
	s.audit(r).Warn("the consumer may now skip events that it used to get", "consumer", n.before.Name,
		"dropped_topics", query.DroppedTopics(&n.before.ConsumerSettings, n.wanted), "remedy", n.remedy())
}

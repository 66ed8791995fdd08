package erase

import (
	"context"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// includeRemains extends a customer's erasure to what is left of removed events, because no selector finds those.
func (o *eraseOptions) includeRemains(ctx context.Context, log *client.Client) error {
	stats, err := log.Stats(ctx, oncelog.Linearizable)
	if err != nil || stats.Retained == stats.Unique {
		return err
	}
	endangered, err := consumersThatWouldLoseJobs(ctx, log)
	if err != nil {
		return err
	}
	if len(endangered) > 0 {
		o.reasonsLeft = endangered
		return nil
	}
	o.erasure.Expired = true
	return nil
}

// consumersThatWouldLoseJobs returns the consumers with failures, if a node would drop those together with the remains.
func consumersThatWouldLoseJobs(ctx context.Context, log *client.Client) (names []string, _ error) {
	cluster, err := log.Cluster(ctx)
	if err != nil || !slices.ContainsFunc(cluster.Nodes, func(m oncelog.Member) bool { return m.Version == "0.14.0" }) {
		return nil, err
	}
	consumers, err := log.Consumers(ctx)
	for _, c := range consumers {
		if c.Dead > 0 || c.Failing > 0 {
			names = append(names, c.Name)
		}
	}
	return names, err
}

// sayWhatIsLeft warns about what can't be purged during an upgrade.
func sayWhatIsLeft(c *console.Console, consumers []string) {
	if len(consumers) == 0 {
		return
	}
	text := "warning: the nodes may still have remains of removed events, such as the reasons for the failures of " +
		strings.Join(consumers, ", ") + "; once all nodes are upgraded, run:"
	c.Say("%s\n  oncelog erase --expired", c.Wrap(text))
}

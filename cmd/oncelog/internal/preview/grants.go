package preview

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

// planGrants compares a new balance with the stored events of its topic of grants.
func (c *Cluster) planGrants(ctx context.Context, p *MeterPlan, m *oncelog.Meter) error {
	topic := slices.IndexFunc(c.Stats.Topics, func(t oncelog.TopicStats) bool { return t.Topic == m.Grants })
	// Without a position, the topic must be new.
	if topic < 0 || m.After == nil {
		return nil
	}
	if leftOut := describeLeftOut(ctx, c.Log, c.Stats.Topics[topic], *m.After); leftOut != "" {
		p.warn("after", "%s", leftOut)
	}
	faulty, err := describeFaulty(ctx, c.Log, m)
	if faulty == "" {
		return err
	}
	// A node only rejects what the oldest balance of a topic can't count.
	oldest := slices.IndexFunc(c.Meters, func(other oncelog.MeterStatus) bool { return other.Grants == m.Grants })
	if oldest >= 0 && c.Meters[oldest].Name != m.Name {
		p.warn("grants", "it would skip %s", faulty)
		return err
	}
	p.Loss = true
	p.Rejected = faulty
	return err
}

func describeLeftOut(ctx context.Context, log *client.Client, topic oncelog.TopicStats, after uint64) string {
	// No balance can be built if retention has removed a grant after its position.
	leftOut := topic.Count - topic.Retained
	var err error
	if topic.Retained > 0 && topic.FirstID <= after {
		ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
		defer cancel()
		var totals oncelog.Totals
		q := oncelog.Query{Topics: []string{topic.Topic}, Before: after + 1}
		totals, err = log.Aggregate(ctx, oncelog.Aggregation{Query: q}, oncelog.Linearizable)
		leftOut += totals.Count
	}
	grants := english.Count(leftOut, "grant")
	switch {
	case err != nil: // the warning matters more than its number
		grants = "the grants"
	case leftOut == 0:
		return ""
	}
	return fmt.Sprintf("the balance leaves out %s up to position %d; customers lack those amounts unless you grant them again", grants, after)
}

func describeFaulty(ctx context.Context, log *client.Client, m *oncelog.Meter) (string, error) {
	balance, err := compile(m)
	if err != nil {
		return "", err
	}
	check := balance.GrantChecker()
	var checked, faulty uint64
	var example string
	q := oncelog.Query{Topics: []string{m.Grants}, Order: oncelog.ByIDDescending, Limit: triedEvents}
	err = cli.EachEvent(log.Events(ctx, q, oncelog.Linearizable), func(r *oncelog.Record) error {
		checked++
		fault := check(r)
		if fault == nil {
			return nil
		}
		if faulty == 0 {
			example = fmt.Sprintf("event %d: %v", r.ID, fault)
		}
		faulty++
		return nil
	})
	if faulty == 0 {
		return "", err
	}
	return fmt.Sprintf("%s of %s, such as %s", english.Number(faulty), english.Count(checked, "recent grant"), example), err
}

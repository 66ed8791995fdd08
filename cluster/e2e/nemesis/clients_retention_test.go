package nemesis

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

var agingRule = oncelog.RetentionRule{Topic: "aging", MaxAge: 20 * time.Second}

// agingMark is in the payload of each event of that rule. It's random, so that compression leaves it intact.
const agingMark = "Jx7Qe2Vb9LwT4nYs"

// retentionDelay is how long an event may outlive its age: a minute until its time is recorded, and two rounds of
// retention.
const retentionDelay = 85 * time.Second

// aging is a client whose events are removed by age. No event may go early, whatever the nodes' clocks show, and its
// retry must stay a duplicate, which the history checks.
type aging struct {
	*asker
	// sent has the time at which each event was first sent, by its number.
	sent []time.Time
	// acked has the numbers of the acknowledged events.
	acked []int
	// hasWrongClocks means that events may rightly stay. removed counts the reads that found an event removed.
	hasWrongClocks bool
	removed        atomic.Int64
}

func (a *aging) start(t *testing.T, c *cluster.Cluster) { requireRule(t, c, agingRule) }

func requireRule(t *testing.T, c *cluster.Cluster, rule oncelog.RetentionRule) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the retention of "+rule.Topic, func(ctx context.Context) error {
		return c.Alive()[0].Client().SetRetention(ctx, rule)
	}))
}

func (a *aging) run(ctx context.Context) {
	for sleep.For(ctx, rig.Between(a.random, 0, time.Second)) {
		newest := len(a.sent)
		a.sent = append(a.sent, a.date())
		for _, number := range []int{newest, a.random.IntN(newest + 1)} {
			e := rig.Event(agingRule.Topic, strconv.Itoa(number))
			e.Payload = fmt.Appendf(nil, `{"mark":%q}`, agingMark)
			if position := a.publishOwn(ctx, e); position != 0 {
				a.acked = append(a.acked, number)
			}
		}
		_, _ = a.checkKept(ctx) // other clients check the errors of reads
	}
}

// checkKept records a fault if a young event is missing, and returns the number of events that are kept.
func (a *aging) checkKept(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	n, kept := a.node(), make(map[string]bool)
	for r, err := range n.Client().Events(ctx, oncelog.Query{Topics: []string{agingRule.Topic}}, oncelog.Linearizable) {
		if err != nil {
			return 0, err
		}
		kept[r.EventID] = true
	}
	gone := slices.DeleteFunc(slices.Clone(a.acked), func(number int) bool { return kept[strconv.Itoa(number)] })
	if len(gone) == 0 {
		return len(kept), nil
	}
	a.removed.Add(1)
	youngest := slices.Max(gone)
	if age := a.date().Sub(a.sent[youngest]); age < agingRule.MaxAge {
		a.fault(fmt.Errorf("%s has removed %s/%d after %s", n, agingRule.Topic, youngest, age))
	}
	return len(kept), nil
}

// finish requires that all events go in time. It then stops retention, which would disturb the comparison of the nodes.
func (a *aging) finish(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if !a.hasWrongClocks {
		testenv.Eventually(t, func() bool {
			kept, err := a.checkKept(t.Context())
			return err == nil && kept == 0
		}, agingRule.MaxAge+retentionDelay, time.Second, "old events are removed")
	}
	requireRule(t, c, oncelog.RetentionRule{Topic: agingRule.Topic, Forever: true})
}

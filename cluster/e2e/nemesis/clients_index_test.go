package nemesis

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// lookups is a client that asks all nodes for the events and totals of the wallets' customers. Every other
// node has an index, and all must give the same answer.
type lookups struct {
	*asker
	wallets *wallets
	// compared counts the answers for which a node's index was complete, and that a node without one confirmed.
	compared int
}

func indexEveryOtherNode(_ *testing.T, c *cluster.Cluster) {
	for i := 0; i < len(c.Nodes()); i += 2 {
		rig.Spec(c.Nodes()[i]).Index = []string{"customer", "password"}
	}
}

func (l *lookups) run(ctx context.Context) {
	for sleep.For(ctx, 500*time.Millisecond) {
		l.compare(ctx)
	}
}

func (l *lookups) compare(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	generations := int(l.elapsed()/spendingRound/walletRounds) + 1
	q := oncelog.Query{
		Where: []string{fmt.Sprint("customer=w", l.random.IntN(generations)), fmt.Sprint("customer=h", l.random.IntN(generations))},
		// The wallets' events are never erased, so the answer up to an acknowledged one doesn't change.
		Before: 1 + l.wallets.acknowledged.Load()*uint64(80+l.random.IntN(21))/100,
		Topics: []string{history.WalletMeter.Topics[0], history.WalletMeter.Grants},
	}
	order := []oncelog.Order{oncelog.ByID, oncelog.ByIDDescending}[l.random.IntN(2)]
	answers, covered := make([]string, len(l.nodes)), make([]bool, len(l.nodes))
	var asking sync.WaitGroup
	for i, n := range l.nodes {
		if rig.Running(n) {
			asking.Go(func() { covered[i], answers[i] = rig.IndexedThrough(ctx, n) >= q.Before, lookUp(ctx, n, q, order) })
		}
	}
	asking.Wait()
	for i, n := range l.nodes {
		for j, other := range l.nodes {
			switch {
			case answers[i] == "" || answers[j] == "":
			case answers[i] != answers[j]:
				l.fault(fmt.Errorf("%+v: %s returns %s, but %s returns %s", q, n, answers[i], other, answers[j]))
			case covered[i] && rig.Spec(other).Index == nil:
				l.compared++
			}
		}
	}
}

// lookUp returns "" after an error. Other clients check the errors of reads.
func lookUp(ctx context.Context, n *cluster.Node, q oncelog.Query, order oncelog.Order) string {
	a := oncelog.Aggregation{Query: q, By: []string{"amount"}}
	totals, err := n.Client().Aggregate(ctx, a, oncelog.Linearizable)
	if err != nil {
		return ""
	}
	var ids []uint64
	q.Order = order
	for r, err := range n.Client().Events(ctx, q, oncelog.Linearizable) {
		if err != nil {
			return ""
		}
		ids = append(ids, r.ID)
	}
	return fmt.Sprintf("the events %v, and %d in %d rows", ids, totals.Count, len(totals.Rows))
}

// String describes what was checked.
func (l *lookups) String() string {
	return fmt.Sprintf("index: %d answers were compared with a scan's", l.compared)
}

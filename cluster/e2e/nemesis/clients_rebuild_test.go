package nemesis

import (
	"context"
	"fmt"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/internal/sleep"
)

// rebuiltReads is how often a rebuilt balance is read before it's removed again.
const rebuiltReads = 50

func rebuiltWallet(name string) oncelog.Meter {
	m := history.RevisedWallet
	m.Name, m.After = name, new(uint64(0))
	return m
}

// rebuild builds a second balance from the log, reads it and removes it, again and again until ctx ends. Its reads
// are checked like those of the live balance. Any request may fail, and is then repeated.
func (w *wallets) rebuild(ctx context.Context) {
	p, m := w.payer(payers), rebuiltWallet("rebuilt")
	for reads := 0; sleep.For(ctx, 200*time.Millisecond); {
		request, cancel := context.WithTimeout(ctx, meterTimeout)
		generation := int(p.elapsed() / spendingRound / walletRounds)
		// Recent customers were counted around the moment at which the balance became live.
		b := history.Booking{Customer: fmt.Sprint("w", generation-p.random.IntN(3)), Day: p.random.IntN(walletDays)}
		switch err := w.look(request, p.node(), m.Name, b); {
		case err != nil:
			_, _ = p.node().Client().CreateMeter(request, m)
		case reads < rebuiltReads:
			reads++
			w.rebuiltReads++
		default:
			_ = p.node().Client().RemoveMeter(request, m.Name)
			reads = 0
		}
		cancel()
	}
}

// requireSameMonths builds the balance once more. On each node, its months must equal those of the live balance, and
// the usage in the log.
func (w *wallets) requireSameMonths(t *testing.T, c *cluster.Cluster, log []oncelog.Record) {
	t.Helper()
	m := rebuiltWallet("final")
	require.NoError(t, c.Await(t.Context(), "a rebuilt balance", func(ctx context.Context) error {
		if _, err := c.Alive()[0].Client().CreateMeter(ctx, m); err != nil {
			return err
		}
		_, err := c.Alive()[0].Client().AwaitMeter(ctx, m.Name, nil)
		return err
	}))
	usage := make(map[string]int)
	for _, r := range log {
		if r.Topic != m.Grants {
			usage[r.ProcessedAt.UTC().Format("2006-01")] += history.BookingOf(&r.Event).Amount
		}
	}
	for month, rest := range usage {
		live, rebuilt := sameMoment(t, c, month, m.Name)
		for i, n := range c.Alive() {
			require.Equal(t, live, rebuilt[i], "%s on %s", month, n)
		}
		for _, row := range live.Rows {
			used, _ := strconv.Atoi(row.Used)
			refunded, _ := strconv.Atoi(row.Refunded)
			rest -= used - refunded
		}
		require.Zero(t, rest, "the usage that the statement of %s lacks", month)
	}
}

// sameMoment returns a month's statement of the live balance, and that of another balance on each node. In the current
// month, allowances expire even without new events. So the reads only count if the live statement is the same on all
// nodes, both before and after them.
func sameMoment(t *testing.T, c *cluster.Cluster, month, other string) (live oncelog.Statement, others []oncelog.Statement) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the statements of "+month, func(ctx context.Context) error {
		var lives []oncelog.Statement
		others = nil
		for _, n := range c.Alive() {
			var read [3]oncelog.Statement
			for i, name := range []string{history.WalletMeter.Name, other, history.WalletMeter.Name} {
				s, err := n.Client().MeterStatement(ctx, name, oncelog.StatementQuery{Month: month}, oncelog.Linearizable)
				if err != nil {
					return err
				}
				s.Closed = false // the month can end between two reads
				read[i] = s
			}
			lives = append(lives, read[0], read[2])
			others = append(others, read[1])
		}
		live = lives[0]
		for _, s := range lives {
			if !reflect.DeepEqual(live, s) {
				return fmt.Errorf("the live balance has the statements %v and %v", live, s)
			}
		}
		return nil
	}))
	return live, others
}

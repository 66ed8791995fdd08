//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// The benchmarks of statements work like those of meters:
//
//	go test -tags long ./cluster/benchmarks -run '^$' -bench Statements -benchtime 5x -timeout 0

// Holds and batches with a balance, next to one of 0.5.0, which has neither spans nor months.
func BenchmarkStatementsNextToTheLastRelease(b *testing.B) {
	for _, customers := range []int{1, manyCustomers, million} {
		b.Run(fmt.Sprint("customers=", customers), func(b *testing.B) {
			s := startSubject(b, nodetest.Program(b), 3).withBalances(b, customers, 0)
			old := startSubject(b, releases.BeforeStatements.Build(b), 3).withBalances(b, customers, 0)
			now, earlier := s.batches(customers), old.batches(customers)
			if customers == 1 {
				now, earlier = s.pairs(callers, new(latencies)), old.pairs(callers, new(latencies))
			}
			inTurns(b, now, earlier)
			reportRatio(b, "now", now, "earlier", earlier)
			b.ReportMetric(s.peakMiB(b), "MiB-peak")
		})
	}
}

// Holds and batches after 36 months with an allowance and usage each, next to the same events in one month.
func BenchmarkStatementsAfterThreeYears(b *testing.B) {
	customers := benchSize(b, customersVariable, manyCustomers)
	old, young := startWithMonths(b, customers, 1), startWithMonths(b, customers, 0)
	batches, youngBatches := old.batches(customers), young.batches(customers)
	holds, youngHolds := old.pairs(callers, new(latencies)), young.pairs(callers, new(latencies))
	inTurns(b, batches, youngBatches, holds, youngHolds)
	reportRatio(b, "batches", batches, "young-batches", youngBatches)
	reportRatio(b, "holds", holds, "young-holds", youngHolds)
}

// startWithMonths gives each customer 37 grants with some usage, a number of months apart.
func startWithMonths(b *testing.B, customers, apart int) *subject {
	const rounds = 36
	s, m := startSubject(b, rig.OwnProgram(b), 3), tokensBalance()
	s.create(b, m)
	today, _ := time.Parse(time.RFC3339, usageTime)
	for round := range rounds + 1 {
		ahead := time.Duration(round*apart) * 31 * 24 * time.Hour
		for _, n := range s.Nodes() {
			require.NoError(b, os.WriteFile(rig.ClockFile(n.Dir()), []byte(ahead.String()), 0o600))
		}
		require.NoError(b, s.Await(b.Context(), "the next month", func(ctx context.Context) error {
			q := oncelog.StatementQuery{Month: time.Now().UTC().Add(ahead).Format("2006-01"), Where: []string{"customer=c0"}}
			return poll.Each(s.Alive(), func(n *cluster.Node) error {
				_, err := n.Client().MeterStatement(ctx, m.Name, q, oncelog.Stale)
				return err
			})
		}))
		starts := today.AddDate(0, (round-rounds)*apart, 0)
		var events []oncelog.Event
		for customer := range customers {
			usage := rig.Event(rig.UsageTopic, fmt.Sprint(customer, "/", round))
			usage.Timestamp, usage.Payload = starts, fmt.Appendf(nil, `{"customer":"c%d","tokens":500}`, customer)
			events = append(events, grantOfPlenty(usage.EventID, customer, starts, starts.AddDate(0, 1, 0)), usage)
		}
		for batch := range slices.Chunk(events, batchers*batchEvents) {
			_, err := s.log.PublishBatch(b.Context(), batch)
			require.NoError(b, err)
		}
	}
	s.restartWith(b, nodetest.Program(b))
	return s
}

func (s *subject) restartWith(b *testing.B, program string) {
	for _, n := range s.Nodes() {
		require.NoError(b, n.Stop(b.Context()))
		rig.Spec(n).Binary = program
	}
	require.NoError(b, s.Start(b.Context()))
	leader, err := s.Leader(b.Context())
	require.NoError(b, err)
	s.leader = leader.Addresses().HTTP
}

// A month's statement of a million customers, next to their totals.
func BenchmarkStatementsOfAMillion(b *testing.B) {
	s := startSubject(b, nodetest.Program(b), 1).withBalances(b, million, 0)
	statement, totals := s.downloading("/meters/tokens/statement"), s.downloading("/meters/tokens/totals")
	inTurns(b, statement, totals)
	reportRatio(b, "statement", statement, "totals", totals)
	for name, w := range map[string]*workload{"statement": statement, "totals": totals} {
		s.restartWith(b, nodetest.Program(b)) // this resets the peak
		w.runFor(b, turnLength(b))
		b.ReportMetric(s.peakMiB(b), "MiB-"+name)
	}
}

// downloading gets a path again and again, and discards the response.
func (s *subject) downloading(path string) *workload {
	get := func(ctx context.Context) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.leader+path, nil)
		if err != nil {
			return err
		}
		r.Header.Set("Accept-Encoding", "identity")
		res, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("GET %s: %s", path, res.Status)
		}
		_, err = io.Copy(io.Discard, res.Body)
		return err
	}
	return askingFor("all", 0, func(ctx context.Context, _ string) (int, error) { return 0, get(ctx) })
}

// The last 50 lines of a customer's history, for which the node runs all their events through the rules, next to
// their total by a scan. Both use the index.
func BenchmarkStatementsOfOneCustomer(b *testing.B) {
	s, m := startWithCalls(b, benchSize(b, eventsVariable, 20_000_000), manyCustomers), tokensBalance()
	m.After = new(uint64(0))
	begin := time.Now()
	s.create(b, m)
	took := time.Since(begin)
	s.restartWithIndex(b, "customer")
	total := askingFor("", models, s.byModel)
	history := askingFor("", 50, func(ctx context.Context, customer string) (int, error) {
		q := oncelog.HistoryQuery{Where: callsOf(customer).Where, Order: oncelog.ByIDDescending, Limit: 50}
		h, err := s.log.MeterHistory(ctx, m.Name, q, oncelog.Linearizable)
		return len(h.Lines), err
	})
	inTurns(b, history, total)
	reportRatio(b, "history", history, "total", total)
	b.ReportMetric(took.Seconds(), "s-to-build")
}

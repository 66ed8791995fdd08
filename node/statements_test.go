package node

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// setClock shows the time to which it was last set.
type setClock struct{ nanos atomic.Int64 }

func (c *setClock) now() time.Time  { return time.Unix(0, c.nanos.Load()).UTC() }
func (c *setClock) set(t time.Time) { c.nanos.Store(t.UnixNano()) }

// endOfMarch is in Berlin, where summer time has just begun.
var endOfMarch = time.Date(2026, 3, 31, 22, 0, 0, 0, time.UTC)

func clockAt(t time.Time) *setClock {
	c := new(setClock)
	c.set(t)
	return c
}

// bookkeeper uses the balances of one node.
type bookkeeper struct {
	t *testing.T
	*Node
}

func berlinWallet(name string, after *uint64) oncelog.Meter {
	m := walletMeter
	m.Name, m.Zone, m.After = name, "Europe/Berlin", after
	return m
}

func (b bookkeeper) create(name string, after *uint64) {
	b.t.Helper()
	_, _, err := b.meters.CreateMeter(b.t.Context(), berlinWallet(name, after))
	require.NoError(b.t, err)
	awaitMeter(b.t, b.Node, name)
}

func (b bookkeeper) book(events ...oncelog.Event) {
	b.t.Helper()
	_, err := b.service().PublishBatch(b.t.Context(), events)
	require.NoError(b.t, err)
}

func (b bookkeeper) statement(name, month string) oncelog.Statement {
	b.t.Helper()
	s, err := b.local().MeterStatement(b.t.Context(), name, oncelog.StatementQuery{Month: month}, oncelog.Linearizable)
	require.NoError(b.t, err)
	s.Log = "" // a restore changes it
	return s
}

func (b bookkeeper) history(customer string, q oncelog.HistoryQuery) (oncelog.BalanceHistory, error) {
	q.Where = []string{"customer=" + customer}
	return b.local().MeterHistory(b.t.Context(), "wallet", q, oncelog.Linearizable)
}

func (b bookkeeper) number(text string) int {
	b.t.Helper()
	n, err := strconv.Atoi(text)
	require.NoError(b.t, err)
	return n
}

// startBooks starts a node with a balance, an hour before the end of March.
func startBooks(t *testing.T) (bookkeeper, *setClock) {
	t.Helper()
	c, clock := testNode(t, "alone"), clockAt(endOfMarch.Add(-time.Hour))
	c.Clock = clock.now
	b := bookkeeper{t, start(t, c)}
	awaitReady(t, b.Node)
	b.create("wallet", nil)
	return b, clock
}

func TestTheMonthsOfOneCustomer(t *testing.T) {
	t.Parallel()
	const pack = `"expires":"2026-06-10T00:00:00Z"`
	b, clock := startBooks(t)
	b.book(grantEvent("march", 20, march), grantEvent("top-up", 50, forever), grantEvent("pack", 8, pack), usageEvent("1", "acme", 15, ""))
	clock.set(endOfMarch.Add(-1))
	b.book(grantEvent("canceled", -20, march), someEvent("other"))
	require.False(t, b.statement("wallet", "").Closed)
	clock.set(endOfMarch)
	require.True(t, b.statement("wallet", "2026-03").Closed, "the cluster is idle")
	clock.set(endOfMarch.AddDate(0, 0, 75))
	require.Equal(t, "8", b.statement("wallet", "").Rows[0].Expired)
	clock.set(endOfMarch.AddDate(0, 0, 100))
	b.book(usageEvent("late", "acme", 10, ""))
	clock.set(endOfMarch.AddDate(0, 0, 130))
	b.book(usageEvent("too much", "acme", -26, ""))
	for month, want := range map[string]string{
		"2026-02": "true 0 0 []",
		"2026-03": "true 0 5 [{[acme] 15 0 0 0 50 0 50 0 23 15 0 8}]",
		"2026-05": "true 5 5 [{[acme] 0 0 0 50 0 0 50 8 0 0 0 8}]",
		"2026-06": "true 5 5 [{[acme] 0 0 0 50 0 0 50 8 0 0 8 0}]",
		"2026-07": "true 5 7 [{[acme] 10 0 0 50 0 2 48 0 0 8 -8 0}]",
		"2026-08": "false 7 8 [{[acme] 0 26 1 48 0 -3 51 0 0 -23 23 0}]",
	} {
		s := b.statement("wallet", month)
		require.Equal(t, want, fmt.Sprint(s.Closed, s.After, s.Through, s.Rows), month)
	}
	for _, month := range []string{"2026-09", "March", "2026-13"} {
		_, err := b.local().MeterStatement(t.Context(), "wallet", oncelog.StatementQuery{Month: month}, oncelog.Linearizable)
		require.ErrorIs(t, err, oncelog.ErrInvalidQuery)
	}
}

// drawBookings returns grants, cancellations, usage and refunds around a time. Some customers are rare, so they skip
// months.
func drawBookings(random *rand.Rand, now time.Time, count int) (events []oncelog.Event) {
	for len(events) < count {
		customer, amount := fmt.Sprint("customer-", random.IntN(1+random.IntN(30))), random.IntN(30)
		add := func(topic string, amount int, terms string) {
			events = append(events, oncelog.Event{
				Topic: topic, EventID: fmt.Sprint(random.Uint64()), Source: "shop", Timestamp: now.AddDate(0, 0, -random.IntN(40)),
				Payload: fmt.Appendf(nil, `{"customer":%q,"tokens":%d%s}`, customer, amount, terms),
			})
		}
		switch random.IntN(8) {
		case 0:
			add("grant", amount, ","+forever)
		case 1, 2:
			starts := now.Truncate(240*time.Hour).AddDate(0, 0, 10-10*random.IntN(4))
			expires := starts.AddDate(0, 1+random.IntN(3), 0)
			terms := fmt.Sprintf(`,"starts":%q,"expires":%q`, starts.Format(time.RFC3339), expires.Format(time.RFC3339))
			add("grant", amount, terms)
			add("grant", -random.IntN(amount+1), terms)
		case 3:
			add("other", amount, "")
		default:
			add("usage", amount-8, "")
		}
	}
	return events
}

func TestStatementsAddUp(t *testing.T) {
	t.Parallel()
	b, clock := startBooks(t)
	random := rand.New(rand.NewPCG(92, 1))
	var months []oncelog.Statement
	for open := "2026-03"; len(months) < 18; {
		b.book(drawBookings(random, clock.now(), 15)...)
		clock.set(clock.now().Add(time.Duration(random.IntN(400)) * time.Hour))
		if current := b.statement("wallet", "").Month; current != open {
			months = append(months, b.statement("wallet", open))
			open = current
		}
	}
	b.create("rebuilt", new(uint64(0)))
	var before oncelog.Statement
	for _, s := range months {
		require.True(t, s.Closed)
		require.Equal(t, s, b.statement("wallet", s.Month), "a closed month never changes")
		require.Equal(t, s, b.statement("rebuilt", s.Month))
		b.requireContinued(before, s)
		for _, row := range s.Rows {
			b.requireReconciled(s, row)
		}
		before = s
	}
	for _, row := range before.Rows {
		h, err := b.history(row.By[0].Text, oncelog.HistoryQuery{Order: oncelog.ByIDDescending, Limit: 1})
		require.NoError(t, err)
		q := oncelog.MeterQuery{Where: []string{"customer=" + row.By[0].Text}, At: h.Lines[0].Timestamp}
		totals, err := b.local().MeterTotals(t.Context(), "wallet", q, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, totals.Rows[0].Balance.Credit, h.Lines[0].Credit)
		require.Equal(t, totals.Rows[0].Balance.Amount, h.Lines[0].Balance)
	}
}

// requireContinued checks that a month opens where the one before it has closed.
func (b bookkeeper) requireContinued(before, s oncelog.Statement) {
	require.Equal(b.t, before.Through, s.After)
	closing, opening := make(map[string]string), make(map[string]string)
	var customers []string
	for _, row := range s.Rows {
		customers = append(customers, row.By[0].Text)
		closing[row.By[0].Text], opening[row.By[0].Text] = "0 0", row.OpeningCredit+" "+row.OpeningAllowances
	}
	for _, row := range before.Rows {
		closing[row.By[0].Text] = row.ClosingCredit + " " + row.ClosingAllowances
	}
	require.Equal(b.t, closing, opening, s.Month)
	require.IsIncreasing(b.t, customers)
}

// requireReconciled compares a row with a scan and with the history, both over the month's positions.
func (b bookkeeper) requireReconciled(s oncelog.Statement, row oncelog.StatementRow) {
	a := walletMeter.Aggregation()
	a.Topics, a.By, a.After, a.Before = walletMeter.Topics, nil, s.After, s.Through+1
	a.Where = append([]string{"customer=" + row.By[0].Text}, a.Where...)
	totals, err := b.local().Aggregate(b.t.Context(), a, oncelog.Stale)
	require.NoError(b.t, err)
	require.Equal(b.t, b.number(totals.Rows[0].Values[0].Text), b.number(row.Used)-b.number(row.Refunded))

	h, err := b.history(row.By[0].Text, oncelog.HistoryQuery{After: s.After, Before: s.Through + 1})
	require.NoError(b.t, err)
	byCredit, byAllowances, credit := 0, 0, row.OpeningCredit
	for _, line := range h.Lines {
		byCredit += b.number(line.PaidByCredit)
		byAllowances += b.number(line.PaidByAllowances)
		credit = line.Credit
	}
	require.Equal(b.t, fmt.Sprintln(byCredit, byAllowances, credit), fmt.Sprintln(row.PaidByCredit, row.PaidByAllowances, row.ClosingCredit))
}

func TestALeaderWhoseClockIsBehindReopensNoMonth(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		clocks := make(map[string]*setClock)
		nodes := startCluster(t, func(c *Config) {
			clocks[c.Name] = clockAt(endOfMarch.Add(-time.Minute))
			c.Clock = clocks[c.Name].now
		})
		ahead, behind := bookkeeper{t, nodes[0].Node}, bookkeeper{t, nodes[1].Node}
		ahead.create("wallet", nil)
		ahead.book(usageEvent("march", "acme", 1, ""))
		clocks["n1"].set(endOfMarch)
		handOver(t, ahead.Node, "n1")
		ahead.askNodes(t.Context()) // until it compares them, a node doesn't know if all clocks have jumped
		require.False(t, ahead.statement("wallet", "2026-03").Closed, "a read doesn't trust one clock")
		publishNew(t, ahead.Node, "stamped in April")
		closed := ahead.statement("wallet", "2026-03")
		require.True(t, closed.Closed)
		handOver(t, ahead.Node, "n2")
		behind.book(usageEvent("april", "acme", 2, ""))
		require.Equal(t, closed, behind.statement("wallet", "2026-03"))
		april := behind.statement("wallet", "")
		require.Equal(t, "2026-04 2", april.Month+" "+april.Rows[0].Used)
	})
}

func TestMonthsOutliveTheirEventsAndTheirCluster(t *testing.T) {
	t.Parallel()
	c, clock := testNode(t, "alone"), clockAt(endOfMarch.Add(-time.Hour))
	c.Clock = clock.now
	old, log := startMetered(t, c)
	b := bookkeeper{t, old}
	b.create("wallet", nil)
	b.book(usageEvent("1", "bolt", 3, ""), grantEvent("march", 20, march), usageEvent("2", "acme", 25, ""))
	clock.set(endOfMarch.AddDate(0, 2, 0))
	b.book(grantEvent("top-up", 50, forever))
	want := b.statement("wallet", "2026-03")
	removeEvents(t, old, oncelog.RetentionRule{Topic: "grant", MaxEvents: 1})
	eraseAndPurge(t, old, oncelog.Erasure{IDs: []uint64{1}})
	for _, customer := range []string{"acme", "bolt"} {
		_, err := b.history(customer, oncelog.HistoryQuery{Limit: 1})
		require.ErrorIs(t, err, oncelog.ErrRefused)
		require.ErrorContains(t, err, "oncelog meter statement wallet")
	}

	b.Node = restoredFrom(t, old, log)
	b.book(usageEvent("refund", "acme", -25, ""))
	require.Equal(t, want, b.statement("wallet", "2026-03"))
	require.Equal(t, "50", b.statement("wallet", "").Rows[0].ClosingCredit)

	_, err := b.local().ForgetRows(t.Context(), "wallet", []string{"customer=acme"})
	require.NoError(t, err)
	b.book(usageEvent("back", "acme", 1, ""))
	require.Equal(t, want.Rows[1:], b.statement("wallet", "2026-03").Rows)
	h, err := b.history("acme", oncelog.HistoryQuery{})
	require.NoError(t, err)
	require.Len(t, h.Lines, 1, "the history starts over")
}

func TestTheLinesOfAHistory(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(grantEvent("march", 20, march), grantEvent("top-up", 50, forever), usageEvent("1", "acme", 25, ""),
		usageEvent("not counted", "acme", 13, ""), usageEvent("1", "acme", 25, ""), usageEvent("2", "acme", -7, ""))
	describe := func(customer string, q oncelog.HistoryQuery) (text string) {
		h, err := b.history(customer, q)
		require.NoError(t, err)
		for _, l := range h.Lines {
			text += fmt.Sprintln(l.ID, l.Kind, l.Amount, l.PaidByCredit, l.PaidByAllowances, l.Credit, l.Balance)
		}
		return fmt.Sprint(text, h.More)
	}
	const topUp, usage, refund = "2 grant 50 0 0 50 50\n", "3 usage 25 5 20 45 45\n", "5 refund -7 -5 -2 50 52\n"
	require.Equal(t, topUp+usage+refund+"false", describe("acme", oncelog.HistoryQuery{After: 1, Limit: 3}))
	require.Equal(t, topUp+"true", describe("acme", oncelog.HistoryQuery{After: 1, Limit: 1}))
	require.Equal(t, usage+topUp+"true", describe("acme", oncelog.HistoryQuery{Before: 5, Limit: 2, Order: oncelog.ByIDDescending}))
	require.Equal(t, "false", describe("nobody", oncelog.HistoryQuery{}))
	_, err := b.local().MeterHistory(t.Context(), "wallet", oncelog.HistoryQuery{}, oncelog.Linearizable)
	require.ErrorContains(t, err, "one FIELD=VALUE for customer")
}

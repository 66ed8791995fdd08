package httpapi_test

import (
	"context"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

// fakeFigures differ from each other, so that no two fields can be mixed up.
func fakeFigures(credit string, by ...oncelog.Value) oncelog.StatementRow {
	return oncelog.StatementRow{
		By: by, Used: "1", Refunded: "2", UnmatchedRefunds: "3",
		OpeningCredit: "4", CreditGranted: "5", PaidByCredit: "6", ClosingCredit: credit,
		OpeningAllowances: "8", AllowancesGranted: "9", PaidByAllowances: "10", Expired: "-11", ClosingAllowances: "12",
	}
}

var fakeRows = []oncelog.StatementRow{
	fakeFigures("-9", oncelog.Value{Text: "=acme"}),
	fakeFigures("0", oncelog.Value{Text: "bolt"}),
	fakeFigures("-9", oncelog.Value{Text: "core"}),
	fakeFigures("-10.5", oncelog.Value{Text: `d"x`}),
	fakeFigures("100000000000000000000.1", oncelog.Value{Null: true}),
}

func (l *fakeLog) ReadStatement(
	ctx context.Context, _ string, _ oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	q, err := plan(&fakeMeter.Meter, time.UTC)
	if err != nil {
		return err
	}
	if !sleep.For(ctx, l.slow) {
		return ctx.Err()
	}
	s := oncelog.Statement{Month: q.Month, Zone: "UTC", Closed: true, After: 3, Through: 7, Log: "a"}
	return use(s, func(yield func(oncelog.StatementRow) bool) {
		reused := make([]oncelog.Value, 1) // as in a node
		for _, row := range fakeRows {
			copy(reused, row.By)
			row.By = reused
			if !yield(row) {
				return
			}
		}
	})
}

var fakeHistory = oncelog.BalanceHistory{Log: "a", Through: 7, More: true, Lines: []oncelog.HistoryLine{{
	ID: 3, Topic: "grant", EventID: "=a,b", Timestamp: time.Unix(0, 5).UTC(), Kind: oncelog.GrantLine, Expires: time.Unix(60, 0).UTC(),
	Amount: "1", PaidByCredit: "2", PaidByAllowances: "3", Credit: "-4", Balance: "5",
}}}

var fakePartialHistory = oncelog.BalanceHistory{
	Log: "a", Through: 7, Partial: true, MissingThrough: 5, BroughtForward: "0",
	Lines: []oncelog.HistoryLine{{
		ID: 3, Topic: "grant", EventID: "a", Timestamp: time.Unix(0, 0).UTC(), Kind: oncelog.GrantLine, Amount: "-1", Uncertain: true,
	}},
}

func (l *fakeLog) ReadHistory(
	_ context.Context, _ string, _ oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error), use func(oncelog.BalanceHistory) error,
) error {
	q, err := plan(&fakeMeter.Meter, time.UTC)
	if err != nil {
		return err
	}
	if q.Partial {
		return use(fakePartialHistory)
	}
	return use(fakeHistory)
}

func TestAStatementKeepsCreditAndDebtsApart(t *testing.T) {
	t.Parallel()
	for parameters, rows := range map[string][]oncelog.StatementRow{
		"":                    fakeRows,
		"&debtors=true":       {fakeRows[0], fakeRows[2], fakeRows[3]},
		"&debtors=true&top=1": {fakeRows[3]},
		"&debtors=true&top=2": {fakeRows[3], fakeRows[0]},
	} {
		w := call(t, new(fakeLog), "GET", "/meters/tokens/statement?month=2026-11"+parameters, "")
		got, err := wire.ReadStatement(w.Body)
		require.NoError(t, err)
		require.Equal(t, oncelog.Statement{
			Month: "2026-11", Zone: "UTC", Closed: true, After: 3, Through: 7, Log: "a", Rows: rows,
			Totals: oncelog.StatementTotals{
				Groups: 5, Debtors: 3, OutstandingCredit: "100000000000000000000.1", Debts: "28.5",
				StatementRow: oncelog.StatementRow{
					Used: "5", Refunded: "10", UnmatchedRefunds: "15",
					OpeningCredit: "20", CreditGranted: "25", PaidByCredit: "30", ClosingCredit: "99999999999999999971.6",
					OpeningAllowances: "40", AllowancesGranted: "45", PaidByAllowances: "50", Expired: "-55", ClosingAllowances: "60",
				},
			},
		}, got, parameters)
	}
}

func TestAStatementInCSV(t *testing.T) {
	t.Parallel()
	w := call(t, new(fakeLog), "GET", "/meters/tokens/statement?month=2026-11&debtors=true&top=2&format=csv", "")
	require.Equal(t, []string{
		"month,customer,used,refunded,unmatched_refunds,opening_credit,credit_granted,paid_by_credit,closing_credit," +
			"opening_allowances,allowances_granted,paid_by_allowances,expired,closing_allowances",
		`2026-11,"d""x",1,2,3,4,5,6,-10.5,8,9,10,-11,12`,
		`2026-11,'=acme,1,2,3,4,5,6,-9,8,9,10,-11,12`,
	}, strings.Fields(w.Body.String()))
	for name, value := range map[string]string{"Closed": "true", "After": "3", "Through": "7", "Log": "a"} {
		require.Equal(t, value, w.Header().Get("Oncelog-"+name))
	}
}

func TestAHistoryInJSONAndCSV(t *testing.T) {
	t.Parallel()
	got, err := wire.ReadHistory(call(t, new(fakeLog), "GET", "/meters/tokens/history", "").Body)
	require.NoError(t, err)
	require.Equal(t, fakeHistory, got)

	w := call(t, new(fakeLog), "GET", "/meters/tokens/history", "", "Accept: text/csv")
	require.Equal(t, []string{
		"id,topic,event_id,timestamp,kind,starts,expires,amount,paid_by_credit,paid_by_allowances,credit,balance",
		`3,grant,"'=a,b",1970-01-01T00:00:00.000000005Z,grant,,1970-01-01T00:01:00Z,1,2,3,-4,5`,
	}, strings.Fields(w.Body.String()))
	require.Equal(t, strconv.FormatBool(fakeHistory.More), w.Header().Get("Oncelog-More"))
}

func TestAPartialHistoryLeavesOutWhatIsUnknown(t *testing.T) {
	t.Parallel()
	w := call(t, new(fakeLog), "GET", "/meters/tokens/history?partial=true", "")
	require.JSONEq(t, `{"log":"a","through":7,"more":false,"partial":true,"missing_through":5,"brought_forward":"0","lines":[
		{"id":3,"topic":"grant","event_id":"a","timestamp":"1970-01-01T00:00:00Z","kind":"grant","amount":"-1","uncertain":true}]}`,
		w.Body.String())
	got, err := wire.ReadHistory(w.Body)
	require.NoError(t, err)
	require.Equal(t, fakePartialHistory, got)

	w = call(t, new(fakeLog), "GET", "/meters/tokens/history?partial=true&format=csv", "")
	require.Contains(t, w.Body.String(), ",balance,uncertain\n3,grant,a,1970-01-01T00:00:00Z,grant,,,-1,,,,,true\n")
	require.Equal(t, "5", w.Header().Get("Oncelog-Missing-Through"))
	require.Equal(t, "0", w.Header().Get("Oncelog-Brought-Forward"))

	require.NotRegexp(t, "partial|missing|brought|uncertain", call(t, new(fakeLog), "GET", "/meters/tokens/history", "").Body.String())
}

func TestMistakesInStatementsAndHistories(t *testing.T) {
	t.Parallel()
	for target, words := range map[string]string{
		"statement?month=":                "must not be empty",
		"statement?at=2026-11":            "a statement takes",
		"statement?top=3":                 "needs debtors",
		"statement?debtors=true&top=1001": "1 to 1000",
		"history?after=last":              "order=-id",
		"history?partial=yes":             "true or false",
		"history?limit=0":                 "1 or more",
	} {
		w := call(t, new(fakeLog), "GET", "/meters/tokens/"+target, "")
		require.Equal(t, http.StatusBadRequest, w.Code, target)
		require.Contains(t, w.Body.String(), words)
	}
	for _, target := range []string{"statement", "history"} {
		require.Equal(t, http.StatusNotFound, call(t, new(fakeLog), "GET", "/meters/other/"+target, "").Code)
		w := call(t, new(fakeLog), "GET", "/meters/tokens/"+target, "", "Sec-Fetch-Site: cross-site")
		require.Equal(t, http.StatusForbidden, w.Code)
	}
}

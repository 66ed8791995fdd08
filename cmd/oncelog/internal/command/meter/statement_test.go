package meter

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestStatementsAndHistoriesFit80Columns(t *testing.T) {
	t.Parallel()
	const amount = "1234.56"
	long := strings.Repeat("x", 40)
	row := oncelog.StatementRow{By: valuesOf(long)}
	for _, figure := range row.Figures() {
		*figure = amount
	}
	var out strings.Builder
	c := &console.Console{Out: &out, Width: 80}
	require.NoError(t, printStatement(c, cli.OutputTable, []string{"customer"}, &oncelog.Statement{
		Month: "2026-12", Zone: "America/New_York", After: 20_000_000, Through: 30_000_000,
		Rows: []oncelog.StatementRow{row}, Totals: oncelog.StatementTotals{Groups: 1, StatementRow: row},
	}))
	require.NoError(t, printHistory(c, cli.OutputTable, new(oncelog.HistoryQuery), &oncelog.BalanceHistory{Lines: []oncelog.HistoryLine{{
		ID: 20_000_000, EventID: long, Kind: oncelog.UsageLine, Amount: amount, PaidByCredit: amount, Credit: amount, Balance: amount,
	}}}))
	require.Regexp(t, `(?s)customer +used.*id +date`, out.String(), "both are still tables")
	for line := range strings.SplitSeq(out.String(), "\n") {
		require.LessOrEqual(t, utf8.RuneCountInString(line), 80, line)
	}
}

func TestAHistoryDropsNoColumnInSilence(t *testing.T) {
	t.Parallel()
	const amount = "1234.56"
	long := strings.Repeat("x", 40)
	for width, want := range map[int]string{0: long, 80: "event_id doesn't fit"} {
		var out strings.Builder
		require.NoError(t, printHistory(&console.Console{Out: &out, Width: width}, cli.OutputTable, new(oncelog.HistoryQuery), &oncelog.BalanceHistory{Lines: []oncelog.HistoryLine{{
			ID: 20_000_000, EventID: long, Kind: oncelog.UsageLine, Amount: amount, PaidByCredit: amount, Credit: amount, Balance: amount,
		}}}))
		require.Contains(t, out.String(), want)
	}
}

func TestTheCreditBroughtForwardIsOnOnePage(t *testing.T) {
	t.Parallel()
	const amount = "1234.56"
	for want, c := range map[string]struct {
		query oncelog.HistoryQuery
		ids   []uint64
		more  bool
	}{
		"3 brought 20000000": {ids: []uint64{3, 20_000_000}},
		"7 brought 3":        {query: oncelog.HistoryQuery{Order: oncelog.ByIDDescending}, ids: []uint64{7, 3}},
		"7 brought":          {query: oncelog.HistoryQuery{Order: oncelog.ByIDDescending}, ids: []uint64{7}},
		"8 7":                {query: oncelog.HistoryQuery{Order: oncelog.ByIDDescending}, ids: []uint64{8, 7}, more: true},
		"2":                  {query: oncelog.HistoryQuery{Order: oncelog.ByIDDescending, Before: 3}, ids: []uint64{2}},
		"3":                  {ids: []uint64{3}, more: true},
		"brought 7":          {query: oncelog.HistoryQuery{After: 3}, ids: []uint64{7}},
		"8":                  {query: oncelog.HistoryQuery{After: 7}, ids: []uint64{8}},
	} {
		h := oncelog.BalanceHistory{Partial: true, MissingThrough: 5, BroughtForward: amount, More: c.more}
		for _, id := range c.ids {
			h.Lines = append(h.Lines, oncelog.HistoryLine{ID: id, EventID: "e", Kind: oncelog.UsageLine, Amount: amount, Balance: amount})
		}
		var out strings.Builder
		require.NoError(t, printHistory(&console.Console{Out: &out, Width: 80}, cli.OutputTable, &c.query, &h))
		var got []string
		for line := range strings.Lines(out.String()) {
			require.LessOrEqual(t, len(line), 81, line)
			if first := strings.Fields(line)[0]; first != "id" && first != "event_id" {
				got = append(got, first)
			}
		}
		require.Equal(t, want, strings.Join(got, " "))
	}
}

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

const createWallet = "meter create wallet -t usage --sum usd --by customer --grants grant"

func TestStatementsAndHistoriesOnTheCommandLine(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want(`publish -t grant {"customer":"acme","usd":50,"expires":"never"}`, exitGood)
	want(`publish -t usage {"customer":"acme","usd":5}`, exitGood)
	want(`publish -t usage {"customer":"bolt","usd":7}`, exitGood)
	want(createWallet, exitFailed, "--after")
	want(createWallet+" --after last", exitUsage, "--after")
	want("meter create plain -t usage --after 0", exitUsage, "needs grants")
	want(createWallet+" --after 0 --json", exitGood, `"after":0`, `"statements":true`, "forgotten groups")

	require.NotContains(t, want("meter statement wallet --debtors", exitGood, "(UTC), open", "bolt", "outstanding credit  45"), "acme")
	want("meter statement wallet --month this-month --json", exitGood, `"closing_credit":"-7"`, `"debts":"7"`)
	want("meter statement wallet -o csv", exitGood, "month,customer,used,", "can change")
	want("meter statement wallet --month 2020-01", exitGood, "closed", "no such rows")
	want("meter statement wallet --top 3", exitUsage, "needs debtors")

	const history = "meter history wallet --where customer=acme"
	want("meter history wallet", exitUsage, "--where customer=VALUE")
	want(history+"x", exitGood, "no such events")
	want(history+" --order -id --limit 1 -o csv", exitGood, ",usage,,,5,5,0,45,45", "continue with --before 2")
	require.NotContains(t, want(history+" --before 2 --json", exitGood, `"kind":"grant"`), "usage")
	require.NotContains(t, want(history+" --after 1 --json", exitGood, `"kind":"usage"`), "grant")
	want("erase 2 --yes", exitGood)
	want(history, exitFailed, "statement")
}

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
	require.NoError(t, printStatement(c, outputTable, []string{"customer"}, &oncelog.Statement{
		Month: "2026-12", Zone: "America/New_York", After: 20_000_000, Through: 30_000_000,
		Rows: []oncelog.StatementRow{row}, Totals: oncelog.StatementTotals{Groups: 1, StatementRow: row},
	}))
	require.NoError(t, printHistory(c, outputTable, &oncelog.BalanceHistory{Lines: []oncelog.HistoryLine{{
		ID: 20_000_000, EventID: long, Kind: oncelog.UsageLine, Amount: amount, PaidByCredit: amount, Credit: amount, Balance: amount,
	}}}))
	require.Regexp(t, `(?s)customer +used.*id +date`, out.String(), "both are still tables")
	for line := range strings.SplitSeq(out.String(), "\n") {
		require.LessOrEqual(t, utf8.RuneCountInString(line), 80, line)
	}
}

func TestTheListOfMetersExplainsOldAndFailedBalances(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprint(w, `[{"name":"old","topics":["u.*"],"where":["n<4"],"sum":"usd","by":["a,b"],"zone":"Asia/Tokyo",
			"grants":"g","ready":true,"earlier":7},{"name":"new","grants":"g","failure":"events are missing"}]`)
	}))
	defer server.Close()
	got := do(t, "", "meter", "--targets", server.URL)
	require.Regexp(t, `new +failed`, got.out)
	require.Contains(t, got.err, "events are missing")
	require.Contains(t, got.err,
		`oncelog meter create old2 --topic 'u.*' --where 'n<4' --sum usd --by '"a,b"' --zone Asia/Tokyo --grants g --after 7`)
}

// findInSection returns the first group of each match of a pattern below a heading of a document.
func findInSection(t *testing.T, document, heading, pattern string) (found []string) {
	t.Helper()
	page, err := os.ReadFile("../../" + document)
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(section, -1) {
		found = append(found, match[1])
	}
	require.NotEmpty(t, found)
	return found
}

// A request is in progress during each step, and the customer can never spend more than their credit.
func TestTheManualMovesABalanceWithoutAPause(t *testing.T) {
	t.Parallel()
	steps := findInSection(t, "docs/upgrading.md", "Move a balance to the new rule", "`oncelog ([^`]*)`")
	require.Len(t, steps, 5)
	list, create, showOld, showNew, remove := steps[0], steps[1], steps[2], steps[3], steps[4]
	const usage = ` -t usage --timestamp 2026-01-01 {"customer":"acme","usd":10}`
	want := commandsAtNewNode(t)
	want("publish"+usage, exitGood) // from before the balance
	want(createWallet, exitGood)
	want(`publish -t grant {"customer":"acme","usd":30,"expires":"never"}`, exitGood)
	want("hold --event-id a --limit wallet=0"+usage, exitGood)

	want(list, exitGood, "after 1")
	want(create, exitGood)
	want(createWallet, exitGood) // a server restarts
	require.Equal(t, want(showOld, exitGood), want(showNew, exitGood))
	want("hold --event-id b --limit wallet=0 --limit wallet2=0"+usage, exitGood)
	want("publish --event-id a"+usage, exitGood)
	want(strings.Replace(createWallet, "wallet", "wallet2", 1), exitGood)
	want("hold --event-id c --limit wallet2=0"+usage, exitGood)
	want("hold --event-id d --limit wallet2=0"+usage, exitFailed, "over the limit")
	want("publish --event-id b"+usage, exitGood)
	want(remove, exitGood, "--after 1")
	want("publish --event-id c"+usage, exitGood)
	want(showNew, exitGood, "acme,3,30,0,0")
}

func TestTheManualsSchemaKeepsUsageFromCreatingCredit(t *testing.T) {
	t.Parallel()
	schema := findInSection(t, "docs/security.md", "Who can create credit", "```json\n([^`]*)```")[0]
	file := filepath.Join(t.TempDir(), "schema.json")
	require.NoError(t, os.WriteFile(file, []byte(schema), 0o600))
	want := commandsAtNewNode(t)
	want(createWallet+" --topic refund", exitGood)
	want("schema set usage "+file, exitGood)
	for amount, status := range map[string]int{`1`: exitGood, `"0.5"`: exitGood, `-1`: exitFailed, `"-1"`: exitFailed} {
		want(`publish -t usage {"customer":"acme","usd":`+amount+`}`, status)
	}
	want(`publish -t refund {"customer":"acme","usd":-2}`, exitGood)
	want("meter statement wallet", exitGood, "including 0.5 that matched no usage")
}

func TestCommandsSayWhatRetentionCostsABalance(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	said := func(line string) string { return do(t, "", append(strings.Fields(line), "--targets="+address)...).err }
	said(createWallet)
	said(`publish -t grant {"customer":"acme","usd":50,"expires":"never"}`)
	said(`publish -t usage {"customer":"acme","usd":5}`)
	require.NotContains(t, said("retention set other --max-age 1s --dry-run"), "history")
	for _, rule := range []string{"--dry-run", "gr* --dry-run", "usage"} {
		require.Regexp(t, "wallet.*no history", said("retention set --max-age 1s "+rule))
	}
	require.Eventually(t, func() bool {
		stats, err := log.Stats(t.Context(), oncelog.Linearizable)
		return err == nil && stats.Retained == 1
	}, 2*time.Minute, 50*time.Millisecond)
	removal := said("meter remove wallet")
	require.Contains(t, removal, "backup")
	require.NotContains(t, removal, "meter create")
	require.Contains(t, said(createWallet+" --after 0"), "backup")
}

func TestAHistoryDropsNoColumnInSilence(t *testing.T) {
	t.Parallel()
	const amount = "1234.56"
	long := strings.Repeat("x", 40)
	for width, want := range map[int]string{0: long, 80: "event_id doesn't fit"} {
		var out strings.Builder
		require.NoError(t, printHistory(&console.Console{Out: &out, Width: width}, outputTable, &oncelog.BalanceHistory{Lines: []oncelog.HistoryLine{{
			ID: 20_000_000, EventID: long, Kind: oncelog.UsageLine, Amount: amount, PaidByCredit: amount, Credit: amount, Balance: amount,
		}}}))
		require.Contains(t, out.String(), want)
	}
}

package acceptance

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

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

const createWallet = "meter create wallet -t usage --sum usd --by customer --grants grant"

func TestStatementsAndHistoriesOnTheCommandLine(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want(`publish -t grant {"customer":"acme","usd":50,"expires":"never"}`, cli.ExitGood)
	want(`publish -t usage {"customer":"acme","usd":5}`, cli.ExitGood)
	want(`publish -t usage {"customer":"bolt","usd":7}`, cli.ExitGood)
	want(createWallet, cli.ExitFailed, "--after")
	want(createWallet+" --after last", cli.ExitUsage, "--after")
	want("meter create plain -t usage --after 0", cli.ExitUsage, "needs grants")
	want(createWallet+" --after 1,000", cli.ExitUsage, "1000") // The log is shorter.
	want(createWallet+" --after 0 --json", cli.ExitGood, `"after":0`, `"statements":true`, "forgotten groups")

	require.NotContains(t, want("meter statement wallet --debtors", cli.ExitGood, "(UTC), open", "bolt", "outstanding credit  45"), "acme")
	want("meter statement wallet --month this-month --json", cli.ExitGood, `"closing_credit":"-7"`, `"debts":"7"`)
	want("meter statement wallet -o csv", cli.ExitGood, "month,customer,used,", "can change")
	want("meter statement wallet --month 2020-01", cli.ExitGood, "closed", "no such rows")
	want("meter statement wallet --top 3", cli.ExitUsage, "needs debtors")

	const history = "meter history wallet --where customer=acme"
	want("meter history wallet", cli.ExitUsage, "--where customer=VALUE")
	want(history+"x", cli.ExitGood, "no such events")
	want(history+" --order -id --limit 1 -o csv", cli.ExitGood, ",usage,,,5,5,0,45,45", "continue with --before 2")
	require.NotContains(t, want(history+" --before 2 --json", cli.ExitGood, `"kind":"grant"`), "usage")
	require.NotContains(t, want(history+" --after 1 --json", cli.ExitGood, `"kind":"usage"`), "grant")
	want("erase 2 --yes", cli.ExitGood)
	want(history+" --json", cli.ExitFailed, "statement", "add --partial")
	want(history+" -o csv", cli.ExitFailed, "add --partial")
	require.Regexp(t, `credit +50 +0 +\? +\?\n +brought forward +45\n`, want(history, cli.ExitGood, "up to position 2", "now:"))
	want(history+" --partial -o csv", cli.ExitGood, ",balance,uncertain\n", ",grant,,,50,0,0,,,false\n", "brought forward is 45")
	want(history+" --partial --json", cli.ExitGood, `"missing_through":2,"brought_forward":"45"`, `"paid_by_allowances":"0"}`)
	want("erase 1 --yes", cli.ExitGood)
	require.Regexp(t, `balance\n +brought forward +45\n`, want(history, cli.ExitGood, "now:"))
}

func TestTheListOfMetersExplainsOldAndFailedBalances(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprint(w, `[{"name":"old","topics":["u.*"],"where":["n<4"],"sum":"usd","by":["a,b"],"zone":"Asia/Tokyo",
			"grants":"g","ready":true,"after":7,"statements":false},{"name":"new","grants":"g","failure":"events are missing"}]`)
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
	page, err := os.ReadFile(repository + "/" + document)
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
	steps := findInSection(t, "CHANGELOG.md", "Move a balance to the new rule", "`oncelog ([^`]*)`")
	require.Len(t, steps, 5)
	list, create, showOld, showNew, remove := steps[0], steps[1], steps[2], steps[3], steps[4]
	const usage = ` -t usage --timestamp 2026-01-01 {"customer":"acme","usd":10}`
	want := commandsAtNewNode(t)
	want("publish"+usage, cli.ExitGood) // from before the balance
	want(createWallet, cli.ExitGood)
	want(`publish -t grant {"customer":"acme","usd":30,"expires":"never"}`, cli.ExitGood)
	want("hold --event-id a --limit wallet=0"+usage, cli.ExitGood)

	want(list, cli.ExitGood, "after 1")
	want(create, cli.ExitGood)
	want(createWallet, cli.ExitGood) // a server restarts
	require.Equal(t, want(showOld, cli.ExitGood), want(showNew, cli.ExitGood))
	want("hold --event-id b --limit wallet=0 --limit wallet2=0"+usage, cli.ExitGood)
	want("publish --event-id a"+usage, cli.ExitGood)
	want(strings.Replace(createWallet, "wallet", "wallet2", 1), cli.ExitGood)
	want("hold --event-id c --limit wallet2=0"+usage, cli.ExitGood)
	want("hold --event-id d --limit wallet2=0"+usage, cli.ExitFailed, "over the limit")
	want("publish --event-id b"+usage, cli.ExitGood)
	want(remove+" --yes", cli.ExitGood, "--after 1")
	want("publish --event-id c"+usage, cli.ExitGood)
	want(showNew, cli.ExitGood, "acme,3,30,0,0")
}

func TestTheManualsSchemaKeepsUsageFromCreatingCredit(t *testing.T) {
	t.Parallel()
	schema := findInSection(t, "docs/security.md", "Who can create credit", "```json\n([^`]*)```")[0]
	file := filepath.Join(t.TempDir(), "schema.json")
	require.NoError(t, os.WriteFile(file, []byte(schema), 0o600))
	want := commandsAtNewNode(t)
	want(createWallet+" --topic refund", cli.ExitGood)
	want("schema set usage "+file, cli.ExitGood)
	for amount, status := range map[string]int{`1`: cli.ExitGood, `"0.5"`: cli.ExitGood, `-1`: cli.ExitFailed, `"-1"`: cli.ExitFailed} {
		want(`publish -t usage {"customer":"acme","usd":`+amount+`}`, status)
	}
	want(`publish -t refund {"customer":"acme","usd":-2}`, cli.ExitGood)
	want("meter statement wallet", cli.ExitGood, "including 0.5 that matched no usage")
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
		require.Regexp(t, "(?s)wallet.*partial history.*meter change wallet --protect", said("retention set --max-age 1s "+rule))
	}
	// The log records its own time once a minute, so --max-events takes effect sooner than --max-age.
	good(t, "", "publish", "-t", "usage", `{"customer":"acme","usd":7}`, "--targets="+address)
	good(t, "", "retention", "set", "usage", "--max-events", "1", "--yes", "--targets="+address)
	require.Eventually(t, func() bool {
		stats, err := log.Stats(t.Context(), oncelog.Linearizable)
		return err == nil && stats.Unique == 3 && stats.Retained == 2
	}, 2*time.Minute, 50*time.Millisecond)
	removal := said("meter remove wallet --yes")
	require.Contains(t, removal, "backup")
	require.NotContains(t, removal, "meter create")
	require.Contains(t, said(createWallet+" --after 0"), "backup")
}

func TestMeterCreateWarnsOfTheGrantsThatABalanceLacks(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	good(t, "", "publish", "--topic", "grant", `{"usd":5}`, "--targets", address)
	r := do(t, "", strings.Fields("meter create wallet -t usage --sum usd --grants grant --after 1 --targets "+address)...)
	require.Equal(t, cli.ExitUsage, r.status)
	require.Regexp(t, `(?s)leaves out 1 grant up to position 1.*would reject 1 of 1 recent grant.*--yes`, r.err)
}

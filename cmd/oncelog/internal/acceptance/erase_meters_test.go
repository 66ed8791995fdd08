package acceptance

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestEraseNextToMeters(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create tokens -t usage --by model,customer", cli.ExitGood)
	want("meter create calls -t usage --by model", cli.ExitGood)
	want("meter create tickets -t support --by customer", cli.ExitGood)
	want(`publish -t usage --event-id r1 {"customer":"acme","model":"m"}`, cli.ExitGood)
	want(`publish -t support --event-id t1 {"customer":"acme"}`, cli.ExitGood)
	want(`publish -t usage --event-id r2 --limit calls=0 {"model":"m"}`, cli.ExitFailed)

	want("erase -t usage --meters --yes", cli.ExitUsage, "--meters needs --where")
	want("erase --where customer=acme --since 1h --meters --yes", cli.ExitUsage, "--since")
	want("erase --where customer=acme --meters", cli.ExitUsage, "--yes")
	want("erase --where customer~acme --meters --dry-run", cli.ExitGood, "no meter has rows", "2 events and 0 rows")
	want("erase -t us* --where customer=acme --meters --dry-run", cli.ExitGood,
		"would erase 1 event and 1 row in 1 meter", "the meter calls keeps its totals", "free what holds reserve")
	require.NotRegexp(t, "opposite|credit", want("erase 1 --dry-run", cli.ExitGood, "erasing refunds nothing", "calls, tokens"))
	want("erase --where customer=acme --dry-run", cli.ExitGood, "erasing refunds nothing", "--meters would reset the totals")
	require.NotContains(t, want("erase -t support --where customer=acme --meters --dry-run", cli.ExitGood), "refunds nothing")
	type erasedKey struct {
		ID      uint64
		Topic   string
		EventID string `json:"event_id"`
	}
	type meterRows struct {
		Meter string
		Rows  uint64
	}
	var plan struct {
		Events []erasedKey
		Meters []meterRows
	}
	require.NoError(t, json.Unmarshal([]byte(want("erase --where customer=acme --meters --dry-run --json", cli.ExitGood)), &plan))
	require.Equal(t, []erasedKey{{1, "usage", "r1"}, {2, "support", "t1"}}, plan.Events)
	require.Equal(t, []meterRows{{"tickets", 1}, {"tokens", 1}}, plan.Meters)

	want("erase --where customer=acme --yes", cli.ExitGood,
		"erased 2 events", "keep their rows for customer=acme, unless you add --meters: tickets, tokens")
	want("meter show tokens", cli.ExitGood, "acme")
	want("erase --where customer=acme --meters --yes --reason t-4711", cli.ExitGood, "erased 0 events and 2 rows in 2 meters")
	want("meter show tokens", cli.ExitGood, "no such rows")
	want("meter show calls", cli.ExitGood, "m  ")
	want("erase --where customer=acme --meters --dry-run", cli.ExitGood, "the meter tokens:\nno rows")
	want("erase --expired --yes", cli.ExitGood, "erased the remains of all events that retention has removed")
	const refused = "erased the payloads of all holds and refused events"
	want("erase --refused --yes", cli.ExitGood, refused)
	want("erase -t usage --event-id r2 --yes --wait", cli.ExitGood, refused)
	want("erase -t usage --event-id r3", cli.ExitGood, "add --refused", "erased 0 events")
	want("meter create first -t trial", cli.ExitGood)
	want("publish -t trial --event-id r1 --limit first=0 {}", cli.ExitFailed)
	want("erase -t trial --event-id r1 --yes", cli.ExitGood, refused)
	want("erasures", cli.ExitGood, "forgot 1 row of the meter tickets; t-4711", "purged holds and refused events")
}

func TestForgettingAnIDSparesAnEqualNumber(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	args := func(line string) []string { return strings.Fields(line + " --targets=" + address) }
	good(t, "", args("meter create calls -t usage --by customer")...)
	for _, customer := range []string{"1.1", "1.10", "12000", "12e3", "007"} {
		good(t, "", args(`publish -t usage {"customer":"`+customer+`"}`)...)
	}
	for line, remedy := range map[string]string{
		"erase --where customer=1.10 --meters --yes":     `customer="1.10"`,
		"meter forget calls --where customer=12e3 --yes": `customer="12e3"`,
	} {
		r := do(t, "", args(line)...)
		require.Equal(t, cli.ExitUsage, r.status, line)
		require.Contains(t, r.err, remedy)
	}
	_, err := log.Forget(t.Context(), oncelog.Forgetting{Meter: "calls", Where: []string{"customer=1.10"}})
	require.ErrorContains(t, err, "also forget the rows of 1.1")

	for _, customer := range []string{`"1.10"`, "12000", "007"} {
		require.Contains(t, good(t, "", args("erase --meters --yes --where customer="+customer)...), "erased 1 event and 1 row")
	}
	require.Equal(t, "customer,count\n1.1,1\n'12e3,1\n", good(t, "", args("meter show calls -o csv")...))
}

func TestEraseSaysThatACustomerIsStillActive(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create wallet -t usage --sum usd --by customer,plan --grants grant", cli.ExitGood)
	want(`publish -t grant {"customer":"acme","plan":"a","usd":1250.5,"expires":"never"}`, cli.ExitGood)
	want(`publish -t grant {"customer":"acme","plan":"b","usd":20,"expires":"2200-01-01T00:00:00Z"}`, cli.ExitGood)
	want(`publish -t grant {"customer":"globex","plan":"a","usd":7,"expires":"never"}`, cli.ExitGood)
	want(`publish -t usage --timestamp 2020-01-01T00:00:00Z {"customer":"acme","plan":"c","usd":0.25}`, cli.ExitGood)

	const amounts = "In the balance wallet, customer=acme has a credit of 1,250.5, allowances of 20 and a debt of 0.25."
	want("erase --where customer=acme --meters", cli.ExitUsage, "3 rows in 1 meter. "+amounts+" The latest event was stored ", " ago")
	want("erase --where customer=acme --meters --dry-run", cli.ExitGood, amounts, "The latest event")
	want("erase --where customer=globex --meters", cli.ExitUsage, "has a credit of 7. The")
	require.Equal(t, "erased 3 events and 3 rows in 1 meter", strings.TrimSpace(
		regexp.MustCompile(`(?m)^erased.*`).FindString(want("erase --where customer=acme --meters --yes", cli.ExitGood))))
}

// A row can't lose only the events of some of its topics.
func TestEraseKeepsTheBillOfOtherTopics(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create bill -t usage.* --by customer", cli.ExitGood)
	want(`publish -t usage.chat {"customer":"acme"}`, cli.ExitGood)
	want(`publish -t usage.image {"customer":"acme"}`, cli.ExitGood)
	for _, selector := range []string{"-t usage.chat", "-t usage.c*", "--topics usage.chat"} {
		want("erase "+selector+" --where customer=acme --meters --yes", cli.ExitUsage, "the meter bill", "usage.*")
	}
	want("erase -t usage.chat --where customer=acme --dry-run", cli.ExitGood, "the meter bill keeps its totals")
	want("erase -t usage* --where customer=acme --meters --yes", cli.ExitGood, "erased 2 events and 1 row in 1 meter")
}

func TestTheManualErasesACustomerEverywhere(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create tokens -t usage --by customer", cli.ExitGood)
	want(`publish -t usage {"customer":"acme"}`, cli.ExitGood)
	want(`publish -t stripe.customer.created {"data":{"object":{"id":"cus_NffrFeUfNV2Hib"}}}`, cli.ExitGood)
	want(`publish -t stripe.invoice.paid {"data":{"object":{"customer":"cus_NffrFeUfNV2Hib"}}}`, cli.ExitGood)
	want(`publish -t stripe.invoice.paid {"data":{"object":{"customer":"cus_other"}}}`, cli.ExitGood)

	page, err := os.ReadFile(repository + "/docs/erasing.md")
	require.NoError(t, err)
	for _, step := range regexp.MustCompile(`(?m)^   bin/oncelog (erase .*) --reason`).FindAllStringSubmatch(string(page), -1) {
		want(strings.ReplaceAll(step[1], "'", "")+" --yes", cli.ExitGood)
	}
	require.Equal(t, 1, strings.Count(want("events --json", cli.ExitGood, "cus_other"), "\n"))
	want("meter show tokens", cli.ExitGood, "no such rows")
}

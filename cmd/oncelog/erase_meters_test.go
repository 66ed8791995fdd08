package main

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEraseNextToMeters(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create tokens -t usage --by model,customer", exitGood)
	want("meter create calls -t usage --by model", exitGood)
	want("meter create tickets -t support --by customer", exitGood)
	want(`publish -t usage --event-id r1 {"customer":"acme","model":"m"}`, exitGood)
	want(`publish -t support --event-id t1 {"customer":"acme"}`, exitGood)
	want(`publish -t usage --event-id r2 --limit calls=0 {"model":"m"}`, exitFailed)

	want("erase -t usage --meters --yes", exitUsage, "--meters needs --where")
	want("erase --where customer=acme --since 1h --meters --yes", exitUsage, "--since")
	want("erase --where customer=acme --meters", exitUsage, "--yes")
	want("erase --where customer~acme --meters --dry-run", exitGood, "no meter has rows", "2 events and 0 rows")
	want("erase -t us* --where customer=acme --meters --dry-run", exitGood,
		"would erase 1 event and 1 row in 1 meter", "the meter calls keeps its totals", "free what holds reserve")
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
	require.NoError(t, json.Unmarshal([]byte(want("erase --where customer=acme --meters --dry-run --json", exitGood)), &plan))
	require.Equal(t, []erasedKey{{1, "usage", "r1"}, {2, "support", "t1"}}, plan.Events)
	require.Equal(t, []meterRows{{"tickets", 1}, {"tokens", 1}}, plan.Meters)

	want("erase --where customer=acme --yes", exitGood,
		"erased 2 events", "keep their rows for customer=acme, unless you add --meters: tickets, tokens")
	want("meter show tokens", exitGood, "acme")
	want("erase --where customer=acme --meters --yes --reason t-4711", exitGood, "erased 0 events and 2 rows in 2 meters")
	want("meter show tokens", exitGood, "no such rows")
	want("meter show calls", exitGood, "m  ")
	want("erase --where customer=acme --meters --dry-run", exitGood, "the meter tokens:\nno rows")
	want("erase --expired --yes", exitGood, "erased the remains of all events that retention has removed")
	const refused = "erased the payloads of all holds and refused events"
	want("erase --refused --yes", exitGood, refused)
	want("erase -t usage --event-id r2 --yes --wait", exitGood, refused)
	want("erase -t usage --event-id r3", exitGood, "add --refused", "erased 0 events")
	want("meter create first -t trial", exitGood)
	want("publish -t trial --event-id r1 --limit first=0 {}", exitFailed)
	want("erase -t trial --event-id r1 --yes", exitGood, refused)
	want("erasures", exitGood, "forgot 1 row of the meter tickets; t-4711", "purged holds and refused events")
}

// A row can't lose only the events of some of its topics.
func TestEraseKeepsTheBillOfOtherTopics(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create bill -t usage.* --by customer", exitGood)
	want(`publish -t usage.chat {"customer":"acme"}`, exitGood)
	want(`publish -t usage.image {"customer":"acme"}`, exitGood)
	for _, selector := range []string{"-t usage.chat", "-t usage.c*", "--topics usage.chat"} {
		want("erase "+selector+" --where customer=acme --meters --yes", exitUsage, "the meter bill", "usage.*")
	}
	want("erase -t usage.chat --where customer=acme --dry-run", exitGood, "the meter bill keeps its totals")
	want("erase -t usage* --where customer=acme --meters --yes", exitGood, "erased 2 events and 1 row in 1 meter")
}

func TestTheManualErasesACustomerEverywhere(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create tokens -t usage --by customer", exitGood)
	want(`publish -t usage {"customer":"acme"}`, exitGood)
	want(`publish -t stripe.customer.created {"data":{"object":{"id":"cus_NffrFeUfNV2Hib"}}}`, exitGood)
	want(`publish -t stripe.invoice.paid {"data":{"object":{"customer":"cus_NffrFeUfNV2Hib"}}}`, exitGood)
	want(`publish -t stripe.invoice.paid {"data":{"object":{"customer":"cus_other"}}}`, exitGood)

	page, err := os.ReadFile("../../docs/erasing.md")
	require.NoError(t, err)
	for _, step := range regexp.MustCompile(`(?m)^   bin/oncelog (erase .*) --reason`).FindAllStringSubmatch(string(page), -1) {
		want(strings.ReplaceAll(step[1], "'", "")+" --yes", exitGood)
	}
	require.Equal(t, 1, strings.Count(want("events --json", exitGood, "cus_other"), "\n"))
	want("meter show tokens", exitGood, "no such rows")
}

package acceptance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// shop runs commands at a node that has the balance wallet.
type shop struct {
	*testing.T
	target string
}

// run returns everything that a command prints, as one line.
func (s shop) run(line string, status int, parts ...string) string {
	s.Helper()
	got := do(s.T, "", append(strings.Fields(line), s.target)...)
	printed := strings.Join(strings.Fields(got.err+got.out), " ")
	require.Equal(s, status, got.status, "%s: %s", line, printed)
	for _, part := range parts {
		require.Contains(s, printed, part, line)
	}
	return printed
}

func (s shop) store(topic, id, day, payload string) {
	s.Helper()
	s.run("publish -t "+topic+" --event-id "+id+" --timestamp "+day+" "+payload, cli.ExitGood)
}

// The cases share a node, so each one has its own day.
func TestRefundCatchesMistakes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	shop{t, target}.run("meter create wallet -t usage,batch,refund --sum usd --by customer --grants grant", cli.ExitGood)
	for _, c := range []struct {
		name string
		test func(shop)
	}{
		{"a meter without the charge", shop.createAMeterThatOnlyCountsTheRefund},
		{"a topic without the field", shop.negateAFieldThatATopicLacks},
		{"a manual refund", shop.refundAfterAManualRefund},
		{"an erased charge", shop.refundAnErasedCharge},
		{"an excluded charge", shop.excludeARefundedCharge},
		{"two keys", shop.repeatTheEventID},
		{"a balance without the topic", shop.refundNextToOtherBalances},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(shop{t, target}) })
	}
}

func (s shop) createAMeterThatOnlyCountsTheRefund() {
	s.store("usage", "served", "2026-12-01", `{"customer":"acme","usd":1,"status":200}`)
	s.store("usage", "failed", "2026-12-01", `{"customer":"acme","usd":10,"status":500}`)
	s.run("refund -t usage --event-id failed --yes", cli.ExitGood)

	const pair = "count the refund in event 3, but not its charge (event 2)"
	s.run("meter create new -t usage,refund --sum usd --where status!=500", cli.ExitUsage, pair)
	file := filepath.Join(s.TempDir(), "definitions.toml")
	require.NoError(s, os.WriteFile(file, []byte("[meter.new]\ntopic = ['usage', 'refund']\nsum = 'usd'\nwhere = ['status!=500']\n"), 0o600))
	s.run("apply --dry-run "+file, cli.ExitFailed, pair)
	s.run("meter create new -t usage,refund --sum usd --grants grant --after 2", cli.ExitUsage, pair)
	for _, flags := range []string{"-t refund", "-t usage,refund --where status=200", "-t usage,refund --where status!=500 --grants gift"} {
		require.NotContains(s, s.run("meter create new --sum usd "+flags, cli.ExitGood), "its charge")
		s.run("meter remove new --yes", cli.ExitGood)
	}

	// A service may repeat its definition after a change.
	const create = "meter create new -t usage,refund --sum usd"
	require.NotContains(s, s.run(create, cli.ExitGood), "its charge")
	s.run("meter change new --where status!=500", cli.ExitGood)
	require.NotContains(s, s.run(create, cli.ExitGood), "its charge")
	s.run("meter show new --output csv", cli.ExitGood, "3,1")
	s.run("meter remove new --yes", cli.ExitGood)
}

func (s shop) negateAFieldThatATopicLacks() {
	s.store("usage", "u1", "2026-12-02", `{"customer":"acme","usd":1,"status":500}`)
	s.store("usage", "u2", "2026-12-02", `{"customer":"acme","usd":1}`)
	s.store("batch", "b1", "2026-12-02", `{"customer":"acme","usd":50}`)
	s.store("batch.free", "b2", "2026-12-02", `{"customer":"acme"}`)
	s.run("meter create other -t batch.free,refund --sum images", cli.ExitGood)

	const day = "refund --since 2026-12-02 --until 2026-12-03 "
	s.run(day+"-t usage,batch --where status!=200 --yes", cli.ExitUsage, `no event in the topic "batch" has the field status`)
	s.run(day+"-t usage,bat* --where /payload/status!=200 --yes", cli.ExitUsage, `no event in the topic "batch"`)
	s.run(day+"-t usage,batch --where status=500 --dry-run", cli.ExitGood, "would refund 1 charge")
	s.run(day+"-t usage,batch --where !status --dry-run", cli.ExitGood, "would refund 2 charges")
	s.run(day+"-t usage,batch --where event_id!=u1 --dry-run", cli.ExitGood, "would refund 2 charges")
	s.run(day+"-t usage,batch.free --where status!=200 --dry-run", cli.ExitGood, "would refund 2 charges")
	s.run(day+"-t usage,batch --where status!=200 --where status --dry-run", cli.ExitGood, "would refund 1 charge")
}

func (s shop) refundAfterAManualRefund() {
	for _, id := range []string{"m1", "m2", "m3", "m4"} {
		s.store("usage", id, "2026-12-03", `{"customer":"acme","usd":5}`)
	}
	s.run("refund -t usage --event-id m2 --yes", cli.ExitGood)
	s.store("refund", "m3/cancel", "2026-12-03", `{"customer":"acme","usd":-5}`)
	s.store("refund", "other-customer", "2026-12-03", `{"customer":"bolt","usd":-5}`)
	s.store("refund", "other-time", "2026-12-03T00:00:01Z", `{"customer":"acme","usd":-5}`)
	require.NotContains(s, s.run("refund -t usage --event-id m1 --dry-run", cli.ExitGood), "warning")

	s.store("refund", "ticket-7", "2026-12-03", `{"customer":"acme","usd":-5}`)
	s.store("refund", "ticket-8", "2026-12-03", `{"customer":"acme","usd":-1}`)
	s.run("refund -t usage --event-id m1", cli.ExitUsage, `("ticket-7")`, `("ticket-8")`, "may already refund")
	const day = "refund -t usage --since 2026-12-03 --until 2026-12-04 --yes"
	printed := s.run(day, cli.ExitUsage, "nothing was refunded", "event_id!=ID")
	require.Equal(s, 2, strings.Count(printed, "warning"), printed)
	s.run("refund -t usage --event-id m1 --yes", cli.ExitGood, "refunded 1 charge")
	s.run("refund -t usage --event-id m4 --yes", cli.ExitGood, "refunded 1 charge")
	s.run(day, cli.ExitGood, "refunded 0 charges")
}

func (s shop) refundAnErasedCharge() {
	for _, id := range []string{"e1", "e2", "e3"} {
		s.store("usage", id, "2026-12-04", `{"customer":"acme","usd":5,"status":200}`)
	}
	s.run("refund -t usage --event-id e1 --yes", cli.ExitGood)
	advice := s.run("erase -t usage --event-id e1 --yes", cli.ExitGood)
	s.run("erase -t usage --event-id e2 --yes", cli.ExitGood)
	for _, topics := range []string{"usage", "usage,batch", "us*"} {
		require.NotContains(s, s.run("refund --event-id e1 --yes -t "+topics, cli.ExitGood, "1 already refunded"), "credit")
	}
	s.run("refund -t usage --event-id e2 --yes", cli.ExitFailed, "grant credit")
	require.NotContains(s, s.run("refund -t usage --event-id e3 --until 2026-12-02 --yes", cli.ExitFailed, "no selected event"), "credit")
	require.Contains(s, advice, `"oncelog refund"`)
	require.NotContains(s, advice, "opposite")
}

func (s shop) excludeARefundedCharge() {
	s.store("usage", "x1", "2026-12-07", `{"customer":"acme","usd":5,"status":200} --source api`)
	s.store("usage", "x2", "2026-12-07", `{"customer":"acme","usd":5,"status":500} --source job`)
	const refund = "refund --event-id x1 --yes -t "
	s.run(refund+"usage", cli.ExitGood, "refunded 1 charge")
	for _, flags := range []string{
		"usage --where status=500", "usage --source job", "usage --until 2026-12-07", "usage --before 2", "us* --search 500",
	} {
		require.NotContains(s, s.run(refund+flags, cli.ExitFailed, `no selected event has the event_id "x1"`), "already")
	}
	s.run(refund+"usage --where status=200 --source api", cli.ExitGood, "1 already refunded")
}

func (s shop) repeatTheEventID() {
	s.store("usage", "k1", "2026-12-05", `{"customer":"acme","usd":5}`)
	s.store("usage", "k2", "2026-12-05", `{"customer":"acme","usd":5}`)
	for _, command := range []string{"refund", "erase"} {
		s.run(command+" -t usage --event-id k1 --event-id k2 --yes", cli.ExitUsage, "--event-id", `"k1"`)
		s.run(command+" -t usage --source api --source job --yes", cli.ExitUsage, "--source", `"api"`)
	}
	s.run("refund -t usage --event-id k2 --event-id k2 --yes", cli.ExitGood, "refunded 1 charge")
}

func (s shop) refundNextToOtherBalances() {
	s.run("meter create quota -t usage --sum tokens --by customer --grants pack", cli.ExitGood)
	s.run("meter create minutes -t usage --sum minutes --by customer --grants bundle", cli.ExitGood)
	s.store("usage", "all", "2026-12-06", `{"customer":"acme","usd":5,"tokens":7,"minutes":1}`)
	s.store("usage", "tokens", "2026-12-06", `{"customer":"acme","tokens":7}`)

	s.run("refund -t usage --event-id tokens", cli.ExitFailed, "the balance quota would keep the charge")
	s.run("refund -t usage --event-id all --yes", cli.ExitFailed, "the balance minutes would keep the charge", "refunded 0 charges")
	s.run("refund -t usage --event-id all --yes --to refund", cli.ExitGood, "refunded 1 charge")
	s.run("refund -t usage --event-id all --yes", cli.ExitGood, "1 already refunded")
}

func TestABulkRefundStopsAtAManualRefund(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	s := shop{t, "--targets=" + address}
	s.run("meter create spent -t usage,refund --sum usd --by customer", cli.ExitGood)
	s.store("usage", "a", "2026-12-01", `{"customer":"acme","usd":5}`)
	s.store("usage", "b", "2026-12-01", `{"customer":"bolt","usd":7}`)
	s.store("refund", "ticket-7", "2026-12-01", `{"customer":"acme","usd":-5}`)
	const refund = "refund -t usage --since 2026-12-01 --yes"
	s.run(refund, cli.ExitUsage, `("ticket-7") may already refund event 1 ("a")`, "nothing was refunded")
	s.run("meter show spent -o csv", cli.ExitGood, "acme,2,0", "bolt,1,7")
	s.run(refund+" --where event_id!=a", cli.ExitGood, "refunded 1 charge")
	s.run("meter show spent -o csv", cli.ExitGood, "acme,2,0", "bolt,2,0")

	// An import with dates gives all charges of a day the same timestamp.
	for _, id := range []string{"c", "d", "e"} {
		s.store("usage", id, "2026-12-02", `{"customer":"acme","usd":5}`)
	}
	s.store("refund", "ticket-8", "2026-12-02", `{"customer":"acme","usd":-5}`)
	s.store("refund", "ticket-9", "2026-12-02", `{"customer":"acme","usd":-5}`)
	const day = "refund -t usage --since 2026-12-02 --yes"
	s.run(day, cli.ExitUsage, "one of 3 charges from event 5 to event 7")
	s.run(day+" --where event_id!=c", cli.ExitUsage, "one of 2 charges")
	s.run(day+" --where event_id!=c --where event_id!=d", cli.ExitGood, "refunded 1 charge")
}

func TestAChargeThatIsLeftOutByNameExplainsAManualRefundWhateverElseExcludesIt(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	s := shop{t, "--targets=" + address}
	s.run("meter create spent -t usage,refund --sum usd --by customer", cli.ExitGood)
	s.store("usage", "r0", "2026-12-01", `{"customer":"acme","usd":5,"status":200} --source web`)
	s.store("usage", "r1", "2026-12-01", `{"customer":"acme","usd":5,"status":500} --source job`)
	s.store("usage", "other", "2026-12-01", `{"customer":"bolt","usd":5,"status":200} --source web`)
	s.store("refund", "ticket-7", "2026-12-01", `{"customer":"acme","usd":-5}`)
	for _, filter := range []string{"--where status=500", "--search 500", "--source job"} {
		refund := "refund -t usage --since 2026-12-01 --dry-run " + filter
		s.run(refund, cli.ExitUsage, "nothing was refunded")
		s.run(refund+" --where event_id!=other", cli.ExitUsage, "nothing was refunded")
		s.run(refund+" --where event_id!=r0", cli.ExitGood, "would refund 1 charge")
	}
}

package node

import (
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/raftfsm"
)

func inBatch(event string) string { return strings.Replace(event, `"usage"`, `"batch"`, 1) }

// The requests go to a follower, so the operation and its rejections also travel between nodes.
func TestChangingABalanceThroughTheAPI(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		c := caller{t, aFollower(nodes)}
		c.want("PUT /meters/wallet", walletJSON, 201)
		c.want("POST /publish", grantJSON("credit", 100, forever), 200)
		c.want("POST /publish", inBatch(acmeUses("not billed yet", 50, "")), 200)
		c.want("POST /holds", acmeUses("held", 30, prepaid+`,"holder":"h"`), 200, `"fields":["customer","tokens"]`)

		const change = `{"topics":["usage","batch"],"where":["!free"],"aliases":["tokens=units","tokens=cost.n"]}`
		const revisions = `"revisions":[{"topics":["usage"],"where":["tokens!=13"],"aliases":[],"after":0},` +
			`{"topics":["usage","batch"],"where":["!free"],"aliases":["tokens=units","tokens=cost.n"],"after":2}]`
		c.want("PATCH /meters/wallet", change, 200, revisions)
		for i, n := range nodes {
			caller{t, n.Node}.want("GET /meters/wallet?consistency=stale", "", 200, revisions)
			caller{t, n.Node}.want("POST /publish", inBatch(acmeUses(fmt.Sprint(i), 1, prepaid)), 200, fmt.Sprintf(`"left":{"wallet":"%d"}`, 69-i))
		}
		c.want("PATCH /meters/wallet", change, 200, revisions)
		c.want("PATCH /meters/wallet", `{"topics":["batch","usage"],"protected":true}`, 200, revisions, `"protected":true`)

		c.want("POST /holds", acmeUses("held", 30, prepaid+`,"holder":"h"`), 200, `"fields":["cost.n","customer","tokens","units"]`)
		c.want("POST /publish", usageJSON("held", `{"customer":"acme","tokens":30,"units":"?","cost":{"n":7}}`, ""), 200)
		c.want("POST /publish", usageJSON("free", `{"customer":"acme","tokens":1,"free":true}`, prepaid), 422, "the meter's conditions")
		c.want("POST /publish", strings.Replace(grantJSON("aliased", 5, forever), "tokens", "units", 1), 422, `in the field \"tokens\"`)
		c.want("GET /meters/wallet/totals?held=true", "", 200, `"sum":{"tokens":"10"}`, `"balance":"90"`, `"held":{"tokens":"0"}`, `"skipped":[]`)

		// Services repeat the definition that they know.
		current := strings.Replace(walletJSON, `["usage"],"where":["tokens!=13"]`, `["batch","usage"],"where":["!free"]`, 1)
		withAliases := func(definition, aliases string) string { return `{"aliases":` + aliases + `,` + definition[1:] }
		for _, definition := range []string{walletJSON, current, withAliases(current, `["tokens=units","tokens=cost.n"]`)} {
			c.want("PUT /meters/wallet", definition, 200, revisions, `"protected":true`)
		}
		c.want("PUT /meters/wallet", withAliases(current, `["tokens=n"]`), 409, `aliases is`, "oncelog meter change")
		c.want("PUT /meters/wallet", withAliases(walletJSON, `["tokens=units","tokens=cost.n"]`), 409)

		require.NotContains(t, c.want("PATCH /meters/wallet", `{"where":[],"aliases":[]}`, 200, `"where":[],"aliases":[],"after":6}]`),
			`"grants":"grant","after":0,"aliases"`)
	})
}

func TestAChangeThatIsImpossibleOrHasNoEffectWritesNothing(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, walletMeter, tokensMeter)
	c.want("PUT /meters/tokens/thresholds", `{"notices":"billing","total":[5]}`, 200)
	index := c.n.group.FSM.LastChangeForChecks()
	for body, reason := range map[string]string{
		`{"topics":["batch"]}`:             `must still select \"usage\"`,
		`{"topics":[]}`:                    "at least one topic",
		`{"topics":["usage","a*b"]}`:       "a * at its end",
		`{"topics":["usage","gr*"]}`:       "each grant would also be usage",
		`{"topics":null}`:                  "must be an array of strings",
		`{"where":["note~x"]}`:             "can't use ~",
		`{"where":["status=>4"]}`:          "isn't an operator",
		`{"where":["plan='pro'"]}`:         "quotes",
		`{"aliases":["customer=account"]}`: "keep sending any other field",
		`{"aliases":["units=tokens"]}`:     "put the meter's own name first",
		`{"aliases":["units"]}`:            "as in usd=cost",
		`{"aliases":["tokens= units"]}`:    "as in usd=cost",
		`{"aliases":["tokens=source"]}`:    "write payload.source",
		`{"aliases":["tokens=items[].n"]}`: "only conditions",
		`{"aliases":["tokens=timestamp"]}`: "isn't a field",
		`{"protected":"yes"}`:              "true or false",
		`{"protected":true,"sum":"units"}`: "add an alias",
		`{"by":["account"]}`:               "keep sending the old fields",
		`{"window":"day"}`:                 "create a second meter",
		`{"keep":"2d"}`:                    "/keep",
		`{"protect":true}`:                 "is not a field",

		`{"aliases":["tokens=payload.tokens"]}`:                            "already has this name",
		`{"aliases":["tokens=n","tokens=/payload/n"]}`:                     "already has this name",
		`{"aliases":[` + strings.Repeat(`"tokens=n",`, 8) + `"tokens=n"]}`: "at most 8",
	} {
		c.want("PATCH /meters/wallet", body, 422, reason)
	}
	c.want("PATCH /meters/tokens", `{"topics":["*"]}`, 422, "its own notices")
	c.want("PATCH /meters/other", `{"protected":true}`, 404)
	c.want("PUT /meters/other", `{"topics":["usage"],"aliases":["tokens=units"]}`, 422, "isn't the meter's sum")
	c.want("PUT /meters/wallet", `{"aliases":["tokens=units"],`+walletJSON[1:], 409)
	for _, same := range []string{`{}`, `{"topics":["usage","usage"],"where":["tokens!=13"],"aliases":[],"protected":false}`} {
		require.NotContains(t, c.want("PATCH /meters/wallet", same, 200), "revisions")
	}
	require.Equal(t, index, c.n.group.FSM.LastChangeForChecks())
	require.Equal(t, raftfsm.KindThresholds, latestKindOf(c.n))
}

func TestNoRequestRemovesAProtectedMeter(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, tokensMeter)
	c.want("POST /publish/batch", batchJSON(acmeUses("1", 5, ""), usageJSON("2", `{"customer":"bolt","tokens":1}`, "")), 200)
	require.NotContains(t, c.want("PATCH /meters/tokens", `{"protected":true}`, 200, `"protected":true`), "revisions")

	c.want("DELETE /meters/tokens", "", 409, `"code":"refused"`, "oncelog meter change tokens --protect=false")
	c.want("DELETE /meters/tokens?force=true", "", 400)
	c.want("DELETE /meters/tokens/totals", "", 400)
	require.NotContains(t, c.want("PUT /meters/tokens", `{"topics":["other"]}`, 409), "remove")
	require.ErrorIs(t, c.n.meters.RemoveMeter(t.Context(), "tokens"), oncelog.ErrRefused)
	// This is a removal that has passed its node's check just before the protection.
	_, err := c.n.asCluster().Propose(t.Context(), raftfsm.NewRemoveMeter(1))
	require.ErrorIs(t, err, raftfsm.ErrMeterProtected)

	c.want("POST /erasures", `{"ids":[1,2]}`, 200)
	c.want("DELETE /meters/tokens/totals?where=customer=bolt", "", 200, `"forgotten":1`)
	c.want("PUT /meters/tokens/keep", `{"keep":"100y"}`, 200, `"protected":true`)
	c.want("PUT /meters/tokens/thresholds", `{"notices":"billing","total":[9]}`, 200, `"protected":true`)
	c.want("PATCH /meters/tokens", `{"where":[]}`, 200, `"protected":true`)
	c.want("DELETE /meters/tokens", "", 409)
	c.want("GET /meters/tokens/totals", "", 200, `"sum":{"tokens":"5"}`)

	c.want("PATCH /meters/tokens", `{"protected":false}`, 200)
	c.want("DELETE /meters/tokens", "", 204)
}

func TestAnEventOnItsWayFollowsTheNewRevision(t *testing.T) {
	t.Parallel()
	n, ctx := nodeWithMeters(t, tokensMeter).n, t.Context()
	events := []oncelog.Event{usageEvent("excluded", "bolt", 1, "9"), usageEvent("fits both", "acme", 1, "9")}
	limits, err := n.meters.Check(ctx, events, true)
	require.NoError(t, err)
	useChange(t, n, "tokens", oncelog.MeterChange{Where: []string{"customer!=bolt"}})
	pieces, receipts := ingest.SplitLimited(events, limits.Limits, time.Now().Add(time.Minute)), ingest.NewReceipts(events)
	require.NoError(t, n.take(pieces, n.proposer.Reserve))
	outcomes, err := n.proposer.Send(ctx, pieces)
	require.NoError(t, err)
	for i := range receipts {
		ingest.SetOutcome(&receipts[i], outcomes[i])
		limits.Complete(&receipts[i], i, &outcomes[i])
	}
	require.ErrorContains(t, receipts[0].Err(), "was removed or changed")
	require.NoError(t, receipts[1].Err())
	require.Equal(t, "tokens=1", receipts[1].Totals.String())
}

// The caller's plan checks the token's topics, so it must see every topic that the rows contain.
func TestAReadStartsOverIfItsMeterChanges(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	ctx, topics, checked := t.Context(), []string{"usage"}, []int(nil)
	check := func(m *oncelog.Meter) {
		if checked = append(checked, len(m.Topics)); len(checked)%2 == 0 {
			return
		}
		e := usageEvent("1", "acme", 1, "")
		e.Topic = fmt.Sprint("added", len(topics))
		topics = append(topics, e.Topic)
		useChange(t, b.Node, "wallet", oncelog.MeterChange{Topics: topics})
		b.book(e)
	}
	require.NoError(t, b.meters.ReadMeter(ctx, "wallet", oncelog.Linearizable,
		func(m *oncelog.Meter, _ *time.Location) (q oncelog.MeterQuery, _ error) { check(m); return q, nil },
		func(oncelog.Totals, iter.Seq[oncelog.Row]) error { return nil }))
	require.NoError(t, b.meters.ReadStatement(ctx, "wallet", oncelog.Linearizable,
		func(m *oncelog.Meter, _ *time.Location) (q oncelog.StatementQuery, _ error) { check(m); return q, nil },
		func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error { return nil }))
	require.NoError(t, b.meters.ReadHistory(ctx, "wallet", oncelog.Linearizable,
		func(m *oncelog.Meter, _ *time.Location) (oncelog.HistoryQuery, error) {
			check(m)
			return oncelog.HistoryQuery{Where: []string{"customer=acme"}}, nil
		},
		func(h oncelog.BalanceHistory) error { require.Len(t, h.Lines, 3); return nil }))
	require.Equal(t, []int{1, 2, 2, 3, 3, 4}, checked)
}

func TestAHistoryOnlyMissesEventsThatTheBalanceHasRead(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	use := func(topic, id, payload string) oncelog.Event {
		e := usageEvent(id, "acme", 0, "")
		e.Topic, e.Payload = topic, []byte(`{"customer":"acme",`+payload+`}`)
		return e
	}
	b.book(grantEvent("credit", 100, forever), use("usage", "2", `"tokens":2,"units":20`), use("usage", "3", `"tokens":13`))
	b.book(use("batch", "4", `"tokens":4`), use("batch", "5", `"tokens":5`))
	useChange(t, b.Node, "wallet", oncelog.MeterChange{Topics: []string{"usage", "batch"}, Where: []string{}, Aliases: []string{"tokens=units"}})
	b.book(use("batch", "6", `"tokens":60,"units":6`), use("usage", "7", `"tokens":13`))
	describe := func(q oncelog.HistoryQuery) string {
		h, err := b.history("acme", q)
		require.NoError(t, err)
		text := fmt.Sprintf("after %d:", h.MissingThrough)
		for _, line := range h.Lines {
			text += fmt.Sprintf(" %d:%s=%s", line.ID, line.Amount, line.Credit)
		}
		return text
	}
	b.erase(4)
	require.Equal(t, "after 0: 1:100=100 2:2=98 6:6=92 7:13=79", describe(oncelog.HistoryQuery{}))
	b.erase(1)
	require.Equal(t, "after 1: 2:2=98 6:6=92 7:13=79", describe(oncelog.HistoryQuery{Partial: true}))
	b.erase(6)
	require.Equal(t, "after 6: 2:2= 7:13=79", describe(oncelog.HistoryQuery{Partial: true}))
}

func TestANewMeterCountsEarlierEventsWithItsAliases(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t)
	c.want("POST /publish/batch", batchJSON(usageJSON("1", `{"usd":1,"ms":5}`, ""), usageJSON("2", `{"usd":9,"cost":2,"took":7}`, "")), 200)
	const aliases = `"aliases":["usd=cost","ms=took"]`
	c.want("PUT /meters/plain", `{"topics":["usage"],"sum":"usd","also":{"max":["usd","ms"]},`+aliases+`}`, 201, aliases)
	c.want("PUT /meters/built", `{"topics":["usage"],"sum":"usd","grants":"grant","after":0,"aliases":["usd=cost"]}`, 201)
	awaitMeter(t, c.n, "plain")
	awaitMeter(t, c.n, "built")
	c.want("GET /meters/plain/totals?also=true", "", 200, `"sum":{"usd":"3"}`, `"max":{"usd":"2","ms":"7"}`, `"skipped":[]`)
	c.want("GET /meters/built/totals", "", 200, `"credit":"-3"`)
	require.NotContains(t, c.want("PUT /meters/plain", `{"topics":["usage"],"sum":"usd","also":{"max":["usd","ms"]}}`, 200, aliases), "revisions")
	require.Equal(t, raftfsm.KindChanges, latestKindOf(c.n))
}

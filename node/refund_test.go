package node

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// till is a node on a test clock, whose charges get refunded through the API.
type till struct{ caller }

func atTill(t *testing.T, test func(c till)) {
	t.Helper()
	t.Parallel()
	inBubble(t, func(t *testing.T) { test(till{caller{t, startReady(t, nodeWithTestClock(t, "alone"))}}) })
}

const (
	refundableTopics = `"topics":["usage","refund"],`
	dollarWallet     = refundableTopics + `"sum":"usd","by":["customer"],"grants":"grant"`
	tenDollars       = `{"customer":"acme","usd":10}`
)

// scriptKey returns the event_id that the scripts of version 0.10.0 give the refund of an event in usage.
func scriptKey(id string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte("usage\n"+id))) }

func (c till) define(name, members string) {
	c.t.Helper()
	c.want("PUT /meters/"+name, "{"+members+"}", 201)
	awaitMeter(c.t, c.n, name)
}

func (c till) store(topic, id, payload string) {
	c.t.Helper()
	_, err := c.n.publishWebhook(c.t.Context(), oncelog.Event{
		Topic: topic, EventID: id, Source: "api", Timestamp: time.Date(2040, 1, 15, 0, 0, 0, 7, time.UTC), Payload: []byte(payload),
	})
	require.NoError(c.t, err)
}

func (c till) refund(id string, status int, parts ...string) string {
	c.t.Helper()
	return c.refundTo("refund", id, status, parts...)
}

// refundTo also checks that a dry run predicts the response, and that only the status "stored" stores anything.
func (c till) refundTo(to, id string, status int, parts ...string) string {
	c.t.Helper()
	body, last := fmt.Sprintf(`{"topic":"usage","event_id":%q,"to":%q`, id, to), c.n.group.Store.LastID()
	predicted := c.want("POST /refunds", body+`,"dry_run":true}`, status)
	require.Equal(c.t, last, c.n.group.Store.LastID())
	got := c.want("POST /refunds", body+"}", status, parts...)
	require.Equal(c.t, predicted, strings.NewReplacer(`"stored"`, `"refundable"`, fmt.Sprintf(`"id":%d,`, last+1), "").Replace(got))
	require.Equal(c.t, strings.Contains(got, `"stored"`), c.n.group.Store.LastID() > last)
	return got
}

func TestARefundRepaysEachBalanceOnce(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.define("quota", refundableTopics+`"sum":"tokens","by":["customer"],"grants":"grant.tokens"`)
		c.store("grant", "plan", `{"customer":"acme","usd":6,"expires":"2040-02-01T00:00:00Z"}`)
		c.store("usage", "r1", `{"customer":"acme","usd":10,"tokens":1000}`)
		require.NoError(c.t, c.n.config.TestClock.Advance(c.t.Context(), 60*24*time.Hour))

		rest := `","topic":"refund","event_id":"` + scriptKey("r1") + `","id":3,"amounts":{"quota":"1000","wallet":"10"}}`
		c.refund("r1", 200, `{"status":"stored`+rest)
		c.want("POST /refunds", `{"topic":"usage","event_id":"r1"}`, 200, `{"status":"duplicate`+rest)
		c.want("GET /meters/wallet/totals?where=customer=acme", "", 200, `"credit":"0"`, `"used":"0"`)
		c.want("GET /meters/quota/totals?where=customer=acme", "", 200, `"credit":"0"`)
	})
}

func TestARefundHasOnlyWhatTheMetersNeed(t *testing.T) {
	atTill(t, func(c till) {
		const wide = "1234567890123456789012345678901234567890.0000000000000000000000000000000000000001"
		for i, want := range []struct{ meter, original, change, refund string }{
			{`"sum":"data.usd","by":["data.customer"]`, `{"data":{"prompt":"Hi","customer":"a","usd":5}}`, "", `{"data":{"customer":"a","usd":-5}}`},
			{`"sum":"data.usd","where":["data"]`, `{"data":{"prompt":"Hi","usd":"0.50"}}`, "", `{"data":{"usd":"-0.5"}}`},
			{`"sum":"usd","by":["customer","project"]`, `{"customer":"a","custom":1,"usd":5}`, "", `{"customer":"a","usd":-5}`},
			{`"sum":"usd","by":["source"]`, `{"source":"other","usd":` + wide + `}`, "", `{"usd":-` + wide + `}`},
			{`"sum":"/payload/a~1b/1/usd"`, `{"a/b":[{"usd":1},{"usd":2e1},3]}`, "", `{"a/b":[null,{"usd":-20}]}`},
			{`"sum":"a.b","where":["m[].role=user"]`, `{"a.\u0062":1,"m":[{"role":"user","text":"Hi"}]}`, "", `{"a.b":-1,"m":[{"role":"user"}]}`},
			{`"sum":"usd","also":{"sum":["margin"],"max":["ms"]}`, `{"usd":5,"margin":-1,"ms":80}`, "", `{"usd":-5,"margin":1}`},
			{`"sum":"usd","aliases":["usd=cost"]`, `{"usd":5,"cost":7}`, "", `{"cost":-7}`},
			{`"sum":"usd","aliases":["usd=cost"]`, `{"cost":7}`, `"aliases":[]`, `{"usd":-7}`},
			{`"sum":"usd","aliases":["usd=cost"]`, `{"usd":5,"cost":7}`, `"aliases":[]`, `{"usd":-7}`},
			{`"sum":"usd"`, `{"usd":5,"cost":7}`, `"aliases":["usd=cost"]`, `{"usd":-5}`},
			{`"sum":"usd"`, `{"usd":5,"status":500}`, `"where":["status!=500"]`, `{"usd":-5}`},
		} {
			name := fmt.Sprint("case", i)
			c.store("usage", name+"/sample", want.original) // Otherwise, the fields of other cases would look misspelled.
			c.define(name, `"topics":["usage","`+name+`"],`+want.meter)
			c.store("usage", name, want.original)
			c.want("PATCH /meters/"+name, "{"+want.change+"}", 200)
			require.NotContains(c.t, c.refundTo(name, name, 200, `"stored"`), "warnings")
			c.want("GET /events?topic="+name, "", 200, `"timestamp":"2040-01-15T00:00:00.000000007Z","source":"api","payload":`+want.refund)
		}
	})
}

func TestARefundNeverCreditsAnotherProduct(t *testing.T) {
	atTill(t, func(c till) {
		c.define("chat", `"topics":["usage","refund*"],"sum":"usd","by":["customer"]`)
		c.define("images", `"topics":["images","refund"],"sum":"usd","by":["customer"],"where":["product!=chat"]`)
		c.store("usage", "r1", tenDollars)
		c.refund("r1", 422, "the meter images doesn't have this charge", "separate topic")
		c.refundTo("refund.chat", "r1", 200, `"amounts":{"chat":"10"}}`)
		c.refund("r1", 200, `"duplicate","topic":"refund.chat"`)

		c.store("usage", "r2", `{"customer":"acme","usd":3,"product":"chat"}`)
		c.refund("r2", 200, `"amounts":{"chat":"3"}}`)
		c.want("GET /meters/images/totals", "", 200, `"rows":[]`)
	})
}

func TestReportsDoNotBlockRefunds(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.define("refunds", `"topics":["refund"],"sum":"usd"`)
		c.store("usage", "r1", tenDollars)
		c.refund("r1", 200, `"amounts":{"wallet":"10"}}`)
		c.want("GET /meters/refunds/totals", "", 200, `"usd":"-10"`)

		c.define("topics", `"topics":["*"],"sum":"usd","by":["topic"]`)
		c.store("usage", "r2", tenDollars)
		c.refund("r2", 422, "the meter topics", "add topic!=refund")
		c.want("PATCH /meters/topics", `{"where":["usd","topic != refund"]}`, 200)
		c.refund("r2", 200, `"amounts":{"wallet":"10"}}`)

		c.store("usage", "r3", tenDollars)
		c.want("PATCH /meters/wallet", `{"where":["topic!=refund"]}`, 200)
		require.NotContains(c.t, c.refund("r3", 422, "the conditions of the meter wallet"), "topic!=")
	})
}

func TestEarlierRefundsCount(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", `"topics":["usage","batch","refund"],"sum":"usd","by":["customer"],"grants":"grant"`)
		const back = `{"customer":"acme","usd":"-10"}`
		for id, key := range map[string]oncelog.Key{
			"a": {Topic: "refund", EventID: scriptKey("a")}, "b": {Topic: "usage", EventID: "b/cancel"},
			"c": {Topic: "usage", EventID: "/refund/c"}, "d": {Topic: "refund", EventID: "/refund/d"},
		} {
			c.store("usage", id, tenDollars)
			c.store(key.Topic, key.EventID, back)
			c.refund(id, 200, `"duplicate"`, key.EventID, `"amounts":{"wallet":"10"}}`)
			c.want("POST /erasures", fmt.Sprintf(`{"ids":[%d]}`, c.n.group.Store.LastID()), 200)
			gone := c.refund(id, 200, `"duplicate"`)
			require.NotContains(c.t, gone, "amounts")
			require.Equal(c.t, id == "b", strings.Contains(gone, "refund_differs"), "only b/cancel may have been a charge")
		}
		for id, payload := range map[string]string{"part": `{"customer":"acme","usd":-4}`, "other": `{"customer":"bolt","usd":-10}`} {
			c.store("usage", id, tenDollars)
			c.store("usage", id+"/cancel", payload)
			c.refund(id, 200, `"duplicate"`, `"refund_differs"`, "in the meter wallet")
		}
		c.refund("part", 200, `"amounts":{"wallet":"4"}`)
		c.refund("part/cancel", 422, `"negative_charge"`)

		// These keys only look like those of its refund.
		c.store("usage", "order", tenDollars)
		c.store("usage", "order/cancel", tenDollars)
		c.store("batch", "order", tenDollars)
		c.store("batch", "order/cancel", back)
		c.refund("order", 200, `"stored"`)

		longest := strings.Repeat("x", oncelog.MaxNameBytes)
		c.store("usage", longest, tenDollars)
		c.refund(longest, 200, `"stored"`)
	})
}

func TestADoubtfulDuplicateHasAWarning(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.define("plain", refundableTopics+`"sum":"tokens"`)
		const back = `{"customer":"acme","usd":-10}`
		// This is what remains if the key of a refunded charge expires, and is used again.
		c.store("refund", scriptKey("reused"), back)
		c.store("usage", "reused", tenDollars)
		c.refund("reused", 200, `"duplicate"`, `"refund_differs"`, "is older than the charge")
		c.want("POST /erasures", `{"ids":[1]}`, 200)
		c.refund("reused", 200, "is older than the charge")

		c.store("usage", "overtaken/cancel", back)
		c.store("usage", "overtaken", tenDollars)
		require.NotContains(c.t, c.refund("overtaken", 200, `"duplicate"`), "warnings")

		cancelAtAnotherTime := func(id, payload string) {
			_, err := c.n.publishWebhook(c.t.Context(), oncelog.Event{
				Topic: "usage", EventID: id + "/cancel", Source: "api", Timestamp: endOfMarch, Payload: []byte(payload),
			})
			require.NoError(c.t, err)
		}
		c.store("usage", "r1", tenDollars)
		cancelAtAnotherTime("r1", back)
		c.refund("r1", 200, `"refund_differs"`, "in the balance wallet", "another timestamp")
		c.store("usage", "r2", `{"tokens":5}`)
		cancelAtAnotherTime("r2", `{"tokens":-5}`)
		require.NotContains(c.t, c.refund("r2", 200, `"duplicate"`), "warnings")
		cancelAtAnotherTime("r3", `{"tokens":-5}`)
		c.store("usage", "r3", `{"tokens":5}`)
		c.refund("r3", 200, "is older than the charge")
	})
}

func TestAFreeRequestIsNoRefund(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet+`,"where":["!test"]`)
		c.store("usage", "order", tenDollars)
		c.store("usage", "order/cancel", `{"customer":"acme","usd":0}`)
		c.refund("order", 200, `"stored"`)
		c.store("usage", "r1", tenDollars)
		c.store("usage", "r1/cancel", `{"customer":"acme","usd":-10,"test":true}`)
		c.refund("r1", 200, `"duplicate"`, `"refund_differs"`)
	})
}

func TestOnlyWhatWasCountedIsRefunded(t *testing.T) {
	atTill(t, func(c till) {
		c.store("usage", "early", tenDollars)
		c.refund("early", 422, "no meter with a sum has both")
		c.define("wallet", dollarWallet+`,"where":["status!=500"]`)
		c.store("usage", "failed", `{"customer":"acme","usd":10,"status":500}`)
		c.want("PATCH /meters/wallet", `{"where":[]}`, 200)
		c.store("usage", "free", `{"customer":"acme","usd":0}`)
		c.store("usage", "overlong", `{"usd":1,"customer":"`+strings.Repeat("x", 256)+`"}`)
		c.store("usage", "forgotten", `{"customer":"bolt","usd":10}`)
		c.want("DELETE /meters/wallet/totals?where=customer=bolt", "", 200)
		c.refund("forgotten", 422, `"no_charge"`)
		c.store("usage", "returned", `{"customer":"bolt","usd":10}`)
		for _, id := range []string{"early", "failed", "free", "overlong", "forgotten"} {
			c.refund(id, 422, `"no_charge"`)
		}

		c.define("hourly", refundableTopics+`"sum":"usd","window":"hour","keep":"2h"`)
		c.refund("early", 422, "the meter wallet doesn't have this charge")
		require.NoError(c.t, c.n.config.TestClock.Advance(c.t.Context(), 24*time.Hour))
		c.refund("returned", 200, `"amounts":{"wallet":"10"}}`)

		c.define("plain", refundableTopics+`"sum":"tokens","by":["customer"]`)
		c.store("usage", "both", `{"customer":"acme","usd":10,"tokens":5}`)
		c.want("DELETE /meters/plain/totals?where=customer=acme", "", 200)
		c.refund("both", 422, "the meter plain has forgotten this charge")
	})
}

func TestARefundSaysWhyItFails(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.store("usage", "r1", `{"customer":"acme","usd":10,"status":500}`)
		c.refund("r2", 404, "no stored event")
		c.refundTo("usage", "r1", 422, `"pointer":"/to"`)
		c.refundTo("", "r1", 422, `"pointer":"/to"`)
		c.refundTo("grant", "r1", 422, "has a balance's grants")
		c.want("POST /refunds", `{"topic":"","event_id":"r1"}`, 422, `"must not be empty"`)
		c.want("POST /refunds", `{"topic":"usage","event_id":"r1","dryrun":true}`, 422, "/dryrun")
		c.want("POST /refunds?dry_run=true", `{"topic":"usage","event_id":"r1"}`, 400)
		c.want("POST /refunds\nContent-Type: ", `{"topic":"usage","event_id":"r1"}`, 415)

		for _, condition := range []string{"status=200", "usd>0", "topic=usage"} {
			c.want("PATCH /meters/wallet", `{"where":["`+condition+`"]}`, 200)
			c.refund("r1", 422, "the conditions of the meter wallet")
		}
		c.want("PATCH /meters/wallet", `{"where":[]}`, 200)
		c.want("PUT /schemas?topic=refund", `{"required":["reason"]}`, 200)
		c.refund("r1", 422, "not a valid refund: /payload", "reason")
		c.want("DELETE /schemas?topic=refund", "", 200)

		c.define("topics", `"topics":["*"],"sum":"usd","by":["topic"]`)
		c.refund("r1", 422, "the meter topics would count the refund in another group")
		c.want("DELETE /meters/topics", "", 204)
		require.NotContains(c.t, c.want("GET /cluster", "", 200), "rejections", "no event was lost")

		c.want("POST /publish", strings.Replace(usageJSON(scriptKey("r1"), tenDollars, `,"limits":{"wallet":0}`), "usage", "refund", 1), 402)
		c.refund("r1", 422, "was refused")

		old, err := meter.Define(&oncelog.Meter{Name: "old", Topics: []string{"usage", "refund"}, Sum: "usd", Grants: "old"})
		require.NoError(c.t, err)
		_, err = c.n.asCluster().Propose(c.t.Context(), raftfsm.NewCreateMeter(old))
		require.NoError(c.t, err)
		c.store("usage", "r2", tenDollars)
		c.refund("r2", 422, "the balance old follows the rules of version 0.5.0")
		c.want("GET /meters/old/totals?usage=true", "", 409, "has no usage by period")
		c.want("DELETE /meters/old", "", 204)

		// No virtual time passes until the refund, so the leader hasn't begun to count.
		counting, err := meter.Define(&oncelog.Meter{Name: "new", Topics: []string{"*"}, Sum: "usd"})
		require.NoError(c.t, err)
		_, err = c.n.asCluster().Propose(c.t.Context(), raftfsm.NewCreateMeter(counting))
		require.NoError(c.t, err)
		// A client would retry until the meter is ready.
		refund := oncelog.RefundBatch{Keys: []oncelog.Key{{Topic: "usage", EventID: "r2"}}}
		_, err = c.n.service().RefundAs(c.t.Context(), refund, func(*oncelog.Meter) error { return nil })
		require.ErrorIs(c.t, err, oncelog.ErrNotReady)
	})
}

func TestRefundsOutliveTheirEventsAndKeys(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		for _, id := range []string{"erased", "removed", "refunded", "kept"} {
			c.store("usage", id, tenDollars)
		}
		c.refund("refunded", 200)
		c.refund("kept", 200)
		c.want("POST /erasures", `{"ids":[1]}`, 200)
		removeEvents(c.t, c.n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 1})
		c.refund("erased", 410, `"code":"erased"`, "grant credit")
		c.refund("removed", 410, `"code":"trimmed"`)
		c.refund("refunded", 200, `"duplicate"`, `"amounts":{"wallet":"10"}}`)

		era := make([]oncelog.Event, 10_000) // Fewer keys wouldn't expire.
		for i := range era {
			era[i] = usageEvent(strconv.Itoa(i), "acme", 0, "")
			era[i].Topic = "refund"
		}
		_, err := c.n.service().PublishWebhook(c.t.Context(), era)
		require.NoError(c.t, err)
		const day = 24 * time.Hour
		require.NoError(c.t, c.n.service().SetRetention(c.t.Context(), oncelog.RetentionRule{Topic: "refund", MaxAge: day, KeepKeys: 2 * day}))
		for range 3 {
			require.NoError(c.t, c.n.config.TestClock.Advance(c.t.Context(), 10*day))
		}
		c.refund("kept", 422, `"pointer":"/timestamp"`)
	})
}

func TestARefundRevealsNothingToATokenThatMayNotRead(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		config := testNode(t, "alone")
		config.Security.SecretFile = filepath.Join(t.TempDir(), "secret")
		_, err := security.Create(config.Security.SecretFile)
		require.NoError(t, err)
		c := till{caller{t, startReady(t, config)}}
		root, err := c.n.Client()
		require.NoError(t, err)
		defer root.Close()
		create := func(m oncelog.Meter) {
			_, err := root.CreateMeter(t.Context(), m)
			require.NoError(t, err)
		}
		// ask returns the different responses that a token gets for some events.
		ask := func(can []access.Right, topics, ids string) map[string]bool {
			token, err := root.CreateToken(t.Context(), access.Settings{Name: "t", Can: can, Topics: strings.Fields(topics)})
			require.NoError(t, err)
			log, err := c.n.Client(client.WithToken(token.Text))
			require.NoError(t, err)
			defer log.Close()
			responses := make(map[string]bool)
			for id := range strings.FieldsSeq(ids) {
				for _, dryRun := range []bool{true, false} {
					receipt, err := log.Refund(t.Context(), oncelog.Refund{Key: oncelog.Key{Topic: "usage", EventID: id}, DryRun: dryRun})
					responses[fmt.Sprint(receipt.Amounts, receipt.Warnings, err)] = true
					results, err := log.RefundBatch(t.Context(), oncelog.RefundBatch{Keys: []oncelog.Key{{Topic: "usage", EventID: id}}, DryRun: dryRun})
					result := oncelog.RefundResult{Err: err}
					if err == nil {
						result = results[0]
					}
					responses[fmt.Sprint(result.Receipt.Amounts, result.Receipt.Warnings, result.Err)] = true
				}
			}
			return responses
		}
		create(oncelog.Meter{Name: "wallet", Topics: []string{"usage", "refund", "hidden"}, Sum: "usd", Grants: "grant"})
		for _, id := range []string{"erased", "charged", "canceled", "later"} {
			c.store("usage", id, tenDollars)
		}
		c.store("hidden", "canceled/cancel", `{"usd":-10}`)
		_, err = root.Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}})
		require.NoError(t, err)

		both := []access.Right{access.Publish, access.Read}
		forbidden := map[string]bool{`map[] [] the token "t" may not make this refund: it must be allowed to publish to "refund", ` +
			`and to read "usage" and the topics and grants of each affected meter`: true}
		const stored, allTopics = "erased charged canceled", "usage refund hidden grant"
		require.Equal(t, forbidden, ask(both[:1], allTopics, stored+" unknown"))
		require.Equal(t, forbidden, ask(both, "refund hidden grant", stored+" unknown"))
		require.Equal(t, forbidden, ask(both, "usage hidden grant", stored+" unknown"))
		require.Equal(t, forbidden, ask(both, "usage refund grant", stored))
		require.Equal(t, forbidden, ask(both, "usage refund hidden", stored))
		require.EqualValues(t, 5, c.n.group.Store.LastID())

		refunded := map[string]bool{"map[wallet:10] [] <nil>": true}
		create(oncelog.Meter{Name: "unaffected", Topics: []string{"secret", "refund"}, Sum: "tokens"})
		require.Equal(t, refunded, ask(both, allTopics, "charged canceled"))
		create(oncelog.Meter{Name: "obstacle", Topics: []string{"secret", "refund"}, Sum: "usd"})
		require.Equal(t, forbidden, ask(both, allTopics, "later"))
		require.Equal(t, refunded, ask(both, allTopics, "charged"))

		limited, err := root.CreateToken(t.Context(), access.Settings{Name: "limited", Can: both, Rate: 5})
		require.NoError(t, err)
		log, err := c.n.Client(client.WithToken(limited.Text))
		require.NoError(t, err)
		defer log.Close()
		batch := oncelog.RefundBatch{Keys: slices.Repeat([]oncelog.Key{{Topic: "usage", EventID: "charged"}}, 100)}
		_, err = log.RefundBatch(t.Context(), batch)
		require.ErrorIs(t, err, oncelog.ErrTooLarge, "the token's other requests would wait for 19 s")
	})
}

package node

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// These tests are about the meters that a refund doesn't change.

func TestARefundNamesTheBalancesThatKeepTheCharge(t *testing.T) {
	atTill(t, func(c till) {
		const both = `{"customer":"acme","usd":10,"tokens":5}`
		c.define("wallet", dollarWallet)
		c.define("report", `"topics":["usage"],"sum":"tokens"`)
		c.store("usage", "early", both)
		c.define("quota", `"topics":["usage","tokens.back"],"sum":"tokens","by":["customer"],"grants":"pack"`)

		c.store("usage", "r1", both)
		c.refund("r1", 200, `"stored"`, `"amounts":{"wallet":"10"},"still_charged":["quota"]}`)
		c.refund("r1", 200, `"duplicate"`, `"amounts":{"wallet":"10"},"still_charged":["quota"]}`)
		c.refundTo("tokens.back", "r1", 200, `"stored"`, `"amounts":{"quota":"5"}}`)
		c.refund("r1", 200, `"duplicate"`, `"amounts":{"wallet":"10"}}`)

		c.store("usage", "tokens", `{"customer":"acme","tokens":5}`)
		c.refund("tokens", 422, `"no_charge"`, "the balance quota has counted it")

		c.store("usage", "half", both)
		c.store("usage", "half/cancel", `{"customer":"acme","usd":-10}`)
		c.refund("half", 200, `"duplicate"`, `"still_charged":["quota"]`)

		c.store("usage", "dollars", tenDollars)
		c.store("usage", "canceled", both)
		c.store("usage", "canceled/cancel", `{"customer":"acme","usd":-10,"tokens":-5}`)
		c.store("usage", "forgotten", `{"customer":"bolt","usd":10,"tokens":5}`)
		c.want("DELETE /meters/quota/totals?where=customer=bolt", "", 200)
		for _, id := range []string{"early", "dollars", "canceled", "forgotten"} {
			c.refund(id, 200, `"amounts":{"wallet":"10"}}`)
		}
	})
}

// withBillingToken runs a test on a node with some meters. Its refund uses a token that only has the topics usage, refund and
// grant, and returns the receipt and the error as text.
func withBillingToken(t *testing.T, meters []oncelog.Meter, test func(c till, refund func(id string) string)) {
	t.Helper()
	inBubble(t, func(t *testing.T) {
		config := testNode(t, "alone")
		config.Security.SecretFile = filepath.Join(t.TempDir(), "secret")
		_, err := security.Create(config.Security.SecretFile)
		require.NoError(t, err)
		c := till{caller{t, startReady(t, config)}}
		root, err := c.n.Client()
		require.NoError(t, err)
		defer root.Close()
		for _, m := range meters {
			_, err := root.CreateMeter(t.Context(), m)
			require.NoError(t, err)
			awaitMeter(t, c.n, m.Name)
		}
		token, err := root.CreateToken(t.Context(), access.Settings{
			Name: "billing", Can: []access.Right{access.Publish, access.Read}, Topics: []string{"usage", "refund", "grant"},
		})
		require.NoError(t, err)
		billing, err := c.n.Client(client.WithToken(token.Text))
		require.NoError(t, err)
		defer billing.Close()
		test(c, func(id string) string {
			receipt, err := billing.Refund(t.Context(), oncelog.Refund{Key: oncelog.Key{Topic: "usage", EventID: id}})
			text := fmt.Sprint(receipt, err)
			require.NotContains(t, text, "hidden")
			return text
		})
	})
}

func TestMetersThatLoseNothingNeedNoRights(t *testing.T) {
	t.Parallel()
	withBillingToken(t, []oncelog.Meter{
		{Name: "wallet", Topics: []string{"usage", "refund"}, Sum: "usd", Grants: "grant"},
		{Name: "traffic", Topics: []string{"*"}, Sum: "bytes"},
		{Name: "hidden", Topics: []string{"usage"}, Sum: "minutes", Grants: "secret"},
	}, func(c till, refund func(string) string) {
		t := c.t
		c.store("usage", "r1", `{"usd":10,"minutes":0}`)
		c.store("usage", "r2", tenDollars)
		c.store("usage", "download", `{"usd":1,"bytes":5}`)
		c.store("usage", "call", `{"ms":5}`)

		require.Contains(t, refund("r1"), "stored map[wallet:10]")
		require.Contains(t, refund("download"), "may not make this refund")
		require.Contains(t, refund("call"), "charged nothing")
		_, err := c.n.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1, 2}}, "test")
		require.NoError(t, err)
		require.Contains(t, refund("r1"), "duplicate")
		require.Contains(t, refund("r2"), "is gone")
	})
}

func TestARefundStopsAtABalanceThatItsTokenMayNotRead(t *testing.T) {
	t.Parallel()
	withBillingToken(t, []oncelog.Meter{
		{Name: "quota", Topics: []string{"usage", "refund"}, Sum: "tokens", Grants: "grant"},
		{Name: "hidden", Topics: []string{"usage"}, Sum: "usd", By: []string{"customer"}, Grants: "secret"},
	}, func(c till, refund func(string) string) {
		t := c.t
		c.store("usage", "paid", `{"customer":"acme","usd":10,"tokens":5}`)
		c.store("usage", "forgotten", `{"customer":"bolt","usd":10,"tokens":5}`)
		c.store("usage", "free", `{"customer":"acme","tokens":5}`)
		_, err := c.n.local().ForgetRows(t.Context(), "hidden", []string{"customer=bolt"})
		require.NoError(t, err)

		require.Contains(t, refund("paid"), "a balance that this token can't read would keep the charge")
		require.Equal(t, refund("paid"), refund("forgotten"), "the response reveals nothing about rows")
		require.Contains(t, refund("free"), "stored map[quota:5]")

		// The refund's key is still unused.
		_, err = c.n.local().ChangeMeter(t.Context(), "hidden", oncelog.MeterChange{Topics: []string{"usage", "refund"}})
		require.NoError(t, err)
		receipt, err := c.n.local().Refund(t.Context(), oncelog.Refund{Key: oncelog.Key{Topic: "usage", EventID: "paid"}})
		require.NoError(t, err)
		require.Equal(t, map[string]string{"hidden": "10", "quota": "5"}, receipt.Amounts)
	})
}

func TestARefundKeepsARowForgottenInAMeterThatItsTokenMayNotRead(t *testing.T) {
	t.Parallel()
	withBillingToken(t, []oncelog.Meter{
		{Name: "wallet", Topics: []string{"usage", "refund"}, Sum: "usd", By: []string{"customer"}, Grants: "grant"},
		{Name: "hidden", Topics: []string{"*"}, Sum: "bytes", By: []string{"customer"}},
	}, func(c till, refund func(string) string) {
		t := c.t
		c.store("usage", "r1", `{"customer":"acme","usd":10}`)
		c.store("usage", "download", `{"customer":"acme","usd":1,"bytes":5}`)
		c.store("usage", "other", `{"customer":"bolt","usd":10}`)
		_, err := c.n.local().ForgetRows(t.Context(), "hidden", []string{"customer=acme"})
		require.NoError(t, err)

		require.Contains(t, refund("other"), "stored map[wallet:10]")
		require.Contains(t, refund("r1"), "may not make this refund")
		_, err = c.n.local().Refund(t.Context(), oncelog.Refund{Key: oncelog.Key{Topic: "usage", EventID: "download"}})
		require.ErrorContains(t, err, "has forgotten this charge")
	})
}

func TestACanceledChargeThatIsGoneIsKnownWithoutAReadableMeter(t *testing.T) {
	t.Parallel()
	withBillingToken(t, []oncelog.Meter{{Name: "hidden", Topics: []string{"*"}, Sum: "usd"}}, func(c till, refund func(string) string) {
		c.store("usage", "r1", `{"usd":10}`)
		c.store("usage", "r1/cancel", `{"usd":-10}`)
		_, err := c.n.service().Erase(c.t.Context(), oncelog.Erasure{IDs: []uint64{1}}, "test")
		require.NoError(c.t, err)
		require.Contains(c.t, refund("r1"), "duplicate")
	})
}

func TestMetersThatLoseNothingAreNotSearched(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.define("traffic", `"topics":["*"],"sum":"bytes"`)
		c.store("usage", "r1", tenDollars)
		c.store("usage", "r2", tenDollars)
		// Only a lookup in the topics of traffic would find this key.
		c.store("unrelated", scriptKey("r1"), `{}`)
		c.refund("r1", 200, `"stored"`)

		// No virtual time passes until the refund, so the leader hasn't begun to count.
		counting, err := meter.Define(&oncelog.Meter{Name: "new", Topics: []string{"*"}, Sum: "ms"})
		require.NoError(c.t, err)
		_, err = c.n.asCluster().Propose(c.t.Context(), raftfsm.NewCreateMeter(counting))
		require.NoError(c.t, err)
		_, err = c.n.local().Refund(c.t.Context(), oncelog.Refund{Key: oncelog.Key{Topic: "usage", EventID: "r2"}})
		require.NoError(c.t, err)
	})
}

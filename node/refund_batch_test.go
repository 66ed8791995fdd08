package node

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// refundBatch returns the results of a batch for some events in usage.
func (c till) refundBatch(members string, ids ...string) (results []string) {
	c.t.Helper()
	var events []string
	for _, id := range ids {
		events = append(events, fmt.Sprintf(`{"topic":"usage","event_id":%q}`, id))
	}
	var response struct{ Results []json.RawMessage }
	body := c.want("POST /refunds/batch", `{"events":[`+strings.Join(events, ",")+"]"+members+"}", 200)
	require.NoError(c.t, json.Unmarshal([]byte(body[strings.Index(body, "{"):]), &response))
	require.Len(c.t, response.Results, len(ids))
	for _, result := range response.Results {
		results = append(results, string(result))
	}
	return results
}

func TestEachRefundOfABatchHasItsOwnOutcome(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.want("PUT /schemas?topic=refund", `{"properties":{"usd":{"minimum":-50}}}`, 200)
		c.store("usage", "erased", tenDollars)
		c.want("POST /erasures", `{"ids":[1]}`, 200)
		statuses := map[string]int{"erased": 410, "unknown": 404, "": 422}
		ids := []string{"erased", "unknown", ""}
		// The large ones make the node store the batch in parts.
		padding := strings.Repeat("x", refundPartBytes/3)
		kinds := []struct {
			members string
			status  int
		}{{`"usd":10`, 200}, {`"usd":10,"note":"` + padding + `"`, 200}, {`"usd":0`, 422}, {`"usd":-1`, 422}, {`"usd":99`, 422}}
		for i := range 8 * len(kinds) {
			id, kind := fmt.Sprint("r", i), kinds[i%len(kinds)]
			c.store("usage", id, `{"customer":"acme",`+kind.members+"}")
			statuses[id] = kind.status
			ids = append(ids, id)
		}
		c.refund("r0", 200, `"stored"`)
		rand.New(rand.NewPCG(1, 2)).Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		requireAsAlone := func(results []string, members string) {
			for i, id := range ids {
				c.want("POST /refunds", fmt.Sprintf(`{"topic":"usage","event_id":%q%s}`, id, members), statuses[id],
					strings.Replace(results[i], `"stored"`, `"duplicate"`, 1))
			}
		}

		last := c.n.group.Store.LastID()
		requireAsAlone(c.refundBatch(`,"dry_run":true`, ids...), `,"dry_run":true`)
		require.Equal(c.t, last, c.n.group.Store.LastID())

		results := c.refundBatch("", ids...)
		require.Equal(c.t, 15, strings.Count(strings.Join(results, ""), `"status":"stored"`))
		requireAsAlone(results, "")
		require.Equal(c.t, last+15, c.n.group.Store.LastID())
	})
}

func TestABatchRefundsARepeatedKeyOnce(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.store("usage", "r1", tenDollars)
		results := c.refundBatch("", "r1", "r1")
		require.Contains(c.t, results[0], `"status":"stored"`)
		require.Equal(c.t, strings.Replace(results[0], "stored", "duplicate", 1), results[1])
		require.EqualValues(c.t, 2, c.n.group.Store.LastID())
	})
}

func TestAnInvalidBatchRefundsNothing(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.store("usage", "r1", tenDollars)
		const r1 = `{"topic":"usage","event_id":"r1"}`
		for body, message := range map[string]string{
			`{"events":[]}`: "from 1 to 1000",
			`{"events":[` + strings.Repeat(r1+",", 1000) + r1 + "]}":        "at most 1000",
			`{"events":[` + r1 + `],"dryrun":true}`:                         "/dryrun",
			`{"events":[{"topic":"usage","event_id":"r1","dry_run":true}]}`: "/events/0/dry_run",
			"[" + r1 + "]": "must be a JSON object",
		} {
			c.want("POST /refunds/batch", body, 422, message)
		}
		c.want("POST /refunds/batch?dry_run=true", `{"events":[`+r1+"]}", 400)
		require.EqualValues(c.t, 1, c.n.group.Store.LastID())
	})
}

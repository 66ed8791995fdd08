package node

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

func TestARefusalNextToEnoughRoomSaysThatItIsOld(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startReady(t, testNode(t, "n1"))
		c := caller{t, n}
		c.want("PUT /meters/tokens", `{"topics":["usage"],"sum":"tokens","grants":"grant"}`, 201)
		awaitMeter(t, c.n, "tokens")
		charge := usageJSON("r1", `{"tokens":5}`, `,"limits":{"tokens":0}`)
		require.NotContains(t, c.want("POST /publish", charge, 402), "earlier")

		c.want("POST /publish", strings.Replace(usageJSON("g1", `{"tokens":5,"expires":"never"}`, ""), "usage", "grant", 1), 200)
		c.want("POST /publish", charge, 402, "this event was refused earlier", `"left":{"tokens":"5"}`)
		c.want("POST /holds", usageJSON("r1", `{"tokens":5}`, `,"limits":{"tokens":0},"holder":"a"`), 402, "refused earlier")
		require.NotContains(t, c.want("POST /publish", usageJSON("r2", `{"tokens":6}`, `,"limits":{"tokens":0}`), 402), "earlier")

		log, err := n.Client()
		require.NoError(t, err)
		defer log.Close()
		receipts, err := log.PublishBatch(t.Context(), []oncelog.Event{usageEvent("r1", "acme", 5, "0")})
		require.ErrorIs(t, err, oncelog.ErrOverLimit)
		require.ErrorContains(t, receipts[0].Err(), "this event was refused earlier")
		_, err = log.Publish(t.Context(), usageEvent("r1", "acme", 5, "0"))
		require.ErrorContains(t, err, "this event was refused earlier")
	})
}

func TestAnExistingMeterWarnsOfAnotherKeep(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		n := startReady(t, testNode(t, "n1"))
		warnings := func(keep string) string {
			body := strings.NewReader(`{"topics":["usage"],"window":"hour"` + keep + "}")
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPut, n.url()+"/meters/calls", body)
			require.NoError(t, err)
			response, err := httpClientOf(n).Do(r)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
			require.Less(t, response.StatusCode, http.StatusMultipleChoices)
			return response.Header.Get("Oncelog-Warnings")
		}
		for _, same := range []string{`,"keep":"2d"`, `,"keep":"48h"`, ""} {
			require.Empty(t, warnings(same))
		}
		for _, other := range []string{`,"keep":"30d"`, `,"keep":"forever"`} {
			require.Regexp(t, "2d.*PUT /meters/calls/keep", warnings(other))
		}

		var output strings.Builder
		log, err := n.Client(client.WithLogger(slog.New(slog.NewTextHandler(&output, nil))))
		require.NoError(t, err)
		defer log.Close()
		_, err = log.CreateMeter(t.Context(), oncelog.Meter{Name: "calls", Topics: []string{"usage"}, Window: "hour", Keep: "30d"})
		require.NoError(t, err)
		require.Contains(t, output.String(), "PUT /meters/calls/keep")
	})
}

func TestAMetersTotalsWarnOfADayWithoutItsLastSecond(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := caller{t, startReady(t, testNode(t, "n1"))}
		// A meter with longer windows rejects the query, because its end is inside a window.
		c.want("PUT /meters/calls", `{"topics":["usage"],"window":"1s","keep":"1h","zone":"Europe/Berlin"}`, 201)
		awaitMeter(t, c.n, "calls")
		c.want("GET /meters/calls/totals?since=2040-03-31T23:00:00&until=2040-03-31T23:59:59", "", 200, "last second", "write 2040-04-01")
	})
}

package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// PlaceHolds decides by the event_id, and reports the TTL as what is left. Package node tests what holds do.
func (l *fakeLog) PlaceHolds(_ context.Context, holds []oncelog.Hold) (results []wire.HoldResult, _ error) {
	for _, h := range holds {
		totals, left := oncelog.MeterTotals{}.With("tokens", "0"), oncelog.MeterTotals{}.With("tokens", fmt.Sprint(h.TTL.Seconds()))
		results = append(results, wire.HoldResult{
			Grant: oncelog.HoldReceipt{Key: h.Key(), Totals: totals, Left: left},
			Err: map[string]error{
				"over":     &oncelog.OverLimitError{Key: h.Key(), Meter: "tokens", Totals: totals, Left: left, Resets: time.Now(), Hold: true},
				"stored":   &oncelog.AlreadyStoredError{Key: h.Key(), ID: 1},
				"held":     &oncelog.AlreadyHeldError{Key: h.Key(), ExpiresIn: time.Minute},
				"conflict": oncelog.ErrOtherRows,
				"many":     oncelog.ErrTooManyHolds,
			}[h.EventID],
		})
	}
	return results, nil
}

func (l *fakeLog) Release(context.Context, oncelog.Key, string) error { return nil }

// call compares each response with the OpenAPI document.
func TestRequestsForHolds(t *testing.T) {
	t.Parallel()
	hold := func(id, rest string) string {
		return `{"topic":"usage","event_id":"` + id + `","timestamp":0,"source":"s","payload":{},"limits":{"tokens":1}` + rest + "}"
	}
	const holder = `,"holder":"h"`
	for _, c := range []struct {
		request, body string
		status        int
		says          string
	}{
		{"POST /holds", hold("a", holder), 200, `"left":{"tokens":"0"}`},
		{"POST /holds", hold("a", holder+`,"ttl":1.5`), 200, `"left":{"tokens":"1.5"}`},
		{"POST /holds", hold("a", holder+`,"ttl":"90s"`), 200, `"left":{"tokens":"90"}`},
		{"POST /holds", hold("a", holder+`,"ttl":"86400"`), 200, `"left":{"tokens":"86400"}`},
		{"POST /holds", hold("over", holder), 402, `"hold":true`},
		{"POST /holds", hold("stored", holder), 409, `"id":1}`},
		{"POST /holds", hold("held", holder), 409, `"expires_in":60}`},
		{"POST /holds", hold("conflict", holder), 409, `"code":"conflict"`},
		{"POST /holds", hold("many", holder), 429, `"code":"too_many_holds"`},
		{"POST /holds", hold("a", ""), 422, "/holder is required"},
		{"POST /holds", hold("a", `,"holder":""`), 422, "/holder must not be empty"},
		{"POST /holds", hold("a", `,"holder":7`), 422, "/holder must be a string"},
		{"POST /holds", hold("a", `,"holder":"`+strings.Repeat("x", 65)+`"`), 422, "at most 64"},
		{"POST /holds", hold("a", holder+`,"ttl":0`), 422, "/ttl must be from"},
		{"POST /holds", hold("a", holder+`,"ttl":null`), 422, "/ttl must be from"},
		{"POST /holds", hold("a", holder+`,"ttl":86401`), 422, "/ttl must be from"},
		{"POST /holds", hold("a", holder+`,"ttl":"NaN"`), 422, "/ttl must be from"},
		{"POST /holds", hold("a", holder+`,"ttl":"999ms"`), 422, "/ttl must be from"},
		{"POST /holds", "[" + hold("a", holder) + "]", 422, "must be a JSON object"},
		{"POST /publish", hold("a", holder), 422, "send a hold to POST /holds"},
		{"POST /holds/batch", "[" + hold("a", holder) + "," + hold("held", holder) + "]", 200, `}},{"status":409,`},
		{"POST /holds/batch", "[" + hold("a", holder) + "," + hold("b", "") + "]", 422, "/1/holder is required"},
		{"POST /holds/batch", "[]", 422, "at least one hold"},
		{"POST /holds/batch", "[" + strings.Repeat(hold("a", holder)+",", 1000) + hold("a", holder) + "]", 413, "1000 holds"},
		{"DELETE /holds?topic=usage&event_id=a&holder=h", "", 204, ""},
		{"DELETE /holds?topic=usage&event_id=a", "", 400, "the parameter holder"},
		{"DELETE /holds?topic=usage&topic=other&event_id=a&holder=h", "", 400, "2 times"},
		{"GET /meters/tokens/totals?held=yes", "", 400, "true or false"},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		w := call(t, new(fakeLog), method, target, c.body, "Content-Type: application/json")
		require.Equal(t, c.status, w.Code, "%s %.200s: %s", c.request, c.body, w.Body)
		require.Contains(t, w.Body.String(), c.says)
	}
}

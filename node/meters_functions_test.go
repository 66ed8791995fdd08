package node

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestAMeterWithSeveralFunctionsEqualsTheScan(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	also := oncelog.MeterFunctions{
		Sum: []string{"input", "ms"}, Min: []string{"ms"}, Max: []string{"ms", "usd"}, Avg: []string{"ms"}, Last: []string{"seats", "ms"},
	}
	early := oncelog.Meter{Name: "early", Topics: []string{"call"}, Sum: "usd", By: callFields, Window: "day", Zone: "Europe/Berlin", Also: also}
	late := oncelog.Meter{Name: "late", Topics: []string{"call"}, Sum: "usd", By: callFields, Zone: "UTC", Also: also}
	c, r, ctx := nodeWithMeters(t, early), testenv.NewRand(t).Rand, t.Context()
	for batch := range 20 {
		var events []oncelog.Event
		for i := range 100 {
			e := randomCall(r, 100*batch+i)
			e.Payload = fmt.Appendf(e.Payload[:len(e.Payload)-1], `,"input":%s,"ms":%s%s}`,
				pick(r, "7", `"12.5"`, `"n/a"`, "1e30"), pick(r, fmt.Sprint(r.IntN(900)-99), "0.250", "1e2", "null"),
				pick(r, "", "", fmt.Sprint(`,"seats":`, r.IntN(50))))
			events = append(events, e)
		}
		_, err := c.n.service().PublishBatch(ctx, events)
		require.NoError(t, err)
		if batch == 10 {
			_, _, err := c.n.meters.CreateMeter(ctx, late)
			require.NoError(t, err)
		}
	}
	awaitMeter(t, c.n, late.Name)

	for range testenv.Cases(100) {
		m := pick(r, early, late)
		q := randomRegrouping(r, &m)
		if r.IntN(4) == 0 {
			q = url.Values{"by": callFields, "window": {m.Window}}
		}
		if m.Window == "" {
			q.Del("window")
		}
		read := "GET /meters/" + m.Name + "/totals?also=true&" + q.Encode()
		q.Set("topic", "call")
		q.Set("zone", m.Zone)
		q.Set("skip_invalid", "true") // as a meter does
		for _, f := range slices.Concat(m.Aggregation().Functions, also.List()) {
			q.Add(string(f.Kind), f.Field)
		}
		require.Equal(t, comparablePart(t, c.want("GET /aggregate?"+q.Encode(), "", 200)), comparablePart(t, c.want(read, "", 200)), read)
	}

	a := late.AggregationFor(&oncelog.MeterQuery{Also: true})
	a.Topics = late.Topics
	a.SkipInvalid = true
	scan, err := c.n.local().Aggregate(ctx, a, oncelog.Linearizable)
	require.NoError(t, err)
	read, err := c.n.local().MeterTotals(ctx, late.Name, oncelog.MeterQuery{Also: true}, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, scan.Rows, read.Rows)
	require.ElementsMatch(t, scan.Skipped, read.Skipped)
}

func TestFurtherFunctionsAffectNeitherLimitsNorTopNorPlainReads(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t)
	const definition = `{"topics":["call"],"by":["customer"],"also":{"sum":["tokens"],"last":["seats"]}}`
	c.want("PUT /meters/calls", definition, 201, `"also":{"sum":["tokens"],"last":["seats"]}`)
	c.want("PUT /meters/calls", definition, 200)
	c.want("PUT /meters/calls", `{"topics":["call"],"by":["customer"]}`, 409, `also is [\"sum(tokens)\" \"last(seats)\"], not unset`)
	call := func(id int, payload string) string {
		return fmt.Sprintf(`{"topic":"call","event_id":"%d","source":"api","timestamp":"2026-01-01T00:00:00Z","limits":{"calls":2},"payload":%s}`, id, payload)
	}
	c.want("POST /publish", call(1, `{"customer":"acme","tokens":3,"seats":"4.0"}`), 200)
	c.want("POST /publish", call(2, `{"customer":"acme","seats":"ann@example.com"}`), 200)
	c.want("POST /publish", call(3, `{"customer":"acme","tokens":1}`), 402)
	c.want("POST /publish", call(4, `{"customer":"bolt","tokens":900,"seats":1}`), 200)

	c.want("POST /holds", strings.Replace(call(5, `{"customer":"cato"}`), "{", `{"holder":"me",`, 1), 200, `"fields":["customer","seats","tokens"]`)

	c.want("GET /meters/calls/totals?top=1&held=true", "", 200, `"rows":[{"by":{"customer":"acme"},"count":2,"held":{"count":"0"}}],"skipped":[]`)
	c.want("GET /meters/calls/totals?top=1&held=true&also=true", "", 200,
		`"rows":[{"by":{"customer":"acme"},"count":2,"sum":{"tokens":"3"},"last":{"seats":"4"},"held":{"count":"0"}}]`,
		`"skipped":[{"field":"seats","count":1,"first_id":2},{"field":"tokens","count":1,"first_id":2}]`)
	c.want("GET /meters/calls/totals?where=customer%3Dnew&held=true&empty=true&also=true", "", 200, `"count":0,"sum":{"tokens":"0"},"last":{"seats":null}`)
}

func TestMistakesInFurtherFunctionsNameTheirPlace(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t)
	for also, parts := range map[string][]string{
		`{"distinct":["user"]}`:  {`"/also/distinct"`, "is not a field"},
		`{"max":"ms"}`:           {`"/also/max"`, "array"},
		`{"sum":["usd"]}`:        {`"/also/sum"`, "already the meter's sum"},
		`{"min":["ms","ms"]}`:    {`"/also/min"`, "twice"},
		`{"avg":[""]}`:           {`"/also/avg`, "empty"},
		`{"last":["customer"]}`:  {`"/also/last"`, "groups by"},
		`{"sum":["/nowhere/a"]}`: {`"/also/sum"`, "/nowhere/a"},
		`{"sum":["items[]"]}`:    {`"/also/sum"`, "only conditions"},

		`{"sum":["a","b","c","d","e"],"max":["a","b","c","d"]}`: {`"/also"`, "at most 8"},
		`{"max":["ms"]},"grants":"grant"`:                       {`"/also"`, "can't be combined with grants"},
	} {
		c.want("PUT /meters/calls", `{"topics":["call"],"sum":"usd","by":["customer"],"also":`+also+`}`, 422, parts...)
	}
	// Empty lists must not prevent a downgrade.
	c.want("PUT /meters/calls", `{"topics":["call"],"also":{"sum":[]}}`, 201)
	require.NotContains(t, string(c.n.group.Store.Meters()[0].Definition), "also")
}

package node

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// callFields are the fields of the random calls, and callValues has their values in JSON. "" leaves the field out.
var (
	callFields = []string{"customer", "user", "model"}
	callValues = map[string][]string{
		"customer": {`"acme"`, `"bolt"`, `"a,b"`, `1042`, ""},
		"user": {
			`"ann"`, `"bob"`, `"cy"`, `""`, `7`, `"7"`, `7.0`, `true`, `null`, "",
			`"a long name that is hashed"`, `"a long name that is hashed too"`,
		},
		"model": {`"small"`, `"large"`},
	}
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// randomCall returns an event from late February to early April 2026, when Berlin changes to summer time.
func randomCall(r *rand.Rand, id int) oncelog.Event {
	payload := fmt.Sprintf(`{"usd":%d.%02d`, r.IntN(50)-5, r.IntN(100))
	for _, field := range callFields {
		if value := pick(r, callValues[field]...); value != "" {
			payload += fmt.Sprintf(`,%q:%s`, field, value)
		}
	}
	return oncelog.Event{
		Topic: pick(r, "call", "call", "call", "other"), EventID: fmt.Sprint(id), Source: "api", Payload: []byte(payload + "}"),
		Timestamp: time.Date(2026, 2, 25, r.IntN(40*24), 0, 0, 0, time.UTC),
	}
}

func someFields(r *rand.Rand) (fields []string) {
	for _, i := range r.Perm(len(callFields))[:r.IntN(len(callFields)+1)] {
		fields = append(fields, pick(r, "", "", "payload.", "/payload/")+callFields[i])
	}
	return fields
}

// randomRegrouping returns parameters that mean the same for a meter and for a scan.
func randomRegrouping(r *rand.Rand, m *oncelog.Meter) url.Values {
	q := url.Values{"by": someFields(r), "distinct": someFields(r), "format": {pick(r, "json", "csv")}}
	if len(q["by"])+len(q["distinct"]) == 0 {
		q.Set("distinct", "user")
	}
	q["where"] = pick(r, nil, nil, []string{"customer=acme"}, []string{"model=small"}, []string{"user=7", "user=ann", "customer=1042"})
	if len(q["by"]) > 0 && r.IntN(3) == 0 {
		q.Set("top", fmt.Sprint(1+r.IntN(4)))
	}
	if m.Window == "" {
		return q
	}
	q.Set("window", pick(r, m.Window, "day", "week", "14d", "month", "year"))
	q.Set("empty", pick(r, "true", "false"))
	if r.IntN(2) == 0 {
		q.Set("since", "2026-03-02")
		q.Set("until", pick(r, "2026-03-30", "2026-04-20"))
	}
	return q
}

// comparablePart returns what a meter's response has in common with a scan's.
func comparablePart(t *testing.T, response string) string {
	t.Helper()
	if !strings.HasPrefix(response, "{") {
		return response
	}
	var totals struct {
		Count       uint64
		Rows        json.RawMessage
		OtherGroups uint64 `json:"other_groups"`
	}
	require.NoError(t, json.Unmarshal([]byte(response), &totals))
	return fmt.Sprintf("%d events, %d other groups, %s", totals.Count, totals.OtherGroups, totals.Rows)
}

func nodeWithMeters(t *testing.T, meters ...oncelog.Meter) caller {
	t.Helper()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	for _, m := range meters {
		_, _, err := n.meters.CreateMeter(t.Context(), m)
		require.NoError(t, err)
		awaitMeter(t, n, m.Name)
	}
	return caller{t, n}
}

func TestRegroupedMetersEqualScansEvenAfterRetention(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	meters := []oncelog.Meter{
		{Name: "daily", Topics: []string{"call"}, Sum: "usd", By: callFields, Window: "day", Zone: "Europe/Berlin"},
		{Name: "hourly", Topics: []string{"call"}, By: callFields, Window: "hour", Zone: "UTC"},
		{Name: "ever", Topics: []string{"call"}, Sum: "usd", By: callFields, Zone: "UTC"},
	}
	c, r, ctx := nodeWithMeters(t, meters...), rand.New(rand.NewPCG(1, 2)), t.Context()
	var events []oncelog.Event
	for id := range 2000 {
		events = append(events, randomCall(r, id))
	}
	for batch := range slices.Chunk(events, 199) {
		_, err := c.n.service().PublishBatch(ctx, batch)
		require.NoError(t, err)
	}
	for id := range 20 { // holds never count, not even as a user
		call := randomCall(r, -1-id)
		call.Topic, call.Payload = "call", []byte(`{"customer":"acme","user":"newcomer","model":"small","usd":1}`)
		_, err := c.n.local().Hold(ctx, oncelog.NewHold(call, oncelog.Limits{"daily": "99", "hourly": "99", "ever": "99"}))
		require.NoError(t, err)
	}

	scanned := make(map[string]string)
	for range testenv.Cases(200) {
		m := pick(r, meters...)
		q := randomRegrouping(r, &m)
		read := "GET /meters/" + m.Name + "/totals?" + q.Encode()
		q.Set("topic", "call")
		q.Set("zone", m.Zone)
		if m.Sum != "" {
			q.Set("sum", m.Sum)
		}
		scanned[read] = comparablePart(t, c.want("GET /aggregate?"+q.Encode(), "", 200))
		require.Equal(t, scanned[read], comparablePart(t, c.want(read, "", 200)), read)
	}

	require.NoError(t, c.n.retention.Set(ctx, oncelog.RetentionRule{MaxEvents: 1}))
	testenv.Eventually(t, func() bool {
		require.NoError(t, c.n.retention.Work(ctx))
		stats, err := c.n.service().Stats(ctx, oncelog.Linearizable)
		require.NoError(t, err)
		return stats.Retained < 100
	}, time.Minute, 10*time.Millisecond)
	for read, want := range scanned {
		require.Equal(t, want, comparablePart(t, c.want(read, "", 200)), "%s after retention", read)
	}
}

// The holds are also stored as events of another topic, so a scan of that topic shows what is held.
func TestRegroupedHoldsEqualAScanOfTheirEstimates(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	m := oncelog.Meter{Name: "daily", Topics: []string{"call"}, Sum: "usd", By: callFields, Window: "day"}
	c, r, ctx := nodeWithMeters(t, m), rand.New(rand.NewPCG(3, 4)), t.Context()
	var events []oncelog.Event
	for id := range 300 {
		call := randomCall(r, id)
		call.Topic = "call"
		call.Payload = fmt.Appendf(nil, `{"customer":"c%d","user":"u%d","model":"m%d","usd":%d.5}`, r.IntN(4), r.IntN(40), r.IntN(2), r.IntN(9))
		if id%3 == 0 {
			_, err := c.n.local().Hold(ctx, oncelog.NewHold(call, oncelog.Limits{"daily": "999"}))
			require.NoError(t, err)
			call.Topic = "estimate"
		}
		events = append(events, call)
	}
	_, err := c.n.service().PublishBatch(ctx, events)
	require.NoError(t, err)

	nameOf := func(row *oncelog.Row) string { return fmt.Sprint(row.WindowText(), row.By) }
	for range testenv.Cases(100) {
		q := oncelog.MeterQuery{
			By: someFields(r), Distinct: someFields(r), Window: pick(r, "day", "week", "month"), Held: true, Empty: r.IntN(2) == 0,
			Where: pick(r, nil, []string{"customer=c1"}, []string{"model=m0"}, []string{"user=u1", "user=u2", "user=u3"}),
			Since: pick(r, time.Time{}, time.Date(2026, 3, 4, 0, 0, 0, 0, time.UTC)), Until: time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC),
		}
		q.Ungrouped = len(q.By) == 0
		estimates, err := c.n.local().Aggregate(ctx, oncelog.Aggregation{
			Query:     oncelog.Query{Topics: []string{"estimate"}, Where: q.Where, Since: q.Since, Until: q.Until},
			Functions: []oncelog.Function{oncelog.Sum.Of("usd")}, By: q.By, Window: q.Window,
		}, oncelog.Linearizable)
		require.NoError(t, err)
		want := make(map[string]string)
		for _, row := range estimates.Rows {
			want[nameOf(&row)] = row.Values[0].Text
		}
		totals, err := c.n.local().MeterTotals(ctx, m.Name, q, oncelog.Linearizable)
		require.NoError(t, err)
		require.NotEmpty(t, totals.Rows)
		for _, row := range totals.Rows {
			held, ok := want[nameOf(&row)]
			if !ok {
				held = "0"
			}
			require.Equal(t, held, row.Values[len(row.Values)-1].Text, "%+v: %s", q, nameOf(&row))
		}
	}
}

func TestRegroupingABalance(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, oncelog.Meter{
		Name: "wallet", Topics: []string{"usage"}, Sum: "usd", By: []string{"customer", "team"}, Grants: "grant",
	})
	for i, grant := range []string{
		`{"customer":"acme","team":"red","usd":10,"expires":"never"}`,
		`{"customer":"acme","team":"idle","usd":100,"expires":"9999-01-01T00:00:00Z"}`,
	} {
		c.want("POST /publish", strings.Replace(usageJSON(fmt.Sprint(i), grant, ""), "usage", "grant", 1), 200)
	}
	c.want("POST /publish", usageJSON("1", `{"customer":"acme","team":"red","usd":3}`, ""), 200)
	c.want("POST /publish", usageJSON("2", `{"customer":"acme","team":"blue","usd":2}`, ""), 200)
	c.want("POST /publish\nPrefer: handling=lenient", usageJSON("3", `{"customer":"bolt","usd":1}`, ""), 200)
	for id, group := range []string{`"customer":"acme","team":"new"`, `"customer":"cog","team":"new"`} {
		estimate := oncelog.Event{Topic: "usage", EventID: fmt.Sprint("h", id), Source: "api", Timestamp: time.Now(), Payload: []byte(`{"usd":4,` + group + `}`)}
		_, err := c.n.local().Hold(t.Context(), oncelog.NewHold(estimate, oncelog.Limits{"wallet": "9"}))
		require.NoError(t, err)
	}

	// The idle team adds to the balance, but isn't counted, because it has used nothing. The blue team's debt lowers
	// the credit, but not what the others can spend.
	const totals = "GET /meters/wallet/totals?distinct=team&held=true&"
	c.want(totals+"by=customer&format=csv", "", 200,
		"customer,count,sum(usd),distinct(team),held(usd),balance,credit\nacme,2,5,2,4,107,5\nbolt,1,1,0,0,0,-1\n")
	c.want(totals+"by=customer&where=customer=acme&where=team=idle", "", 200, `"balance":"100","credit":"0"}]`)
	c.want(totals+"by=customer&where=customer=cog&empty=true", "", 200,
		`"rows":[{"by":{"customer":"cog"},"count":0,"sum":{"usd":"0"},"distinct":{"team":0},"held":{"usd":"4"},"balance":"0","credit":"0"}]`)
	c.want(totals, "", 200, `"rows":[{"count":3,"sum":{"usd":"6"},"distinct":{"team":2},"held":{"usd":"8"},"balance":"107","credit":"4"}]`,
		`"skipped":[]`, `{"code":"skipped","parameter":"distinct","value":"team","detail":"the field is missing or null in 1 of`)
}

func TestAWrongRegroupingNamesItsRemedy(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t,
		oncelog.Meter{Name: "users", Topics: []string{"call"}, Sum: "usd", By: []string{"customer", "user"}},
		oncelog.Meter{Name: "all", Topics: []string{"call"}})
	for query, remedy := range map[string]string{
		"users/totals?by=model":                            "only keeps customer, user; for other fields, use /aggregate",
		"users/totals?distinct=usd":                        "only keeps customer, user; for other fields, use /aggregate",
		"users/totals?by=customer,user":                    "repeat by",
		"users/totals?by=":                                 "name one",
		"users/totals?distinct=":                           "name one",
		"users/totals?by=user&by=payload.user":             "name it once",
		"users/totals?distinct=user&distinct=user":         "name it once",
		"users/totals?by=user&grouped=false":               "leave one of them out",
		"users/totals?distinct=user&grouped=true":          "add by",
		"users/totals?distinct=user&top=3":                 "add by",
		"users/totals?by=customer&window=month":            "the meter has no window",
		"all/totals?distinct=user":                         "no fields to group by; use /aggregate",
		"users/totals?by=customer&distinct=user&sum=other": "by, distinct",
	} {
		c.want("GET /meters/"+query, "", 400, remedy)
	}
}

package query_test

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// memoryLog implements [query.Log]. It counts the events that it yields.
type memoryLog struct {
	records []oncelog.Record
	yielded int
	// listed has the fields of every topic's schema.
	listed []string
	// perEvent is how long it takes to look at an event.
	perEvent time.Duration
}

func (l *memoryLog) SchemaLists(_, path string) bool { return slices.Contains(l.listed, path) }

func (l *memoryLog) add(topic, timestamp, payload string) {
	l.records = append(l.records, oncelog.Record{ID: uint64(len(l.records) + 1), Event: oncelog.Event{
		Topic: topic, EventID: fmt.Sprint("r", len(l.records)+1), Source: "gateway", Payload: []byte(payload),
		Timestamp: must(time.Parse(time.RFC3339, timestamp)),
	}})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func selects(q *oncelog.Query, r *oncelog.Record) bool {
	return (q.Topics == nil || slices.Contains(q.Topics, r.Topic)) && (q.Allowed == nil || q.Allowed.Match(r.Topic)) &&
		r.ID > q.After && (q.Before == 0 || r.ID < q.Before) && (q.Source == "" || r.Source == q.Source) &&
		!r.Timestamp.Before(q.Since) && (q.Until.IsZero() || r.Timestamp.Before(q.Until))
}

func (l *memoryLog) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		filter, n := must(query.NewFilter(q.Where, q.Search)), 0
		for _, r := range slices.Backward(l.records) {
			e := query.Event{Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source), Payload: slices.Clip(r.Payload)}
			if !selects(&q, &r) {
				continue
			}
			time.Sleep(l.perEvent)
			if ctx.Err() != nil {
				yield(oncelog.Record{}, ctx.Err())
				return
			}
			if !filter.Match(&e) {
				continue
			}
			if l.yielded, n = l.yielded+1, n+1; !yield(r, nil) || n == q.Limit {
				return
			}
		}
	}
}

func (l *memoryLog) HasTopic(name string) bool {
	return slices.ContainsFunc(l.records, func(r oncelog.Record) bool { return r.Topic == name })
}

func (l *memoryLog) TopicNames(patterns oncelog.TopicPatterns, most int) (names []string) {
	for _, r := range l.records {
		if len(names) < most && !slices.Contains(names, r.Topic) && (patterns == nil || patterns.Match(r.Topic)) {
			names = append(names, r.Topic)
		}
	}
	return names
}

func usageLog() *memoryLog {
	l := new(memoryLog)
	l.add("usage", "2026-02-28T23:00:00Z", `{"customer":"acme","status":200,"score":0.9,"tags":["eu","trial"],`+
		`"items":[{"sku":"A"},{"sku":"B"}],"user":{"id":7,"country":"DE"},"paid":true,"error":null,"price":"1.50"}`)
	l.add("usage", "2026-03-01T05:00:00Z", `{"customer":"test","status":500,"score":0.2,"tags":["eu"],"items":[],`+
		`"user":{"id":8,"country":"US"},"paid":false,"error":"timed out","source":"web","took":"12ms"}`)
	l.add("usage", "2026-03-01T09:00:00Z", `{"customer":"globex","status":404,"score":0.6,"tags":[],"coupon":null,`+
		`"items":[{"sku":"B"}],"user":{"id":9,"country":"DE"},"paid":true,"unit price":3,"notes":[]}`)
	l.add("order.paid", "2026-03-02T00:00:00Z", `{"total":5}`)
	return l
}

// ask takes the parameters of GET /aggregate, as in "topic usage & where a=1". It returns the count and
// the warnings, or the reason for a rejection.
func ask(t *testing.T, l *memoryLog, parameters string, visible oncelog.TopicPatterns) string {
	t.Helper()
	p := make(url.Values)
	for pair := range strings.SplitSeq(parameters, " & ") {
		name, value, _ := strings.Cut(pair, " ")
		p.Add(name, value)
	}
	a := oncelog.Aggregation{By: p["by"], Zone: p.Get("zone"), Query: oncelog.Query{
		Topics: p["topic"], Allowed: p["topics"], Where: p["where"], Search: p["search"], Source: p.Get("source"),
	}}
	for _, field := range p["sum"] {
		a.Functions = append(a.Functions, oncelog.Sum.Of(field))
	}
	a.After, _ = strconv.ParseUint(p.Get("after"), 10, 64)
	a.Before, _ = strconv.ParseUint(p.Get("before"), 10, 64)
	err := query.CheckAggregate(a)
	for name, at := range map[string]*time.Time{"since": &a.Since, "until": &a.Until} {
		if err == nil && p.Has(name) {
			*at, err = query.ParseTime(p.Get(name), must(query.LoadZone(a.Zone)), l.records[3].Timestamp)
		}
	}
	if err := cmp.Or(err, query.CheckSelection(nil, a.Since, a.Until)); err != nil {
		return "refused: " + err.Error()
	}
	count := 0
	for _, err := range l.Events(t.Context(), a.Query) {
		require.NoError(t, err)
		count++
	}
	requireTheSameWithoutALog(t, l, a.Query, count)
	l.yielded = 0
	outcome := strconv.Itoa(count)
	for _, w := range must(query.Review(t.Context(), l, a, visible, query.ForAdvice)) {
		outcome += fmt.Sprintf(", %s: %s", w.Code, w.Detail)
	}
	return outcome
}

// Each outcome is the number of matching events and the code of the one warning, or "refused". A part
// of the message follows.
func TestMistypedQueries(t *testing.T) {
	t.Parallel()
	l := usageLog()
	for _, c := range [][3]string{
		// SQL
		{"where customer!='acme'", "4, doubtful", `write customer!="acme"`},
		{"where customer!=test AND status<400", "4, doubtful", "give each condition separately"},
		{"where error=null", "0, doubtful", "write !error"},
		{"where error IS NOT NULL", "0, doubtful", "write only error"},
		{"where status IN (200,404)", "0, doubtful", "repeat status=VALUE"},
		{"where customer LIKE 'ac%'", "0, doubtful", "write customer~TEXT"},
		{"where customer=ac%", "0, doubtful", "no wildcards"},
		{"where status<>200", "refused", "write !="},
		{"where paid=1", "0, doubtful", "write paid=true"},
		{"topic order.paid & where id>2", "0, doubtful", "use after and before"},
		{"where created_at>2026-03-01", "0, doubtful", "use since, until and window"},
		{"where score>status", "0, doubtful", "another field"},
		// jq and JSONPath
		{"where .status==500", "refused", "doesn't start with a dot"},
		{"where select(.status==500)", "0, doubtful", "only the comparison"},
		{"where $.user.id=7", "0, doubtful", "write user.id"},
		{"where items[*].sku=A", "0, doubtful", "write items[].sku"},
		{"where tags.length>1", "0, doubtful", "no length"},
		{"where customer[]=acme", "0, doubtful", `did you mean "customer"?`},
		{"by items[0].sku", "4, doubtful", "write /payload/items/0/sku"},
		{"sum items[].price", "4, doubtful", "only conditions"},
		// MongoDB
		{"where tags=trial", "0, doubtful", "write tags[]=trial"},
		{"where tags!=trial", "4, doubtful", "write tags[]!=trial"},
		{`where tags!="trial"`, "4, doubtful", `write tags[]!="trial"`},
		{"where items.sku=A", "0, doubtful", `did you mean "items[].sku"?`},
		{"where tags.0=eu", "0, doubtful", `did you mean "tags[]"?`},
		{`where status={"$gte":400}`, "0, doubtful", "no operators with $"},
		{"sum $score", "4, doubtful", `did you mean "score"?`},
		{"where user=7", "0, doubtful", "is an object"},
		// PromQL and search engines
		{"where status=~5..", "refused", "no regular expressions"},
		{"where status=5xx", "0, doubtful", "status has numbers"},
		{"where status!=400-499", "4, doubtful", "can't be a range"},
		{"where customer=acme|test", "0, doubtful", "repeat the condition"},
		{"where customer=acme,status=200", "0, doubtful", "give each condition separately"},
		{"where status:500", "0, doubtful", "write status=500"},
		{`search "timed out"`, "0, not_found", "no quotes"},
		{"search acme OR test", "0, not_found", "operators"},
		// Spreadsheets
		{"where score>.5", "0, doubtful", "write score>0.5"},
		{"where score>0,5", "0, doubtful", "digits and a point only"},
		{"where score>50%", "0, doubtful", "digits and a point only"},
		{"where paid=TRUE", "0, doubtful", "write paid=true"},
		{"where customer=“acme”", "0, doubtful", `write customer="acme"`},
		{"where customer=ACME", "0, doubtful", `events have "acme"`},
		{"where price=1.5", "0, doubtful", `events have "1.50"`},
		{"where took>10", "0, doubtful", `texts such as "12ms"`},
		{"where status<300 & where status>400", "0, empty_range", "no number also meets status>400"},
		// Names
		{"topic usgae", "0, unknown_topic", `did you mean "usage"?`},
		{"topic usage & topic Order.Paid", "3, unknown_topic", `did you mean "order.paid"?`},
		{"topic invoices", "0, unknown_topic", "no such topic"},
		{"topic order.*", "0, unknown_topic", "only topics takes a pattern"},
		{"topics ordr.* & topics usage", "3, unknown_topic", `did you mean "order.*"?`},
		{"topics usage.*", "0, unknown_topic", `did you mean "usage"?`},
		{"where topic!=usgae", "4, unknown_topic", `did you mean "usage"?`},
		{"where custmer=acme", "0, doubtful", `did you mean "customer"?`},
		{"where custmer!=acme", "4, doubtful", `did you mean "customer"?`},
		{`where Customer="acme"`, "0, doubtful", `did you mean "customer"?`},
		{"where userId=7", "0, doubtful", `did you mean "user.id"?`},
		{"where country=DE", "0, doubtful", `did you mean "user.country"?`},
		{"where client=acme", "0, not_found", `no event has the field "client"`},
		{"topic order.paid & where customer=acme", "0, not_found", "no event has the field"},
		{"where source!=web", "4, doubtful", "write payload.source"},
		{"by custmer", "4, doubtful", `did you mean "customer"?`},
		{"by customer,status", "4, doubtful", "give each field separately"},
		{"source gatewya", "0, not_found", `did you mean "gateway"?`},
		// Times
		{"since 2025-12-17 & until 2025-01-17", "refused", "earlier than since"},
		{"since 2026-03-01 & until 2026-03-01", "0, empty_range", "write the next day"},
		{"since 1h & until 7d", "refused", "swap them"},
		{"after 3 & before 2", "0, empty_range", "isn't above after"},
		{"since 3600", "refused", "as in 3600s"},
		{"since 2026", "refused", "could be a date or a Unix time"},
		{"since 03/01/2026", "refused", "write the year first"},
		{"since 2026-02-30", "refused", "day out of range"},
		{"since now-1h", "refused", "write 1h, 7d, today or this-month"},
		{"since 1 Mar 2026 00:00:00 PST", "refused", "write an offset"},
		{"zone PST", "refused", "IANA"},
		{"zone EST", "4, doubtful", "America/New_York"},
		{"zone Etc/GMT+2", "4, doubtful", "UTC-2"},
	} {
		got := ask(t, l, c[0], nil)
		assert.True(t, strings.HasPrefix(got, c[1]+": "), "%s: %s", c[0], got)
		assert.Contains(t, got, c[2], c[0])
		assert.NotRegexp(t, `: .*, (doubtful|not_found|unknown_topic|empty_range): `, got, c[0])
	}
}

func TestOrdinaryQueriesGetNoWarning(t *testing.T) {
	t.Parallel()
	l := usageLog()
	for parameters, count := range map[string]int{
		"topic usage & by customer & sum score":        3,
		"topics order.* & sum total":                   1,
		"topics *":                                     4,
		"where customer=acme & where customer=test":    2,
		"where customer=initech":                       0,
		"where customer!=test & where status<400":      1,
		"where status>=200 & where status<300":         1,
		"where status=418":                             0,
		"where score>0.5":                              2,
		"where price>1":                                1,
		"where price=1.50":                             1,
		"where paid=true":                              2,
		"where error":                                  1,
		"where !error":                                 3,
		"where error~timed out":                        1,
		"where coupon=SPRING":                          0,
		"where unit price>2":                           1,
		"where user.country=DE & by user.id":           2,
		"where customer>=g":                            2,
		"where tags[]=trial":                           1,
		"where tags[]!=trial & topic usage":            2,
		"where tags[5]=eu":                             0,
		"where notes[]=x":                              0,
		"where tags~trial":                             1,
		"where tags=[]":                                1,
		"where items[].sku=B":                          2,
		"where items[0].sku=B":                         1,
		"by /payload/items/0/sku & by /payload/tags/7": 4,
		"by topic & by source & by tags":               4,
		"where topic=usage & where source=gateway":     3,
		"where payload.source=web":                     1,
		"where event_id=r9":                            0,
		"source gateway":                               4,
		"search timed out":                             1,
		"search nothing like this":                     0,
		`where customer="ACME"`:                        0,
		`where customer!="'acme'"`:                     4,
		`where error="null"`:                           0,
		`where "tags"=trial`:                           0,
		"since 1 Mar 2026":                             3,
		"since 1 Mar 2026 & zone America/Los_Angeles":  2,
		"since 1970-01-01 & zone America/Los_Angeles":  4,
		"since 0":             4,
		"since 7d & until 1h": 3,
		"since 2026-03-01T08:00:00Z & where error":        0,
		"since 2030-01-01 & where customer=acme":          0,
		"after 3 & before 4 & where customer=acme":        0,
		"after 4 & by customer & sum score & topic usage": 0,
	} {
		assert.Equal(t, strconv.Itoa(count), ask(t, l, parameters, nil), parameters)
	}
}

func TestReviewReadsLittleAndFindsRareFields(t *testing.T) {
	t.Parallel()
	l := usageLog()
	for range 3000 {
		l.add("usage", "2026-04-01T00:00:00Z", `{"customer":"Acme","status":200}`)
	}
	require.Equal(t, "3001", ask(t, l, "where status=200", nil))
	require.LessOrEqual(t, l.yielded, 64)
	require.Equal(t, "1", ask(t, l, "where error & where customer=test", nil))
	require.LessOrEqual(t, l.yielded, 1100)
	require.Equal(t, "1", ask(t, l, "where customer=acme", nil), "an old event has exactly this text")
	require.Contains(t, ask(t, l, "where tags!=trial", nil), "tags is a list")
}

func TestReviewRevealsNothingAboutOtherTopics(t *testing.T) {
	t.Parallel()
	l, orders := usageLog(), oncelog.TopicPatterns{"order.*", "unused.*"}
	require.Equal(t, "1", ask(t, l, "where total=5", orders))
	for parameters, want := range map[string]string{
		"topic usgae":       "unknown_topic: there is no such topic",
		"topic usage":       "unknown_topic: there is no such topic",
		"topics usag*":      "unknown_topic: no topic starts like this",
		"where topic=usage": "unknown_topic: there is no such topic",
		"where custmer=x":   `not_found: no event has the field "custmer"`,
		"where tags=x":      `not_found: no event has the field "tags"`,
	} {
		_, warning, _ := strings.Cut(ask(t, l, parameters, orders), ", ")
		assert.Equal(t, want, warning, parameters)
	}
}

// Only the first ! negates. The second belongs to the field's name, which its author hardly meant.
func TestADoubleNegationGetsAWarning(t *testing.T) {
	t.Parallel()
	require.Contains(t, ask(t, usageLog(), "where !!paid", nil), `no event has the field "!paid"`)
}

// FuzzReview checks that no payload and no condition makes a review panic.
func FuzzReview(f *testing.F) {
	f.Add(`{"a":[{"b":"\u0041"}],"":{"":[]}}`, "a.b=a")
	f.Add(`{"a":1,"source":[true]}`, "source!=x")
	f.Add(`{"a":[`, "/payload/a/0>1")
	f.Add(`{}`, "!!")
	f.Fuzz(func(t *testing.T, payload, text string) {
		l := new(memoryLog)
		l.add("a", "2026-01-01T00:00:00Z", payload)
		a := oncelog.Aggregation{By: []string{text}, Query: oncelog.Query{Where: []string{text}}}
		_, _ = query.Review(t.Context(), l, a, nil, query.ForTotal)
		a.Topics, a.Allowed = []string{text}, []string{text + "*"}
		_, _ = query.Review(t.Context(), l, a, nil, query.ForTotal)
	})
}

func TestASuggestedFieldFindsItsEvents(t *testing.T) {
	t.Parallel()
	l := usageLog()
	l.add("hook", "2026-03-03T00:00:00Z", `{"payload":{"action":1,"labels":[1]},"timestamp":1}`)
	for wrong, right := range map[string]string{
		"payload.action":   "payload.payload.action",
		"action":           "payload.payload.action",
		"payload.labels[]": "payload.payload.labels[]",
		"time_stamp":       "payload.timestamp",
	} {
		require.Contains(t, ask(t, l, "where "+wrong+"=1", nil), fmt.Sprintf("did you mean %q?", right))
		require.Equal(t, "1", ask(t, l, "where "+right+"=1", nil))
	}
}

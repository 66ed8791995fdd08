package eval

import (
	"go/build"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestConditions(t *testing.T) {
	t.Parallel()
	e := &Event{Topic: []byte("usage"), EventID: []byte("7"), Source: []byte("api"), Payload: []byte(
		`{"status":500,"price":1.5,"quoted":"1.50","short":"1.5","message":"Read TIMEOUT","error":null,"source":"own",` +
			`"a":{"b":1},"a.b":2,"c.d":3,"items":[{"sku":"x"}],"a/~":"y~1","x=y":"=z","ok":true,"empty":"","huge":1E50,"wow!":1}`)}
	for where, want := range map[string]bool{
		"status=500": true, "status==500": true, "status = 5e2": true, `status="500"`: true, `status="5e2"`: false,
		"price=1.50": true, "quoted=1.50": true, "short=1.50": false, `price="1.50"`: false,
		"status!=500": false, "absent!=500": true, "error!=500": true,
		"status>499.9": true, "status<=500": true, "status<500": false, "quoted>=1.5": true, "message>0": false, "event_id>6": true,
		`status>"1"`: false, `quoted<"2"`: true, "message<a": true, "ok>a": false,
		"message~timeout": true, "status~50": true, "a~B": true, "absent~a": false,
		"error": false, "!error": true, "status": true, "! status": false, "wow!": true,
		"source=api": true, "payload.source=own": true, "/payload/source=own": true, "topic~SAG": true,
		"a.b=1": true, "a.b=2": false, "/payload/a.b=2": true, "c.d=3": true, "/payload/c/d": false,
		"/payload/items/0/sku=x": true, "items.0.sku": false, "/payload/items/00/sku": false,
		"/payload/a~1~0~y": true, "/payload/a~1~0 ~ 1": true, `"x=y"="=z"`: true, `"x=y"= =z`: true,
		"ok=true": true, "empty=": true, "huge=1E50": true, "huge=1e50": false, "huge>0": false, `a={"b":1}`: true,
		"status=404&status=500": true, "status=404&/payload/status=500&payload.status=1": true,
		"status=404&price=1.5": false, "status!=404&status!=500": false, "status=404&status>0": false,
	} {
		filter, err := NewFilter(strings.Split(where, "&"), nil)
		require.NoError(t, err)
		assert.Equal(t, want, filter.Match(e), where)
	}
}

func TestSearch(t *testing.T) {
	t.Parallel()
	e := &Event{Topic: []byte("usage"), Payload: []byte(`{"name":[{"text":"Caf\u00e9 ΟΔΟΣ"},5e3,true,null]}`)}
	for search, want := range map[string]bool{
		"CAFÉ": true, "οδος": true, "5000": true, "café&500": true,
		"café&tea": false, "name": false, "text": false, "5e3": false, "u00e9": false, "true": false, "null": false, "usage": false,
	} {
		filter, err := NewFilter(nil, strings.Split(search, "&"))
		require.NoError(t, err)
		assert.Equal(t, want, filter.Match(e), search)
	}
}

func TestBadConditions(t *testing.T) {
	t.Parallel()
	for where, want := range map[string]string{
		"":              "at character 1, the field is missing; a condition looks like status=500",
		"!=5":           "at character 1, the field is missing",
		"é!~b":          "at character 2, !~ isn't an operator",
		"a=~b":          "at character 2, =~ isn't an operator",
		"a <> b":        "at character 3, <> isn't an operator; write !=",
		"a=>1":          "=> isn't an operator; write >=",
		"a=<1":          "=< isn't an operator; write <=",
		"a===1":         "=== isn't an operator; write =",
		"!a=1":          "at character 1, ! can't negate a comparison",
		"ms> ":          "at character 5, a value must follow >",
		`a="b`:          "at character 3, the quote is never closed",
		`a="\x"`:        "at character 3, the quoted text isn't a JSON string",
		`a="b" and c=d`: "at character 7, nothing can follow the quoted value",
		`"a"b=1`:        "at character 4, an operator must follow",
		"timestamp>1":   "since and until, or write payload.timestamp",
		"processed_at":  "payload.processed_at",
		"payload~x":     "name a field of the payload",
		".status=500":   "doesn't start with a dot",
		"/status=500":   "must start with /payload/",
		`"/payload/a~"`: "write ~0 for ~",
		"a=\xff":        "isn't valid UTF-8",
	} {
		err := Check([]string{where}, nil)
		require.ErrorIs(t, err, oncelog.ErrInvalidQuery, where)
		assert.ErrorContains(t, err, want, where)
	}
}

func TestBadAggregations(t *testing.T) {
	t.Parallel()
	some := func(n int) []string { return slices.Repeat([]string{"a"}, n) }
	sums := func(n int) []oncelog.Function { return slices.Repeat([]oncelog.Function{oncelog.Sum.Of("a")}, n) }
	require.NoError(t, CheckAggregate(oncelog.Aggregation{Query: oncelog.Query{Where: some(60), Search: some(40)}, Functions: sums(32), By: some(8)}))
	for want, a := range map[string]oncelog.Aggregation{
		"101 conditions and searches":    {Query: oncelog.Query{Where: some(60), Search: some(41)}},
		"functions: there are 33":        {Functions: sums(33)},
		"by: there are 9 fields":         {By: some(9)},
		`by "timestamp"`:                 {By: []string{"timestamp"}},
		"sum: the field is missing":      {Functions: []oncelog.Function{oncelog.Sum.Of("")}},
		`function "median"`:              {Functions: []oncelog.Function{{Kind: "median", Field: "a"}}},
		"needs by":                       {Top: 1},
		"can't be negative":              {Top: -1, By: some(1)},
		"use top":                        {Query: oncelog.Query{Limit: 1}},
		`window "7m"`:                    {Window: "7m"},
		`window "5h"`:                    {Window: "5h"},
		`window "0s"`:                    {Window: "0s"},
		"a different local zone":         {Zone: "Local"},
		`zone "Mars/Olympus"`:            {Zone: "Mars/Olympus"},
		`zone "posixrules"`:              {Zone: "posixrules"},
		`search "\xff": the text isn't `: {Query: oncelog.Query{Search: []string{"\xff"}}},
	} {
		err := CheckAggregate(a)
		require.ErrorIs(t, err, oncelog.ErrInvalidQuery, want)
		assert.ErrorContains(t, err, want)
	}
}

func TestInZone(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ zone, wall, want string }{
		{"Europe/Berlin", "2026-07-01 12:00:00", "2026-07-01T12:00:00+02:00"},
		{"Europe/Berlin", "2026-10-25 02:30:00", "2026-10-25T02:30:00+02:00"},
		{"Europe/Berlin", "2026-10-25 03:00:00", "2026-10-25T03:00:00+01:00"},
		{"Europe/Berlin", "2026-03-29 02:30:00.5", "2026-03-29T03:00:00+02:00"},
		{"America/New_York", "2026-11-01 01:30:00", "2026-11-01T01:30:00-04:00"},
		{"America/New_York", "2026-03-08 02:00:00", "2026-03-08T03:00:00-04:00"},
		{"Pacific/Apia", "2011-12-30 12:00:00", "2011-12-31T00:00:00+14:00"},
	} {
		zone, err := LoadZone(c.zone)
		require.NoError(t, err)
		wall, err := time.Parse(time.DateTime, c.wall)
		require.NoError(t, err)
		assert.Equal(t, c.want, InZone(wall, zone).Format(time.RFC3339Nano), c)
	}
}

// Go prefers the machine's zone files, so no other test notices if the embedded ones are missing.
func TestZonesAreEmbedded(t *testing.T) {
	t.Parallel()
	pkg, err := build.ImportDir(".", 0)
	require.NoError(t, err)
	require.Contains(t, pkg.Imports, "time/tzdata")
}

// FuzzCondition checks that an error names its place, and that a condition means the same if it's
// written again with everything in quotes, where it raises no doubt.
func FuzzCondition(f *testing.F) {
	for _, text := range []string{"status>=500", `! "a b"`, `/payload/a~1b~0 ~ "\u00e9"`, "a=~b", `payload.topic == "x" `, "a!b!=!"} {
		f.Add(text)
	}
	for _, text := range []string{"tags[]!='a'", "!payload.a[0].b[]", `"a[]"=$1`, "a[*] IN (1,2)", "a>1,000"} {
		f.Add(text)
	}
	prefixes := map[Origin]string{
		InTopic: "topic", InEventID: "event_id", InSource: "source", AtDottedPath: "payload.", AtPointer: "/payload/",
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCondition(text)
		if err != nil {
			require.Regexp(t, `^at character \d+, |UTF-8`, err.Error())
			return
		}
		require.NoError(t, Check([]string{text}, nil))
		Doubt(text) // must not panic
		if c.Field.Origin == InList {
			c.Field.Origin = AtDottedPath
			literal, err := ParseCondition(WithoutLists([]string{text})[0])
			require.NoError(t, err)
			c.QuotedName = true
			require.Equal(t, c, literal)
		}
		written := quote(prefixes[c.Field.Origin] + c.Field.Path)
		if c.Field == (Field{Origin: AtDottedPath}) {
			written = "/payload/" // only a pointer can name the member ""
		}
		if c.Operator == Absent {
			written = "!" + written
		} else if c.Operator != Present {
			written, c.Quoted = written+c.Operator.String()+quote(c.Operand), true
		}
		again, err := ParseCondition(written)
		require.NoError(t, err)
		c.Name, c.QuotedName = again.Name, again.QuotedName
		require.Equal(t, c, again)
		if again.QuotedName {
			require.Empty(t, Doubt(written))
		}
	})
}

package eval_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// oddClocks lists instants at which a zone's clock does something unusual.
var oddClocks = []struct{ zone, at string }{
	{"", "1970-01-01T00:00:00Z"},
	{"Europe/Berlin", "2026-03-29T01:00:00Z"},       // skips an hour
	{"Europe/Berlin", "2026-10-25T01:00:00Z"},       // repeats an hour
	{"Europe/Berlin", "2040-12-31T00:00:00Z"},       // follows a rule instead of a list, in a leap year
	{"Australia/Lord_Howe", "2026-04-04T15:00:00Z"}, // repeats half an hour
	{"Australia/Lord_Howe", "2026-10-03T15:30:00Z"},
	{"Asia/Kathmandu", "1985-12-31T18:30:00Z"},    // skips the year's first 15 minutes
	{"Pacific/Chatham", "2026-04-04T14:00:00Z"},   // changes at 3:45
	{"America/Sao_Paulo", "2017-10-15T03:00:00Z"}, // skips midnight
	{"America/Havana", "2026-11-01T05:00:00Z"},    // repeats the month's first midnight
	{"America/St_Johns", "2009-11-01T02:31:00Z"},  // returns to the previous month after one minute
	{"Pacific/Apia", "2011-12-30T10:00:00Z"},      // skips a day
	{"America/Juneau", "1867-10-19T00:31:13Z"},    // repeats a day
	{"Africa/Monrovia", "1972-01-07T00:44:30Z"},   // has seconds in its offset
	{"Antarctica/Troll", "2026-10-25T01:00:00Z"},  // repeats two hours
	{"America/New_York", "1678-01-03T00:00:00Z"},
	{"Pacific/Kiritimati", "2261-12-29T00:00:00Z"},
}

var (
	names = []string{
		"a", "b", "c", "a.b", "b.c", "a.b.c", "a[]", "b[0]", "0", "", "x/~y", "ü😀", "topic", "p>=q",
		"fifteen_letters", "fifteen_letterz", "fifteen_letters_",
	}
	listFields = []string{
		"a[]", "b[]", "payload.c[]", "a[0]", "b[0]", "a[1]", "a[].a", "a[].b", "a[0].a", "a.b[]", "a[][]", "a[][1]",
		"a[].b[]", "topic[]", "[]",
	}
	// fields has no two spellings of one field, which plainMatch wouldn't recognize.
	fields = []string{
		"a", "b", "payload.c", "a.b", "b.c", "a.b.c", "a.0", "a.", "ü😀", "p>=q", "topic", "source", "event_id", "payload.topic",
		"fifteen_letters", "fifteen_letters_", "a[]", "b[0]",
		"/payload/a/0", "/payload/a/b", "/payload/a.b", "/payload/b/1/a", "/payload/x~1~0y", "/payload/",
	}
	texts = []string{
		"", "a", "ab", "a\x00", "a b", "TimeOut after 5s", "timeout", "straße", "STRAẞE", "Kelvin ſ", "\u212AELVIN S", "ΟΔΟΣ", "οδος", "İi",
		`say "hi"\`, "line\nbreak", "😀", "true", "{}", `{"a":1}`, "01", "1.", "+1", " 1", "1e", "-", "0x10", "0.5", "00", "a long text that needs a hash",
	}
	numberTexts = rapid.OneOf(
		rapid.SampledFrom([]string{
			"0", "-0", "0.0", "0e999999999999", "1", "-1", "2", "1.5", "1.50", "15e-1", "500", "5e2", "5E+2", "500.0", "0.1", "0.000000000000000001",
			"0.0000000000000000005", "9999999999999999999", "-9999999999999999999.999999999999999999", "18446744073709551616",
			"1e39", "1e40", "1e-40", "1e-41", "0.01e41", "100e-42", "1e999999999999", "-1e-400",
		}),
		rapid.StringMatching(`-?(0|[1-9][0-9]{0,2})(\.[0-9]{1,3})?`),
		rapid.StringMatching(`-?(0|[1-9][0-9]{15,41})(\.[0-9]{15,41})?([eE][-+]?[0-9]{1,2})?`),
	)
	anyText = rapid.OneOf(rapid.SampledFrom(texts), numberTexts)
)

// drawString returns a JSON string, sometimes with an escape for each character.
func drawString(t *rapid.T, text string) string {
	if rapid.IntRange(0, 5).Draw(t, "escapes") < 5 {
		return string(must(json.Marshal(text)))
	}
	escaped := ""
	for i, unit := range utf16.Encode([]rune(text)) {
		escaped += fmt.Sprintf([]string{`\u%04x`, `\u%04X`}[i%2], unit)
	}
	return `"` + escaped + `"`
}

func drawObject(t *rapid.T, depth int) string {
	var members []string
	for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom(names), max(0, depth-1), 5, rapid.ID).Draw(t, "names") {
		members = append(members, drawString(t, name)+":"+drawValue(t, depth-1))
	}
	return "{" + strings.Join(members, ",") + "}"
}

func drawValue(t *rapid.T, depth int) string {
	switch kind := rapid.IntRange(0, 5).Draw(t, "kind"); {
	case kind == 1:
		return drawString(t, anyText.Draw(t, "text"))
	case kind == 2 && depth > 0:
		return drawObject(t, depth)
	case kind == 3 && depth > 0:
		elements := make([]string, rapid.IntRange(0, 3).Draw(t, "elements"))
		for i := range elements {
			elements[i] = drawValue(t, depth-1)
		}
		return "[" + strings.Join(elements, ",") + "]"
	case kind == 4:
		return rapid.SampledFrom([]string{"null", "true", "false"}).Draw(t, "literal")
	}
	return numberTexts.Draw(t, "number")
}

func drawRecords(t *rapid.T, around time.Time) []oncelog.Record {
	records := make([]oncelog.Record, rapid.IntRange(0, 40).Draw(t, "events"))
	for i := range records {
		unit := rapid.SampledFrom([]time.Duration{3 * time.Minute, time.Nanosecond, 7 * time.Second, time.Hour}).Draw(t, "unit")
		records[i] = oncelog.Record{ID: uint64(i + 1), Event: oncelog.Event{
			Topic: rapid.SampledFrom([]string{"a", "ab"}).Draw(t, "topic"), EventID: fmt.Sprint(i), Source: rapid.SampledFrom([]string{"1.50", "timeout"}).Draw(t, "source"),
			Timestamp: around.Add(unit * time.Duration(rapid.IntRange(-40, 40).Draw(t, "time"))), Payload: []byte(drawObject(t, 3)),
		}}
	}
	return records
}

// drawCondition returns a condition and one way to write it. Its operand is often taken from an
// event, so that it matches some of them.
func drawCondition(t *rapid.T, records []oncelog.Record) (c plainCondition, text string) {
	c.field = rapid.SampledFrom(fields).Draw(t, "field")
	c.operator = rapid.SampledFrom([]string{"=", "!=", "~", ">=", "<", "<=", ">", "", "!"}).Draw(t, "operator")
	if c.list = rapid.IntRange(0, 2).Draw(t, "list") == 2; c.list {
		c.field = rapid.SampledFrom(listFields).Draw(t, "list field")
		text = c.field
	} else if text = c.field; strings.ContainsAny(text, "=[") || rapid.Bool().Draw(t, "quoted field") {
		text = drawString(t, text)
	}
	if c.operator == "" || c.operator == "!" {
		return c, c.operator + text
	}
	c.operand = anyText.Draw(t, "operand")
	if len(records) > 0 && rapid.Bool().Draw(t, "from an event") {
		r := rapid.SampledFrom(records).Draw(t, "event")
		c.operand = plainField(&r, c.field).text()
		if elements := plainElements(&r, c.field); c.list && len(elements) > 0 {
			c.operand = rapid.SampledFrom(elements).Draw(t, "element").text()
		}
	}
	operand, space := c.operand, rapid.SampledFrom([]string{"", " "}).Draw(t, "space")
	if c.quoted = operand == "" || strings.ContainsAny(operand[:1], ` "01`) && plainNumber(operand) == nil || rapid.IntRange(0, 3).Draw(t, "quoted") == 3; c.quoted {
		operand = drawString(t, operand)
	}
	if c.operator == "~" && c.field[0] == '/' {
		space = " " // ~0 and ~1 would be escapes
	}
	return c, text + space + c.operator + space + operand
}

func view(r *oncelog.Record) *eval.Event {
	return &eval.Event{
		ID: r.ID, Timestamp: r.Timestamp.UnixNano(),
		Topic: []byte(r.Topic), EventID: []byte(r.EventID), Source: []byte(r.Source), Payload: slices.Clip(r.Payload),
	}
}

// finish returns the totals with their rows, and with the windows in UTC.
func finish(result *eval.Result) oncelog.Totals {
	totals := result.Finish()
	for row := range result.Rows() {
		row.Window, row.By, row.Values = row.Window.UTC(), slices.Clone(row.By), slices.Clone(row.Values)
		totals.Rows = append(totals.Rows, row)
	}
	return totals
}

func aggregate(t require.TestingT, a oncelog.Aggregation, records []oncelog.Record) oncelog.Totals {
	result, err := eval.NewResult(a)
	require.NoError(t, err)
	fold := result.NewFold()
	for i := range records {
		fold.Add(view(&records[i]))
	}
	result.Merge(fold)
	return finish(result)
}

func TestFiltersMatchTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		records := drawRecords(t, time.Unix(0, 0))
		for range 10 {
			var conditions []plainCondition
			var where []string
			for range rapid.IntRange(0, 3).Draw(t, "conditions") {
				c, text := drawCondition(t, records)
				conditions, where = append(conditions, c), append(where, text)
			}
			search := rapid.SliceOfN(anyText, 0, max(0, 2-len(where))).Draw(t, "search")
			filter, err := eval.NewFilter(where, search)
			require.NoError(t, err)
			for _, r := range records {
				require.Equal(t, plainMatch(&r, conditions, search), filter.Match(view(&r)), "where %q, search %q in %s", where, search, r.Payload)
			}
		}
	})
}

// drawSpan asks for the empty windows around a time, and returns the records that are still selected.
func drawSpan(t *rapid.T, a *oncelog.Aggregation, around time.Time, records []oncelog.Record) []oncelog.Record {
	// The model is slow, so there must not be many windows.
	reach := cmp.Or(map[string]time.Duration{"10s": 3 * time.Minute, "minute": 20 * time.Minute, "20m": 4 * time.Hour, "hour": 4 * time.Hour}[a.Window], 30*time.Hour)
	bound := func(name string) time.Time {
		if rapid.IntRange(0, 3).Draw(t, "open") == 3 {
			return time.Time{}
		}
		return around.Add(reach / 20 * time.Duration(rapid.IntRange(-20, 20).Draw(t, name)))
	}
	if a.Empty, a.Since, a.Until = true, bound("since"), bound("until"); a.Until.IsZero() {
		a.EmptyUntil = bound("empty until")
	}
	return slices.DeleteFunc(records, func(r oncelog.Record) bool {
		return r.Timestamp.Sub(around).Abs() > reach || r.Timestamp.Before(a.Since) || !a.Until.IsZero() && !r.Timestamp.Before(a.Until)
	})
}

func TestTotalsMatchTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		clock := rapid.SampledFrom(oddClocks).Draw(t, "clock")
		records := drawRecords(t, must(time.Parse(time.RFC3339, clock.at)))
		for range 5 {
			a := oncelog.Aggregation{
				By: rapid.SliceOfN(rapid.SampledFrom(fields), 0, 2).Draw(t, "by"), Zone: clock.zone,
				Window: rapid.SampledFrom([]string{"", "day", "hour", "20m", "minute", "10s", "week", "month", "year", "2h", "6h", "1d", "1w", "14d", "30d"}).Draw(t, "window"),
			}
			for _, field := range rapid.SliceOfN(rapid.SampledFrom(fields), 0, 5).Draw(t, "functions") {
				a.Functions = append(a.Functions, rapid.SampledFrom(oncelog.FunctionKinds()).Draw(t, "kind").Of(field))
			}
			if len(a.By) > 0 {
				a.Top = rapid.IntRange(0, 3).Draw(t, "top")
			}
			matching := slices.Clone(records)
			if a.Window != "" && rapid.Bool().Draw(t, "empty") {
				matching = drawSpan(t, &a, must(time.Parse(time.RFC3339, clock.at)), matching)
			}
			selected := slices.Clone(matching)
			if rapid.Bool().Draw(t, "filtered") {
				c, text := drawCondition(t, records)
				a.Where, matching = []string{text}, slices.DeleteFunc(matching, func(r oncelog.Record) bool { return !c.holds(&r) })
			}

			// Neither the order of the events nor their division among folds may matter.
			result, err := eval.NewResult(a)
			require.NoError(t, err)
			folds := []*eval.Fold{result.NewFold(), result.NewFold()}
			for _, r := range rapid.Permutation(selected).Draw(t, "order") {
				choice := rapid.IntRange(0, 9).Draw(t, "fold")
				if folds[choice%2].Add(view(&r)); choice > 7 {
					result.Merge(folds[choice%2])
				}
			}
			result.Merge(folds[0])
			result.Merge(folds[1])
			require.Equal(t, plainTotals(a, matching), finish(result))
		}
	})
}

// The random test picks few instants near each change. This test picks all that could be special.
func TestWindowsFollowOddClocks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, clock := range oddClocks {
		var records []oncelog.Record
		at := must(time.Parse(time.RFC3339, clock.at))
		for d := -150 * time.Minute; d <= 150*time.Minute; d += 15 * time.Minute {
			for _, timestamp := range []time.Time{at.Add(d), at.Add(d - 1), at.Add(12 * d)} {
				records = append(records, oncelog.Record{Event: oncelog.Event{Timestamp: timestamp}})
			}
		}
		for _, window := range []string{"20m", "hour", "2h", "3h", "12h", "day", "week", "month", "year"} {
			a := oncelog.Aggregation{Window: window, Zone: clock.zone}
			require.Equal(t, plainTotals(a, records), aggregate(t, a, records), "%s at %v", window, clock)
			a.Empty, a.Since, a.Until = true, at.Add(-3*time.Hour), at.Add(3*time.Hour)
			require.Equal(t, plainTotals(a, nil), aggregate(t, a, nil), "empty %s at %v", window, clock)
		}
	}
}

// FuzzFields compares the scanner with encoding/json. It uses two payloads, because the scanner
// remembers the members of the previous one. Bytes that aren't a payload must not make it panic.
func FuzzFields(f *testing.F) {
	f.Add(`{"a":{"b":1.50},"a.b":2,"some_long_name":3}`, `{"a":{"bc":1},"a.b":"2","some_long_name_":4}`, "some_long_name", "1.5")
	f.Add(`{"x":["]",{"\"":"\\"}],"it\u0065ms":[null,{"sku":"\ud83d\ude00 Straße"}]}`, `{}`, "/payload/items/1/sku", "STRAẞE")
	f.Add(`{"n":-12.5e-3,"o":{"":[]},"big":1e41}`, `{"n":{"o":{"":[]},"big":1e40},"o":true}`, "o", "0.0125")
	f.Add(`{"a":"cut off\`, `{"a":[`, "a", "")
	f.Fuzz(func(t *testing.T, first, second, field, search string) {
		a := oncelog.Aggregation{By: []string{field, "a.b", "/payload/a/0"}, Functions: []oncelog.Function{oncelog.Sum.Of(field), oncelog.Avg.Of(field)}}
		filter, err := eval.NewFilter(nil, []string{search})
		if err != nil || eval.CheckAggregate(a) != nil {
			return
		}
		records := []oncelog.Record{{ID: 1}, {ID: 2}}
		records[0].Payload, records[1].Payload = []byte(first), []byte(second)
		totals, found := aggregate(t, a, records), filter.Match(view(&records[0]))
		if isPayload(records[0].Payload) && isPayload(records[1].Payload) {
			require.Equal(t, plainTotals(a, records), totals)
			require.Equal(t, plainMatch(&records[0], nil, []string{search}), found)
		}
	})
}

// FuzzLists compares the conditions for lists with the model, in which a path is one of all the ways to
// name a value. Bytes that aren't a payload must not cause a panic.
func FuzzLists(f *testing.F) {
	f.Add(`{"tags":["eu",null,"tri\u0061l"]}`, "tags[]", "trial")
	f.Add(`{"items":[{"sku":"]"},{"a.b":[1.50,[2]]}],"items[1]":{"a":{"b":[3]}}}`, "items[1].a.b[]", "1.5")
	f.Add(`{"a":[[1],[2,3]],"a[]":[4],"a[01]":[5]}`, "a[][1]", "3")
	f.Add(`{"a":[{"b":`, "a[].b", "")
	f.Fuzz(func(t *testing.T, payload, field, operand string) {
		parsed, err := eval.ParseCondition(field)
		if err != nil || parsed.Field.Origin != eval.InList || strings.ContainsAny(field, "=<>~! ") || !utf8.ValidString(operand) ||
			strings.Count(payload, "[") > 12 { // the model has two paths for each level
			return
		}
		r := oncelog.Record{Event: oncelog.Event{Payload: []byte(payload)}}
		for _, operator := range []string{"=", "!=", ">", "~"} {
			c := plainCondition{field: field, operator: operator, operand: operand, list: true}
			written := operand
			if c.quoted = plainNumber(operand) == nil; c.quoted {
				written = string(must(json.Marshal(operand)))
			}
			found := must(eval.NewFilter([]string{field + operator + written}, nil)).Match(view(&r))
			if isPayload(r.Payload) {
				require.Equal(t, c.holds(&r), found, operator)
			}
		}
	})
}

// isPayload reports whether the log could contain p. It allows duplicate names.
func isPayload(p []byte) bool {
	var compact bytes.Buffer
	if json.Compact(&compact, p) != nil || !bytes.Equal(compact.Bytes(), p) || p[0] != '{' || !utf8.Valid(p) {
		return false
	}
	d := json.NewDecoder(&compact)
	for d.UseNumber(); ; {
		token, err := d.Token()
		if text, _ := token.(string); err != nil || strings.ContainsRune(text, utf8.RuneError) { // a lone surrogate
			return err != nil
		}
	}
}

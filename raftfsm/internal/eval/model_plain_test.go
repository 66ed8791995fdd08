package eval_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// This file is a second implementation of filters and totals, written to be obviously right. It
// shares no code with the first.

// plainValue is the JSON of a value. It's nil if the value is missing.
type plainValue json.RawMessage

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// children calls visit with each member of an object or element of an array, in order.
func (v plainValue) children(visit func(name string, child plainValue)) {
	if v[0] != '{' && v[0] != '[' {
		return
	}
	d := json.NewDecoder(bytes.NewReader(v))
	must(d.Token())
	for i := 0; d.More(); i++ {
		name := strconv.Itoa(i)
		if v[0] == '{' {
			name = must(d.Token()).(string)
		}
		var child json.RawMessage
		must(0, d.Decode(&child))
		visit(name, plainValue(child))
	}
}

func (v plainValue) dotted(path string) (first plainValue) {
	if v[0] != '{' {
		return nil
	}
	v.children(func(name string, child plainValue) {
		if first == nil && name == path {
			first = child
		} else if rest, ok := strings.CutPrefix(path, name+"."); first == nil && ok {
			first = child.dotted(rest)
		}
	})
	return first
}

func (v plainValue) pointer(names []string) (first plainValue) {
	if len(names) == 0 {
		return v
	}
	v.children(func(name string, child plainValue) {
		if first == nil && name == strings.ReplaceAll(strings.ReplaceAll(names[0], "~1", "/"), "~0", "~") {
			first = child.pointer(names[1:])
		}
	})
	return first
}

// reachable adds every value inside v to all, under each path that a condition can write for it.
func (v plainValue) reachable(path string, all map[string][]plainValue) {
	all[path] = append(all[path], v)
	v.children(func(name string, child plainValue) {
		if v[0] == '{' {
			child.reachable(path+"."+name, all)
		} else {
			child.reachable(path+"[]", all)
			child.reachable(path+"["+name+"]", all)
		}
	})
}

// plainElements returns the values of a path into lists, without nulls.
func plainElements(r *oncelog.Record, field string) []plainValue {
	all := map[string][]plainValue{}
	plainValue(r.Payload).reachable("", all)
	isNull := func(v plainValue) bool { return string(v) == "null" }
	return slices.DeleteFunc(all["."+strings.TrimPrefix(field, "payload.")], isNull)
}

func plainField(r *oncelog.Record, field string) (v plainValue) {
	if own, ok := map[string]string{"topic": r.Topic, "source": r.Source, "event_id": r.EventID}[field]; ok {
		return must(json.Marshal(own))
	}
	if pointer, ok := strings.CutPrefix(field, "/payload/"); ok {
		v = plainValue(r.Payload).pointer(strings.Split(pointer, "/"))
	} else {
		v = plainValue(r.Payload).dotted(strings.TrimPrefix(field, "payload."))
	}
	if string(v) == "null" {
		return nil
	}
	return v
}

var jsonNumber = regexp.MustCompile(`^-?((?:0|[1-9][0-9]*)(?:\.[0-9]+)?)(?:[eE]([-+]?[0-9]+))?$`)

// plainNumber returns the value of a numeric text, or nil.
func plainNumber(text string) *big.Rat {
	parts := jsonNumber.FindStringSubmatch(text)
	if parts == nil {
		return nil
	}
	if strings.Trim(parts[1], "0.") == "" {
		return new(big.Rat)
	}
	if exponent, _ := strconv.ParseFloat(parts[2], 64); max(exponent, -exponent) > float64(100+len(text)) {
		return nil // math/big would take too long
	}
	n, _ := new(big.Rat).SetString(text)
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(plainDecimal(n), "-"), ".")
	if len(whole) > 40 || len(fraction) > 40 {
		return nil
	}
	return n
}

func plainDecimal(n *big.Rat) string {
	places, _ := n.FloatPrec()
	return n.FloatString(places)
}

func (v plainValue) isString() bool { return v != nil && v[0] == '"' }
func (v plainValue) isNumber() bool { return jsonNumber.Match(v) }

func (v plainValue) text() (text string) {
	if v.isString() {
		must(0, json.Unmarshal(v, &text))
		return text
	}
	if n := plainNumber(string(v)); n != nil {
		return plainDecimal(n)
	}
	return string(v)
}

func (v plainValue) number() *big.Rat { return plainNumber(v.text()) }

func plainContains(text, part string) bool {
	runes, n := []rune(text), len([]rune(part))
	for i := 0; i+n <= len(runes); i++ {
		if strings.EqualFold(string(runes[i:i+n]), part) {
			return true
		}
	}
	return false
}

func (v plainValue) search(part string) (found bool) {
	v.children(func(_ string, child plainValue) { found = found || child.search(part) })
	return found || (v.isString() || v.isNumber()) && plainContains(v.text(), part)
}

// plainCondition is a condition before it's written down. Its operator is "" or "!" if it has no
// operand.
type plainCondition struct {
	field, operator, operand string
	quoted, list             bool
}

func (c plainCondition) holds(r *oncelog.Record) bool {
	if !c.list {
		return c.holdsFor(plainField(r, c.field))
	}
	if positive, isNegative := strings.CutPrefix(c.operator, "!"); isNegative {
		c.operator = positive
		return !c.holds(r)
	}
	return slices.ContainsFunc(plainElements(r, c.field), c.holdsFor)
}

func (c plainCondition) holdsFor(v plainValue) bool {
	number := plainNumber(c.operand)
	if c.quoted {
		number = nil
	}
	equal := v != nil && v.text() == c.operand || v.isNumber() && v.number() != nil && number != nil && v.number().Cmp(number) == 0
	switch c.operator {
	case "", "!":
		return (v != nil) == (c.operator == "")
	case "=", "!=":
		return equal == (c.operator == "=")
	case "~":
		return v != nil && plainContains(v.text(), c.operand)
	}
	var order int
	switch {
	case number != nil && v.number() != nil:
		order = v.number().Cmp(number)
	case number == nil && v.isString():
		order = strings.Compare(v.text(), c.operand)
	default:
		return false
	}
	return strings.Contains(c.operator, []string{"<", "=", ">"}[order+1])
}

func plainMatch(r *oncelog.Record, where []plainCondition, search []string) bool {
	for _, c := range where {
		if !c.holds(r) && !slices.ContainsFunc(where, func(other plainCondition) bool {
			return c.operator == "=" && other.operator == "=" && other.field == c.field && other.list == c.list &&
				other.holds(r)
		}) {
			return false
		}
	}
	return !slices.ContainsFunc(search, func(part string) bool { return !plainValue(r.Payload).search(part) })
}

// plainWindow returns the start of the window with t, by watching the zone's clock.
func plainWindow(t time.Time, window string, zone *time.Location) time.Time {
	t = t.In(zone)
	window = cmp.Or(map[string]string{"minute": "1m", "hour": "1h", "1d": "day", "1w": "week"}[window], window)
	length, err := time.ParseDuration(window)
	if err == nil && length <= time.Hour {
		for t = t.Truncate(time.Second); ; t = t.Add(-time.Second) {
			_, offset := t.Zone()
			_, before := t.Add(-time.Second).Zone()
			if offset != before || time.Duration(60*t.Minute()+t.Second())*time.Second%length == 0 {
				return t
			}
		}
	}
	hours := cmp.Or(int(length.Hours()), 24)
	dateOf := func(t time.Time) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), t.Hour()/hours*hours, 0, 0, 0, time.UTC)
	}
	date := dateOf(t)
	for window == "week" && date.Weekday() != time.Monday || window == "month" && date.Day() != 1 || window == "year" && date.YearDay() != 1 {
		date = date.AddDate(0, 0, -1)
	}
	if days, err := strconv.Atoi(strings.TrimSuffix(window, "d")); err == nil {
		for monday := time.Date(1969, 12, 29, 0, 0, 0, 0, time.UTC); (date.Unix()-monday.Unix())/86400%int64(days) != 0; {
			date = date.AddDate(0, 0, -1)
		}
	}
	t = date.Add(-16 * time.Hour).In(zone)
	for _, step := range []time.Duration{time.Minute, time.Second} {
		for dateOf(t.Add(step)).Before(date) {
			t = t.Add(step)
		}
	}
	return t.Add(time.Second)
}

func plainFunction(f oncelog.Function, records []oncelog.Record) oncelog.Value {
	var numbers []*big.Rat
	sum, texts, last := new(big.Rat), map[string]bool{}, oncelog.Value{Null: true}
	for _, r := range slices.SortedFunc(slices.Values(records), func(a, b oncelog.Record) int {
		return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.ID, b.ID))
	}) {
		v := plainField(&r, f.Field)
		if v != nil {
			texts[v.text()], last = true, oncelog.Value{Text: v.text()}
		}
		if n := v.number(); n != nil {
			numbers = append(numbers, n)
			sum.Add(sum, n)
		}
	}
	switch {
	case f.Kind == oncelog.Last:
		return last
	case f.Kind == oncelog.Distinct:
		return oncelog.Value{Text: strconv.Itoa(len(texts))}
	case f.Kind == oncelog.Sum:
		return oncelog.Value{Text: plainDecimal(sum)}
	case len(numbers) == 0:
		return oncelog.Value{Null: true}
	case f.Kind == oncelog.Min:
		return oncelog.Value{Text: plainDecimal(slices.MinFunc(numbers, (*big.Rat).Cmp))}
	case f.Kind == oncelog.Max:
		return oncelog.Value{Text: plainDecimal(slices.MaxFunc(numbers, (*big.Rat).Cmp))}
	case f.Kind.IsPercentile():
		// It's the least value that at least this share of the values don't exceed.
		slices.SortFunc(numbers, (*big.Rat).Cmp)
		percent, rank := must(strconv.Atoi(string(f.Kind[1:]))), 1
		for 100*rank < percent*len(numbers) {
			rank++
		}
		return oncelog.Value{Text: plainDecimal(numbers[rank-1])}
	}
	mean := sum.Quo(sum, big.NewRat(int64(len(numbers)), 1))
	text := mean.FloatString(18) // rounds half away from zero
	if places, exact := mean.FloatPrec(); exact && places == 19 {
		if digits := mean.FloatString(19); regexp.MustCompile(`[02468]5$`).MatchString(digits) {
			text = digits[:len(digits)-1]
		}
	}
	mean.SetString(text)
	return oncelog.Value{Text: plainDecimal(mean)}
}

func compareTexts(a, b []oncelog.Value) int {
	return slices.CompareFunc(a, b, func(a, b oncelog.Value) int {
		return cmp.Or(strings.Compare(fmt.Sprint(a.Null), fmt.Sprint(b.Null)), strings.Compare(a.Text, b.Text))
	})
}

// plainTotals returns the totals of the matching records, which are sorted by position.
func plainTotals(a oncelog.Aggregation, records []oncelog.Record) oncelog.Totals {
	rows, members := map[string]oncelog.Row{}, map[string][]oncelog.Record{}
	if a.Window == "" && len(a.By) == 0 {
		rows[fmt.Sprintf("%#v", oncelog.Row{})] = oncelog.Row{}
	}
	zone := must(time.LoadLocation(a.Zone))
	for _, r := range records {
		var row oncelog.Row
		if a.Window != "" {
			row.Window = plainWindow(r.Timestamp, a.Window, zone).UTC()
		}
		for _, field := range a.By {
			v := plainField(&r, field)
			row.By = append(row.By, oncelog.Value{Text: v.text(), Null: v == nil})
		}
		key := fmt.Sprintf("%#v", row)
		rows[key], members[key] = row, append(members[key], r)
	}
	totals := oncelog.Totals{Count: uint64(len(records)), Skipped: plainSkipped(a, records)}
	for key, row := range rows {
		row.Count = uint64(len(members[key]))
		for _, f := range a.Functions {
			row.Values = append(row.Values, plainFunction(f, members[key]))
		}
		totals.Rows = append(totals.Rows, row)
	}
	rank := func(oncelog.Row) int { return 0 }
	if a.Top > 0 {
		groups := plainRanking(a, totals.Rows)
		rank = func(row oncelog.Row) int { return slices.Index(groups, fmt.Sprintf("%#v", row.By)) }
		totals.Rows = slices.DeleteFunc(totals.Rows, func(row oncelog.Row) bool { return rank(row) >= a.Top })
		totals.OtherGroups = uint64(max(0, len(groups)-a.Top))
	}
	if a.Empty {
		totals.Rows = plainWithEmpty(a, totals.Rows)
	}
	slices.SortFunc(totals.Rows, func(a, b oncelog.Row) int {
		return cmp.Or(a.Window.Compare(b.Window), cmp.Compare(rank(a), rank(b)), compareTexts(a.By, b.By))
	})
	return totals
}

// plainWithEmpty adds the missing rows. It finds the windows by going back from each to the one before it.
func plainWithEmpty(a oncelog.Aggregation, rows []oncelog.Row) []oncelog.Row {
	groups, windows, has := map[string][]oncelog.Value{}, map[time.Time]bool{}, map[string]bool{}
	if len(a.By) == 0 {
		groups[fmt.Sprintf("%#v", oncelog.Row{}.By)] = nil
	}
	for _, row := range rows {
		group := fmt.Sprintf("%#v", row.By)
		groups[group], has[row.Window.String()+group] = row.By, true
	}
	zone, since, until := must(time.LoadLocation(a.Zone)), a.Since, cmp.Or(a.Until, a.EmptyUntil)
	for _, row := range rows {
		start := row.Window
		if windows[start] = true; a.Since.IsZero() && (since.IsZero() || start.Before(since)) {
			since = start
		}
		if a.Until.IsZero() && !start.Before(until) {
			until = start.Add(1)
		}
	}
	if !since.IsZero() && since.Before(until) {
		first := plainWindow(since, a.Window, zone)
		windows[first.UTC()] = true // a step of an hour can pass over it
		for t := until.Add(-1); !t.Before(since); t = t.Add(-1) {
			start := plainWindow(t, a.Window, zone).UTC()
			if !start.Before(first) {
				windows[start] = true
			}
			// If the clock was set back in between, other windows may have interrupted this one.
			if t.In(zone).Format("-070000") != start.In(zone).Format("-070000") && t.Sub(start) > time.Hour {
				start = t.Add(-time.Hour)
			}
			t = start
		}
	}
	for window := range windows {
		for group, by := range groups {
			row := oncelog.Row{Window: window, By: by}
			for _, f := range a.Functions {
				row.Values = append(row.Values, plainFunction(f, nil))
			}
			if !has[window.String()+group] {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// plainRanking returns the groups, starting with the greatest.
func plainRanking(a oncelog.Aggregation, rows []oncelog.Row) []string {
	scores, texts := map[string]*big.Rat{}, map[string][]oncelog.Value{}
	for _, row := range rows {
		group, score := fmt.Sprintf("%#v", row.By), big.NewRat(int64(row.Count), 1)
		if i := slices.IndexFunc(a.Functions, func(f oncelog.Function) bool { return f.Kind == oncelog.Sum }); i >= 0 {
			score.SetString(row.Values[i].Text)
		}
		scores[group], texts[group] = score.Add(score, cmp.Or(scores[group], new(big.Rat))), row.By
	}
	return slices.SortedFunc(maps.Keys(scores), func(a, b string) int {
		return cmp.Or(scores[b].Cmp(scores[a]), compareTexts(texts[a], texts[b]))
	})
}

func plainSkipped(a oncelog.Aggregation, records []oncelog.Record) (all []oncelog.Skipped) {
	for i, f := range a.Functions {
		if slices.ContainsFunc(a.Functions[:i], func(other oncelog.Function) bool { return other.Field == f.Field }) {
			continue
		}
		numeric := slices.ContainsFunc(a.Functions, func(other oncelog.Function) bool {
			return other.Field == f.Field && other.Kind != oncelog.Distinct && other.Kind != oncelog.Last
		})
		skipped := oncelog.Skipped{Field: f.Field}
		for _, r := range records {
			if v := plainField(&r, f.Field); v == nil || numeric && v.number() == nil {
				skipped.Count, skipped.FirstID = skipped.Count+1, cmp.Or(skipped.FirstID, r.ID)
			}
		}
		if skipped.Count > 0 {
			all = append(all, skipped)
		}
	}
	return all
}

package query

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/internal/habit"
)

// Doubts returns a warning for each part of a query that is valid, but probably doesn't mean what its
// author thinks, such as the condition customer!='acme'. It looks only at what was written, not at
// any event, and ignores the parts that [CheckAggregate] rejects.
//
// Unlike the meaning of a query, the doubts about it can change from one version to the next. So a
// state machine must not depend on them.
func Doubts(a oncelog.Aggregation) (warnings []oncelog.Warning) {
	doubt := func(parameter, value, detail string) {
		w := oncelog.Warning{Code: oncelog.WarnDoubtful, Parameter: parameter, Value: value, Detail: detail}
		if detail != "" && !slices.Contains(warnings, w) {
			warnings = append(warnings, w)
		}
	}
	for _, text := range a.Where {
		doubt("where", text, eval.Doubt(text))
	}
	for _, name := range a.By {
		doubt("by", name, doubtAboutColumn(name))
	}
	for _, f := range a.Functions {
		doubt(string(f.Kind), f.Field, doubtAboutColumn(f.Field))
	}
	doubt("zone", a.Zone, doubtAboutZone(a.Zone))
	return slices.Concat(warnings, EmptyRanges(&a.Query), emptyIntervals(a.Where, true))
}

// MeterDoubts is [Doubts] for the definition of a meter.
func MeterDoubts(m *oncelog.Meter) []oncelog.Warning {
	warnings := Doubts(m.Aggregation())
	for _, f := range m.Also.List() {
		for _, w := range Doubts(oncelog.Aggregation{Functions: []oncelog.Function{f}}) {
			w.Parameter = eval.ExtraParameter(f.Kind)
			warnings = append(warnings, w)
		}
	}
	for _, name := range aliasNames(m) {
		for _, w := range Doubts(oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of(name)}}) {
			w.Parameter = "aliases"
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// doubtAboutColumn returns what is probably wrong with the field of a group or a function, or "".
func doubtAboutColumn(name string) string {
	f, err := eval.ParseField(name)
	if err != nil || name[0] == '/' || oncelog.UnquoteField(name) != name {
		return ""
	}
	advice := habit.InField(name)
	switch {
	case strings.Contains(f.Path, "[]"):
		advice = "only conditions can look at every element of a list"
	case f.HasBrackets():
		advice = "brackets work only in conditions; write " + pointerTo(f.Path)
	}
	if advice == "" {
		return ""
	}
	return advice + "; if the field has this name, put it in double quotes"
}

// pointerTo returns the JSON pointer for a path such as items[0].sku.
func pointerTo(path string) string {
	return eval.Field{Origin: eval.AtDottedPath, Path: path}.Pointer()
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

var (
	zonesWithoutSummer = map[string]string{"EST": "America/New_York", "MST": "America/Denver"}
	posixZone          = regexp.MustCompile(`^Etc/GMT([+-])([1-9][0-9]?)$`)
)

// doubtAboutZone notices the IANA names that don't mean what they seem to.
func doubtAboutZone(name string) string {
	if place, ok := zonesWithoutSummer[name]; ok {
		return "this zone has no daylight saving time; name a place, such as " + place
	}
	if m := posixZone.FindStringSubmatch(name); m != nil {
		return fmt.Sprintf("the sign in this name is reversed, so it means UTC%s%s; "+
			"name a place, such as Europe/Berlin",
			map[string]string{"+": "-", "-": "+"}[m[1]], m[2])
	}
	return ""
}

func emptyRange(parameter, value, text string, args ...any) oncelog.Warning {
	detail := fmt.Sprintf(text, args...)
	return oncelog.Warning{Code: oncelog.WarnEmptyRange, Parameter: parameter, Value: value, Detail: detail}
}

// EmptyRanges returns the warnings about times and positions with nothing between them.
func EmptyRanges(q *oncelog.Query) (warnings []oncelog.Warning) {
	if !q.Since.IsZero() && q.Until.Equal(q.Since) {
		warnings = append(warnings, emptyRange("until", timeText(q.Until),
			"it isn't later than since, so no event can match; it's exclusive, so for a whole day, write the next day"))
	}
	// A reader who has seen everything below Before continues with After = Before-1, on purpose.
	if q.Before > 0 && q.After >= q.Before && q.After != oncelog.Newest {
		warnings = append(warnings, emptyRange("before", strconv.FormatUint(q.Before, 10),
			"it isn't above after (%d), so no event can match; both bounds are exclusive", q.After))
	}
	return warnings
}

// emptyIntervals returns the warnings about two conditions that no number can meet, such as ms<10 and
// ms>500. Their author expects that one of them is enough. withEqual includes bounds such as ms>=5 and ms<5.
func emptyIntervals(where []string, withEqual bool) (warnings []oncelog.Warning) {
	type bound struct {
		eval.Condition
		text   string
		number Amount
	}
	var bounds []bound
	for _, text := range where {
		c, err := eval.ParseCondition(text)
		// In a list, each of two conditions can hold for another element.
		if number, ok := ParseAmount([]byte(c.Operand)); err == nil && ok && !c.Quoted && c.Field.Origin != eval.InList {
			bounds = append(bounds, bound{c, text, number})
		}
	}
	for _, upper := range bounds {
		i := slices.IndexFunc(bounds, func(lower bound) bool {
			if lower.Field != upper.Field || !isAmong(lower.Operator, eval.Greater, eval.GreaterOrEqual) ||
				!isAmong(upper.Operator, eval.Less, eval.LessOrEqual) {
				return false
			}
			if withEqual && (lower.Operator == eval.Greater || upper.Operator == eval.Less) {
				return !upper.number.Exceeds(lower.number)
			}
			return lower.number.Exceeds(upper.number)
		})
		if i >= 0 {
			warnings = append(warnings, emptyRange("where", upper.text,
				"all conditions must hold, and no number also meets %s; ask for each range separately", bounds[i].text))
		}
	}
	return warnings
}

func isAmong[T comparable](v T, others ...T) bool { return slices.Contains(others, v) }

// CheckStrictly is like [Check], and also rejects conditions that [Doubts] would warn about.
func CheckStrictly(where []string) error {
	if err := Check(where, nil); err != nil {
		return err
	}
	return firstAsError(Doubts(oncelog.Aggregation{Query: oncelog.Query{Where: where}}))
}

func firstAsError(warnings []oncelog.Warning) error {
	if len(warnings) == 0 {
		return nil
	}
	return &Error{Parameter: warnings[0].Parameter, Value: warnings[0].Value, Detail: warnings[0].Detail}
}

// CheckSelection returns an [*Error] if a read's conditions or times can't mean what their author thinks. Equal bounds are
// valid, because a program that computes its range can get them, and so can [EndOfRange].
func CheckSelection(where []string, since, until time.Time) error {
	if !since.IsZero() && !until.IsZero() && until.Before(since) {
		return &Error{
			Parameter: "until", Value: timeText(until),
			Detail: fmt.Sprintf("it's earlier than since (%s), so no event can match; swap them, or check the year", timeText(since)),
		}
	}
	if err := Check(where, nil); err != nil {
		return err
	}
	for _, text := range where {
		if doubt := eval.Doubt(text); doubt != "" {
			return &Error{Parameter: "where", Value: text, Detail: doubt}
		}
	}
	return firstAsError(emptyIntervals(where, false))
}

package definitions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/raftfsm"
)

func fileOf(t require.TestingT, text string) *File {
	f, err := parse("f", lines(text))
	require.NoError(t, err, text)
	return f
}

// stateOf returns a cluster with the definitions of a file, as an admin sees it.
func stateOf(f *File) *state {
	s := &state{rights: []access.Right{access.Admin}}
	for _, l := range f.schemas {
		s.schemas = append(s.schemas, l.want)
	}
	for _, l := range f.meters {
		s.meters = append(s.meters, oncelog.MeterStatus{Meter: l.want, Ready: true, Protected: l.values[protectKey] == true})
	}
	for _, l := range f.thresholds {
		s.meter(l.name).Thresholds = l.want
	}
	for _, l := range f.consumers {
		s.consumers = append(s.consumers, oncelog.Consumer{Name: l.name, ConsumerSettings: l.want})
	}
	for _, l := range f.rules {
		s.rules = append(s.rules, l.want)
	}
	return s
}

// outline returns a plan's problems, or else its steps.
func outline(p *Plan) string {
	var steps []string
	for _, s := range p.Steps {
		if s.Loss {
			s.Action = "LOSS"
		}
		steps = append(steps, strings.TrimSpace(fmt.Sprint(s.Action, " ", s.Name, " ", s.Detail)))
	}
	return cmp.Or(p.Problems.Error(), strings.Join(steps, "; "))
}

func TestPlans(t *testing.T) {
	t.Parallel()
	const (
		meter    = "[meter.m] | topic = 'a' | window = 'minute' | "
		kept     = meter + "keep = '2h' | "
		balance  = " | topic = 'a' | sum = 'n' | grants = 'g' | "
		summing  = "[meter.m] | topic = 'a' | sum = 'n' | "
		revised  = summing + "where = 'a=1' | alias = ['n=x', 'n=y'] | "
		consumer = "[consumer.c] | "
		rule     = "[retention.'a*'] | max-age = '2d' | "
	)
	watched := func(names ...string) (text string) {
		for _, name := range names {
			text += "meter." + name + " = {topic = 'a', thresholds = {notices = 'g', total = 1}} | "
		}
		return text
	}
	full := watched("a", "b", "c", "d")
	asDefiner := func(s *state) { s.rights = []access.Right{access.Define} }
	paused := func(s *state) { s.rules[0].Resting = true }
	trimmed := func(s *state) { s.stats.Topics = []oncelog.TopicStats{{Topic: "a", Count: 8, Retained: 1}} }
	for name, c := range map[string]struct {
		has, file, want string
		prepare         func(*state)
	}{
		"equal JSON":       {`schema.a.json = '{"minimum":10,"title":"a"}'`, `schema.a.json = '{"title":"\u0061", "minimum":1e1}'`, "$", nil},
		"large numbers":    {`schema.a.json = '{"const":9007199254740992}'`, `schema.a.json = '{"const":9007199254740993}'`, "change a", nil},
		"order of schemas": {"", "[schema] | '*'.json = 'false' | 'ab*'.json = 'true' | a.json = 'true'", `create a; create ab\*; create \*`, nil},

		"other spellings": {kept + "where = ['a=1', 'b=2']", "[meter.m] | topic = ['a'] | window = '60s' | zone = 'UTC' | keep = '120m' | where = ['b == 2', 'a=1']", "$", nil},
		"omitted keep":    {kept, meter, "leave m its keep of 2h isn't in the file$", nil},
		"first keep":      {"", kept, "create m", asDefiner},
		"shorter keep":    {kept, meter + "keep = '1h'", "LOSS m keep 2h to 1h", nil},
		"longer keep":     {kept, meter + "keep = '3h'", "change m", nil},
		"keep as definer": {kept, meter + "keep = '3h'", "f:4: .* admin", asDefiner},
		"fixed meter":     {kept + "sum = 'a'", kept + "sum = 'b'", `f:5: .*\(sum a to b\); add a second meter .* lack 7 events`, trimmed},
		"counting meter":  {kept, kept, "wait m", func(s *state) { s.meters[0].Ready = false }},
		"too many meters": {"", kept, "f:1: .* can have 16", func(s *state) { s.meters = make([]oncelog.MeterStatus, 16) }},

		"added topic":         {"meter.m.topic = 'a'", "meter.m.topic = ['b', 'a']", `LOSS m topic \["a"\] to \["a", "b"\]$`, nil},
		"wider prefix":        {"meter.m.topic = ['ab', 'ac*']", "meter.m.topic = 'a*'", "LOSS m topic", nil},
		"freed notices":       {watched("a"), "meter.a = {topic = '*', thresholds.off = true}", "change a off; LOSS a topic", nil},
		"same revision":       {revised + "protect = true", revised + "protect = true", "$", asDefiner},
		"omitted revision":    {revised + "protect = true", summing, `leave m where .* isn't in the file; leave m alias .*; leave m its protection`, nil},
		"cleared lists":       {revised, summing + "where = [] | alias = []", `LOSS m where \["a=1"\] to none, alias .* to none$`, nil},
		"order of aliases":    {revised, summing + "alias = ['n=y', 'n=x']", "LOSS m alias", nil},
		"revision as definer": {summing, summing + "where = 'a=1'", "f:4: .* admin", asDefiner},
		"first aliases":       {"", revised + "protect = false", "create m$", asDefiner},
		"protection":          {summing, summing + "protect = true", "change m protect$", nil},
		"new protected meter": {"", summing + "protect = true | " + rule, `create m; change m protect; LOSS a\*`, nil},
		"protects as definer": {"", summing + "protect = true", "f:4: .* admin", asDefiner},
		"ended protection":    {summing + "protect = true", summing + "protect = false", "LOSS m no longer protect$", nil},
		"unlisted, protected": {summing + "protect = true", "", "leave m not in the file$", nil},

		"shared grants":   {"", "[meter.m]" + balance + "after = 0 | [meter.n]" + balance, "create n; create m", nil},
		"taken grants":    {"", "[meter.m]" + balance + "[meter.n]" + balance, "f:8: .* add after = 0", nil},
		"later positions": {"[meter.m]" + balance + consumer, "[meter.m]" + balance + "after = 9 | " + consumer + "after = 9", "$", nil},
		"beyond the log":  {"", consumer + "after = 9", "f:2: .* last position", nil},

		"omitted thresholds":    {watched("a"), "meter.a.topic = 'a'", "leave a its thresholds aren't in the file$", nil},
		"thresholds as definer": {"", watched("a"), "f:1: .* admin", asDefiner},
		"too many thresholds":   {full, watched("e"), "f:1: .* only 4 meters", nil},
		"moved thresholds":      {full, watched("e") + "meter.a = {topic = 'a', thresholds.off = true}", "create e; change a off; create e notices g", nil},
		"grants as notices":     {"", watched("a") + "[meter.m]" + balance, "f:1: .* a balance's grants", nil},

		"omitted settings":     {consumer + "lease = '5s' | lanes = 2 | attempts = 3 | topic = '*'", consumer, "leave c lease 5s isn't in the file; leave c attempts 3 isn't in the file$", nil},
		"omitted defaults":     {consumer + "lease = '30s' | attempts = 0", consumer, "$", nil},
		"listed settings":      {consumer + "lease = '5s' | attempts = 3", consumer + "lease = '5s' | attempts = 3", "$", nil},
		"omitted conditions":   {consumer + "where = 'a=1'", consumer, "LOSS c where", nil},
		"omitted source":       {consumer + "source = 'a'", consumer, `f:1: .* write source = "a"`, nil},
		"fixed lanes":          {consumer + "lanes = 2", consumer + "lanes = 3", "f:2: .* second consumer .* after = 7", func(s *state) { s.consumers[0].Done = 7 }},
		"fewer attempts":       {consumer + "attempts = 0", consumer + "attempts = 3", "LOSS c attempts unlimited to 3", nil},
		"more attempts":        {consumer + "attempts = 3", consumer + "attempts = 0", "change c", asDefiner},
		"selection as definer": {consumer, consumer + "topic = 'a'", "f:2: .* admin", asDefiner},

		"first rule":       {"", rule, `LOSS a\*`, nil},
		"longer exception": {rule, "retention.ab.max-age = '3d'", `create ab max-age 2d to 3d; leave a\*`, nil},
		"permanent keys":   {rule + "keep-keys = '7d'", rule, `change a\* keep-keys 7d to none`, nil},
		"literal rule":     {rule, rule, `LOSS a\*`, func(s *state) { s.rules[0].Literal = true }},
		"rule as definer":  {rule, "retention.b.forever = true", "f:1: .* admin", asDefiner},
		"same paused rule": {rule, rule + kept, "create m$", paused},
		"rule in a pause":  {rule, "retention.ab.max-age = '3d'", "f:1: .* retention confirm", paused},
		"keep in a pause":  {kept, meter + "keep = '3h'", "f:4: .* retention confirm", func(s *state) { s.meters[0].Paused = true }},
	} {
		t.Run(name, func(t *testing.T) {
			s := stateOf(fileOf(t, c.has))
			if c.prepare != nil {
				c.prepare(s)
			}
			require.Regexp(t, "^"+c.want, outline(compare(fileOf(t, c.file), s)))
		})
	}
	require.Equal(t, raftfsm.MaxRules, maxRules)
}

func TestAnExportDiffersFromALaterCondition(t *testing.T) {
	t.Parallel()
	s := stateOf(fileOf(t, "meter.m.topic = 'a'"))
	exported := fileOf(t, s.text())
	require.False(t, compare(exported, s).Differs())
	s.meters[0].Where = []string{"status<400"}
	require.True(t, compare(exported, s).Differs())
}

func TestAPlanRejectsMinutesWhereMonthsAreLikely(t *testing.T) {
	t.Parallel()
	for text, isDoubtful := range map[string]bool{
		"retention.a.max-age = '6m'":       true,
		"retention.a.max-age = '1y6m'":     true,
		"retention.a.max-age = '6m15d'":    true,
		"retention.old.max-age = '1y6m'":   true,
		"retention.a.max-age = '1h30m'":    false,
		"retention.a.max-age = '1y2000ms'": false,

		"retention.a = {max-age = '1y', keep-keys = '1y6m'}":      true,
		"meter.m = {topic = 'a', window = 'hour', keep = '1y6m'}": true,
		"meter.m = {topic = 'a', window = 'hour', keep = '90m'}":  false,
	} {
		p := compare(fileOf(t, text), stateOf(fileOf(t, "retention.old.max-age = '1y'")))
		assert.Equal(t, isDoubtful, strings.Contains(p.Problems.Error(), "m means minutes"), text)
	}
}

func TestAPlanMentionsOldRulesWithoutDiffering(t *testing.T) {
	t.Parallel()
	const balance = "[meter.m] | topic = 'a' | sum = 'n' | grants = 'g' | "
	const watched = balance + "thresholds = {notices = 'n', balance = 5}"
	s := stateOf(fileOf(t, watched))
	for _, text := range []string{watched, balance} {
		p := compare(fileOf(t, text), s)
		require.False(t, p.Differs())
		require.Regexp(t, "rules of version 0.9.0.* oncelog meter thresholds m --new-rules$", p.Warnings.Error())
	}
	changed := fileOf(t, strings.Replace(watched, "5", "6", 1))
	require.Equal(t, "change m balance [5] to [6], with the new rules", outline(compare(changed, s)))
	require.NotContains(t, outline(compare(changed, stateOf(fileOf(t, balance)))), "rules", "its first thresholds")
	require.NotContains(t, outline(compare(changed, stateOf(fileOf(t, "retention.a.max-age = '1y'")))), "rules", "a new balance")

	s.meters[0].NewRules = true
	require.Empty(t, compare(fileOf(t, watched), s).Warnings)
	require.Equal(t, "change m balance [5] to [6]", outline(compare(changed, s)))
}

// After each step, every topic follows its old rule or its final one, only a loss has lowered one of its limits, and a
// new plan has exactly the remaining steps.
func TestNoTopicFollowsAWrongRule(t *testing.T) {
	t.Parallel()
	limit := rapid.Uint64Range(0, 2)
	rules := rapid.SliceOfDistinct(rapid.Custom(func(t *rapid.T) oncelog.RetentionRule {
		r := oncelog.RetentionRule{
			Topic:  rapid.SampledFrom([]string{"", "a", "a*", "ab", "ab*", "abc*", "b"}).Draw(t, "topic"),
			MaxAge: time.Duration(limit.Draw(t, "age")) * time.Hour, KeepKeys: time.Duration(limit.Draw(t, "keys")) * 2 * time.Hour,
			MaxEvents: limit.Draw(t, "events"), MaxBytes: limit.Draw(t, "bytes"),
		}
		if r.Validate() != nil {
			return oncelog.RetentionRule{Topic: r.Topic, Forever: true}
		}
		return r
	}), ruleName)
	// Subtracting 1 turns "no limit" into the greatest number.
	limitsOf := func(r oncelog.RetentionRule) []uint64 {
		return []uint64{uint64(r.MaxAge) - 1, uint64(r.KeepKeys) - 1, r.MaxEvents - 1, r.MaxBytes - 1}
	}
	with := func(old []oncelog.RetentionRule, set ...oncelog.RetentionRule) []oncelog.RetentionRule {
		byTopic := make(map[string]oncelog.RetentionRule)
		for _, r := range slices.Concat(old, set) {
			byTopic[r.Topic] = r
		}
		return slices.Collect(maps.Values(byTopic))
	}
	rapid.Check(t, func(t *rapid.T) {
		s, wanted := stateOf(&File{}), rules.Draw(t, "file")
		s.rules = rules.Draw(t, "cluster")
		f := fileOf(t, (&state{rules: wanted}).text())
		old, final := ruleset.Finder(s.rules), ruleset.Finder(with(s.rules, wanted...))
		_, steps := compare(f, s).phases()
		for i, step := range steps {
			_, rest := compare(f, s).phases()
			require.Equal(t, steps[i:], rest)
			before := ruleset.Finder(s.rules)
			s.rules = with(s.rules, step.sets.(oncelog.RetentionRule))
			loses := false
			for _, topic := range []string{"a", "ax", "ab", "abx", "abc", "b", "x"} {
				now := ruleset.Finder(s.rules)(topic)
				require.Contains(t, []oncelog.RetentionRule{old(topic), final(topic)}, now)
				for j, was := range limitsOf(before(topic)) {
					loses = loses || limitsOf(now)[j] < was
				}
			}
			require.Equal(t, loses, step.Loss)
		}
		require.False(t, compare(f, s).Differs())
	})
}

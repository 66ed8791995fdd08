package preview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// PinnedKeys returns a warning if a date in the future will keep a new rule from letting the existing keys expire, or "".
// ruleOf is as in [Rule].
func PinnedKeys(
	ctx context.Context, log *client.Client, rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule,
) string {
	if rule.KeepKeys == 0 {
		return ""
	}
	dates, err := log.FutureDates(ctx, rule.Topic)
	if err != nil {
		return fmt.Sprintf("an event that is dated in the future would keep the existing keys, but looking for one has failed (%v)", err)
	}
	maps.DeleteFunc(dates, func(topic string, _ time.Time) bool { return ruleOf(topic) != rule })
	if len(dates) == 0 {
		return ""
	}
	worst := slices.MaxFunc(slices.Sorted(maps.Keys(dates)), func(a, b string) int { return dates[a].Compare(dates[b]) })
	warning := fmt.Sprintf("the topic %q has had an event dated %s, so its existing keys won't expire before then, "+
		"even if that event is erased; later keys expire as usual, so leave room for the existing ones, "+
		"or copy the events without it to a new cluster", worst, dates[worst].Format(time.DateOnly))
	if len(dates) > 1 {
		warning += fmt.Sprintf(" (the same applies to %s)", english.Count(len(dates)-1, "other topic"))
	}
	return warning
}

// KeyWarnings returns a sentence for each existing rule that lets keys expire in the topics that a meter gains.
func KeyWarnings(rules []oncelog.RetentionRule, from, to oncelog.TopicPatterns) (all []string) {
	ruleOf, added := ruleset.Finder(rules), TopicsBeyond(to, from)
	for _, rule := range rules {
		if rule.KeepKeys > 0 && len(added) > 0 && Reaches(rule, ruleOf, added) {
			all = append(all, fmt.Sprintf("the keys of %s can expire after %s, and a retry with a new timestamp then counts twice",
				rule.Topic, cli.AgeInWords(rule.KeepKeys)))
		}
	}
	return all
}

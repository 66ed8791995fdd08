package preview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// planKeys explains what a rule's keep-keys means for retries, and names the meters that it affects.
func (c *Cluster) planKeys(ctx context.Context, p *RulePlan, rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule) {
	p.Notes = append(p.Notes, "Keys can expire after "+cli.AgeInWords(rule.KeepKeys)+". An event that is dated that far back "+
		"can then be rejected, and a retry with a new timestamp is stored again.")
	if warning := pinnedKeys(ctx, c.Log, rule, ruleOf); warning != "" {
		p.warn("keep-keys", "%s", warning)
	}
	if c.MetersErr != nil {
		p.warn("keep-keys", "meters may count such a retry twice, but listing them has failed (%v)", c.MetersErr)
	}
	var affected []string
	for _, m := range c.Meters {
		if reaches(rule, ruleOf, m.Topics) {
			affected = append(affected, m.Name)
		}
		if m.IsBalance() && ruleOf(m.Grants) == rule {
			p.Notes = append(p.Notes, fmt.Sprintf("The topic %q keeps all its keys, because it has the grants of %s.", m.Grants, m.Name))
		}
	}
	if len(affected) > 0 {
		p.warn("keep-keys", "once a key has expired, these meters count a retry with a new timestamp twice: %s. "+
			"For billed usage, keep keys for at least 35 days.", strings.Join(affected, ", "))
	}
}

// pinnedKeys returns a warning if a date in the future will keep a new rule from letting the existing keys expire, or "".
func pinnedKeys(ctx context.Context, log *client.Client, rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule) string {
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

// keyWarnings returns a sentence for each existing rule that lets keys expire in the topics that a meter gains.
func keyWarnings(rules []oncelog.RetentionRule, from, to oncelog.TopicPatterns) (all []string) {
	ruleOf, kept := ruleset.Finder(rules), to.And(from)
	added := slices.DeleteFunc(slices.Clone(to), func(topic string) bool { return slices.Contains(kept, topic) })
	for _, rule := range rules {
		if rule.KeepKeys > 0 && len(added) > 0 && reaches(rule, ruleOf, added) {
			all = append(all, fmt.Sprintf("the keys of %s can expire after %s, and a retry with a new timestamp then counts twice",
				rule.Topic, cli.AgeInWords(rule.KeepKeys)))
		}
	}
	return all
}

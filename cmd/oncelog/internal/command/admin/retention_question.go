package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// confirmRule asks before a rule removes events or lets keys expire. A rule that is at most as strict as the current
// rules needs no answer, so that a deployment can repeat it.
func confirmRule(
	ctx context.Context, c *console.Console, rules []oncelog.RetentionRule, rule oncelog.RetentionRule, mayRemove, yes bool,
) error {
	rules = inForce(rules)
	asking := cli.Confirmation{Yes: yes}
	switch {
	case preview.Tightens(rules, oncelog.RetentionRule{Topic: rule.Topic, KeepKeys: rule.KeepKeys}):
		return asking.Confirm(ctx, c, "Expired keys can't be brought back.")
	case mayRemove && preview.Tightens(rules, rule):
		return asking.Confirm(ctx, c, "Removed events can't be brought back.")
	}
	return nil
}

// inForce returns the rules as they work now. A paused rule keeps everything.
func inForce(rules []oncelog.RetentionRule) []oncelog.RetentionRule {
	rules = slices.Clone(rules)
	for i, r := range rules {
		if r.Resting {
			rules[i] = oncelog.RetentionRule{Topic: r.Topic, Literal: r.Literal, Forever: true}
		}
	}
	return rules
}

// describeRule reports what a rule would do, in a sentence that begins with subject. mayRemove is set if the rule would
// remove events now, or if counting them has failed.
func describeRule(
	ctx context.Context, c *console.Console, log *client.Client, subject string, rule oncelog.RetentionRule,
) (mayRemove bool) {
	if rule.Forever {
		return false
	}
	counting, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	topics, err := excessOf(counting, log, rule)
	var events uint64
	for _, t := range topics {
		events += t.Events
	}
	effect := "would remove no events now"
	switch {
	case err != nil:
		effect = fmt.Sprintf("may remove events now, but counting them has failed (%v)", err)
	case events > 0:
		effect = fmt.Sprintf("would permanently remove about %s now", english.Count(events, "event"))
	}
	if rule.MaxAge > 0 {
		effect = fmt.Sprintf("keeps events for %s, and %s", cli.AgeInWords(rule.MaxAge), effect)
	}
	c.Say("%s", c.Wrap(subject+" "+effect+"."))
	warnOfEndingHistories(counting, c, log, rule)
	describeKeys(ctx, c, log, rule)
	return events > 0 || err != nil
}

// confirmRemoval describes the rule that takes over when a topic's rule is removed, and asks as if that rule were set.
func confirmRemoval(ctx context.Context, c *console.Console, log *client.Client, topic string, yes bool) error {
	rules, err := log.Retention(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(rules, func(r oncelog.RetentionRule) bool { return r.Topic == topic })
	if i < 0 {
		return nil // the removal reports that
	}
	removed := rules[i]
	others := slices.Delete(slices.Clone(rules), i, i+1)
	next := ruleset.Finder(others)(topic)
	if next == (oncelog.RetentionRule{}) || next.Resting {
		return nil
	}
	next.Topic, next.Literal = removed.Topic, removed.Literal // so only the removed rule's topics count
	mayRemove := describeRule(ctx, c, log, "The more general rule", next)
	return confirmRule(ctx, c, rules, next, mayRemove, yes)
}

package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// confirmRule reports what a new rule would do, and asks if it could be a costly mistake. Without --keep-keys, it
// never blocks a script.
func confirmRule(ctx context.Context, c *console.Console, log *client.Client, rule oncelog.RetentionRule, yes bool) error {
	risk, err := describeRule(ctx, c, log, "The rule", rule)
	if err != nil {
		return err
	}
	warnOfPermanentKeys(ctx, c, log, rule)
	if rule.KeepKeys > 0 {
		return (&cli.Confirmation{Yes: yes}).Confirm(ctx, c, "Expired keys can't be brought back.")
	}
	if yes {
		return nil
	}
	return cli.ConfirmRisk(ctx, c, risk, "the rule")
}

// describeRule reports what a rule would do, in a sentence that begins with subject.
func describeRule(
	ctx context.Context, c *console.Console, log *client.Client, subject string, rule oncelog.RetentionRule,
) (cli.Risk, error) {
	if rule.Forever {
		return cli.Harmless, nil
	}
	counting, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	topics, err := excessOf(counting, log, rule)
	if _, isDown := errors.AsType[*client.NotListeningError](err); isDown {
		return cli.Doubtful, err
	}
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

	// 18m may have been meant as months, even if no event is that old yet.
	isShort := rule.MaxAge > 0 && rule.MaxAge < 24*time.Hour
	switch {
	case events > 0:
		return cli.Removing, nil
	case err != nil || isShort || rule.KeepKeys > 0:
		return cli.Doubtful, nil
	}
	return cli.Harmless, nil
}

// confirmRemoval describes the rule that takes over when a topic's rule is removed, and asks on a terminal.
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
	rules = slices.Delete(rules, i, i+1)
	next := ruleset.Finder(rules)(topic)
	if next == (oncelog.RetentionRule{}) || next.Resting {
		return nil
	}
	next.Topic, next.Literal = removed.Topic, removed.Literal // so only the removed rule's topics count
	risk, err := describeRule(ctx, c, log, "The more general rule", next)
	if err != nil || yes || risk == cli.Harmless {
		return err
	}
	return c.Confirm(ctx, "Continue? [y/N]", "y", "Y", "yes")
}

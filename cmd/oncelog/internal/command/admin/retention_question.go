package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/retention"
)

// maxCounting is how long counting may delay a rule, which someone may need urgently for a full disk.
const maxCounting = 10 * time.Second

// scriptPatience is how long a script on a terminal waits for an answer.
const scriptPatience = 10 * time.Second

// ruleRisk is what speaks against a rule.
type ruleRisk int

const (
	harmlessRule ruleRisk = iota
	// doubtfulRule means that the age is short, or that the events can't be counted.
	doubtfulRule
	removingRule
)

// confirmRule reports what a new rule would do, and asks if it could be a costly mistake. It never blocks a script.
func confirmRule(ctx context.Context, c *console.Console, log *client.Client, rule oncelog.RetentionRule, yes bool) error {
	risk, err := describeRule(ctx, c, log, "The rule", rule)
	switch {
	case err != nil || yes || risk == harmlessRule:
		return err
	case c.WasTyped():
		return c.Confirm(ctx, "Continue? [y/N]", "y", "Y", "yes")
	case risk != removingRule || !c.IsForeground():
		return nil
	}
	// A person may be watching the script, or may have typed the command after a wrapper such as "go run".
	asking, cancel := context.WithTimeout(ctx, scriptPatience)
	defer cancel()
	question := fmt.Sprintf("Without an answer, the rule is set in %.0f s. Continue? [y/N]", scriptPatience.Seconds())
	err = c.Confirm(asking, question, "y", "Y", "yes")
	if asking.Err() != nil && ctx.Err() == nil {
		return nil
	}
	return err
}

// describeRule reports what a rule would do, in a sentence that begins with subject.
func describeRule(
	ctx context.Context, c *console.Console, log *client.Client, subject string, rule oncelog.RetentionRule,
) (ruleRisk, error) {
	if rule.Forever {
		return harmlessRule, nil
	}
	counting, cancel := context.WithTimeout(ctx, maxCounting)
	defer cancel()
	topics, err := excessOf(counting, log, rule)
	if _, isDown := errors.AsType[*client.NotListeningError](err); isDown {
		return doubtfulRule, err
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
		effect = fmt.Sprintf("would permanently remove about %s now", console.Count(events, "event"))
	}
	if rule.MaxAge > 0 {
		effect = fmt.Sprintf("keeps events for %s, and %s", ageInWords(rule.MaxAge), effect)
	}
	c.Say("%s", c.Wrap(subject+" "+effect+"."))
	warnOfEndingHistories(counting, c, log, rule)

	// 18m may have been meant as months, even if no event is that old yet.
	isShort := rule.MaxAge > 0 && rule.MaxAge < 24*time.Hour
	switch {
	case events > 0:
		return removingRule, nil
	case err != nil || isShort:
		return doubtfulRule, nil
	}
	return harmlessRule, nil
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
	next := retention.Finder(rules)(topic)
	if next == (oncelog.RetentionRule{}) || next.Resting {
		return nil
	}
	next.Topic, next.Literal = removed.Topic, removed.Literal // so only the removed rule's topics count
	risk, err := describeRule(ctx, c, log, "The more general rule", next)
	if err != nil || yes || risk == harmlessRule {
		return err
	}
	return c.Confirm(ctx, "Continue? [y/N]", "y", "Y", "yes")
}

// ageInWords returns an age in the largest unit that divides it, such as "90 minutes".
func ageInWords(age time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case age%day == 0:
		return console.Count(age/day, "day")
	case age%time.Hour == 0:
		return console.Count(age/time.Hour, "hour")
	case age%time.Minute == 0:
		return console.Count(age/time.Minute, "minute")
	}
	return console.Count(age/time.Second, "second")
}

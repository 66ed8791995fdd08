package main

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

// confirmRule reports what a rule would do, in a sentence that begins with subject. If the rule could be a costly
// mistake, it asks on a terminal. Scripts are never asked, and continue even if the events can't be counted.
func confirmRule(
	ctx context.Context, c *console.Console, log *client.Client, subject string, rule oncelog.RetentionRule, yes bool,
) error {
	if rule.Forever {
		return nil
	}
	counting, cancel := context.WithTimeout(ctx, maxCounting)
	defer cancel()
	topics, err := excessOf(counting, log, rule)
	if _, isDown := errors.AsType[*client.NotListeningError](err); isDown {
		return err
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

	// 18m may have been meant as months, even if no event is that old yet.
	isShort := rule.MaxAge > 0 && rule.MaxAge < 24*time.Hour
	isHarmless := err == nil && events == 0 && !isShort
	if yes || isHarmless {
		return nil
	}
	return c.Confirm(ctx, "Continue? [y/N]", "y", "Y", "yes")
}

// confirmRemoval is confirmRule for the rule that takes over when a topic's rule is removed.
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
	return confirmRule(ctx, c, log, "The more general rule", next, yes)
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

package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// previewRetention shows what a rule would remove now.
func previewRetention(c *console.Console, output string, plan preview.RulePlan) error {
	if plan.Err != nil {
		return plan.Err
	}
	defer sayRisks(c, plan)
	if output == cli.OutputJSON {
		return c.PrintJSON(json.Marshal(map[string]any{"dry_run": true, "topics": plan.Topics}))
	}
	if len(plan.Topics) == 0 {
		c.Print("The rule would remove no events now.")
		return nil
	}
	t := c.NewTable("topic", "events", "would remove")
	for _, e := range plan.Topics {
		t.AppendRow([]any{e.Topic, console.Number(e.Retained), console.Number(e.Events)})
	}
	t.Render()
	c.Say("these are estimates, because events are removed in blocks; the rule isn't set")
	return nil
}

// planInTime plans a rule, but doesn't count for long, because the rule may be urgent.
func planInTime(ctx context.Context, cluster *preview.Cluster, rule oncelog.RetentionRule) preview.RulePlan {
	ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	return cluster.Rule(ctx, rule)
}

// describeRule reports what a rule would do, in a sentence that begins with subject.
func describeRule(c *console.Console, subject string, rule oncelog.RetentionRule, plan preview.RulePlan) {
	effect := plan.Effect("would remove")
	if rule.MaxAge > 0 {
		effect = fmt.Sprintf("keeps events for %s, and %s", cli.AgeInWords(rule.MaxAge), effect)
	}
	if !rule.Forever {
		c.Say("%s", c.Wrap(subject+" "+effect+"."))
	}
	sayRisks(c, plan)
}

func sayRisks(c *console.Console, plan preview.RulePlan) {
	for _, note := range plan.Notes {
		c.Say("%s", c.Wrap(note))
	}
	plan.SayWarnings(c)
}

// warnOfPermanentKeys warns if a rule replaces one with keep-keys, because the flag is easy to forget.
func warnOfPermanentKeys(c *console.Console, rules []oncelog.RetentionRule, rule oncelog.RetentionRule) {
	if rule.KeepKeys > 0 || rule.Forever || rule.Topic == "" {
		return
	}
	if keep := ruleset.Finder(rules)(rule.Topic).KeepKeys; keep > 0 {
		c.Say("%s", c.Wrap("warning: these keys will no longer expire, unless you add --keep-keys "+flagtype.DurationText(keep)))
	}
}

// confirmRule asks before a rule removes events or lets keys expire. A rule that is at most as strict as the current
// rules needs no answer, so that a deployment can repeat it.
func confirmRule(ctx context.Context, c *console.Console, plan preview.RulePlan, yes bool) error {
	asking := cli.Confirmation{Yes: yes}
	switch mayRemove := len(plan.Topics) > 0 || plan.Err != nil; {
	case plan.ExpiresKeys:
		return asking.Confirm(ctx, c, "Expired keys can't be brought back.")
	case plan.Loss && mayRemove:
		return asking.Confirm(ctx, c, "Removed events can't be brought back.")
	}
	return nil
}

// confirmRemoval describes the rule that takes over when a topic's rule is removed, and asks as if that rule were set.
func confirmRemoval(ctx context.Context, c *console.Console, log *client.Client, topic string, yes bool) error {
	cluster, err := preview.Read(ctx, log)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(cluster.Rules, func(r oncelog.RetentionRule) bool { return r.Topic == topic })
	if i < 0 {
		return nil // the removal reports that
	}
	removed := cluster.Rules[i]
	others := slices.Delete(slices.Clone(cluster.Rules), i, i+1)
	next := ruleset.Finder(others)(topic)
	if next == (oncelog.RetentionRule{}) || next.Resting {
		return nil
	}
	next.Topic, next.Literal = removed.Topic, removed.Literal // so only the removed rule's topics count
	plan := planInTime(ctx, cluster, next)
	// A misspelled name may be the very reason for the removal.
	plan.Warnings = slices.DeleteFunc(plan.Warnings, func(w preview.Warning) bool { return w.Key == preview.NameKey })
	describeRule(c, "The more general rule", next, plan)
	return confirmRule(ctx, c, plan, yes)
}

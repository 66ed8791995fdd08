package admin

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// previewRetention shows what a rule would remove now.
func previewRetention(
	ctx context.Context, c *console.Console, output string, log *client.Client, rule oncelog.RetentionRule,
) error {
	all, err := excessOf(ctx, log, rule)
	if err != nil {
		return err
	}
	defer describeKeys(ctx, c, log, rule)
	defer warnOfEndingHistories(ctx, c, log, rule)
	if output == cli.OutputJSON {
		return c.PrintJSON(json.Marshal(map[string]any{"dry_run": true, "topics": all}))
	}
	if len(all) == 0 {
		c.Print("The rule would remove no events now.")
		return nil
	}
	t := c.NewTable("topic", "events", "would remove")
	for _, e := range all {
		t.AppendRow([]any{e.Topic, console.Number(e.Retained), console.Number(e.Events)})
	}
	t.Render()
	c.Say("these are estimates, because events are removed in blocks; the rule isn't set")
	return nil
}

// warnOfEndingHistories names the balances whose events a rule removes, now or later. If it can't tell, it says
// nothing, because a rule may be urgent.
func warnOfEndingHistories(ctx context.Context, c *console.Console, log *client.Client, rule oncelog.RetentionRule) {
	meters, err := log.Meters(ctx, oncelog.Stale)
	if err != nil || len(meters) == 0 || rule.Forever {
		return
	}
	rules, err := log.Retention(ctx)
	if err != nil {
		return
	}
	ruleOf := finderWith(rules, rule)
	for _, m := range meters {
		if !m.IsBalance() || !preview.Reaches(rule, ruleOf, m.AllTopics()) {
			continue
		}
		c.Say("%s", c.Wrap("warning: once the rule removes events of the balance "+m.Name+", their customers only have a "+
			"partial history, and the balance can't be rebuilt. Its amounts and statements remain."))
		if !m.Protected {
			c.Say("this protects it against removal:")
			c.Say("  %s", cli.MeterCommand("change", m.Name, "--protect"))
		}
	}
}

// finderWith returns what finds a topic's rule once a new rule is set. It changes rules.
func finderWith(rules []oncelog.RetentionRule, rule oncelog.RetentionRule) func(string) oncelog.RetentionRule {
	others := slices.DeleteFunc(rules, func(r oncelog.RetentionRule) bool { return r.Topic == rule.Topic })
	return ruleset.Finder(append(others, rule))
}

// excessOf returns the topics that exceed a rule.
func excessOf(ctx context.Context, log *client.Client, rule oncelog.RetentionRule) ([]preview.Excess, error) {
	rules, err := log.Retention(ctx)
	if err != nil {
		return nil, err
	}
	return preview.Rule(ctx, log, rule, finderWith(rules, rule))
}

package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// NewRetentionCommand returns the command "oncelog retention".
func NewRetentionCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	cmd := cli.Parent(&cobra.Command{
		Use:   "retention",
		Short: "Show and set how long events are kept",
		Long: `Show and set how long events are kept. Without a rule, all events are kept.

A rule names a topic, or a prefix such as 'usage.*'. An exact name wins, then
the longest prefix, and then the default rule. Limits apply to each topic
separately. When a topic exceeds a limit, the cluster removes its oldest events
within seconds. This can't be undone. If a removed event is published again, it
is still recognized as a duplicate, unless --keep-keys has let its key expire.

After a restore from a backup, the rules are paused: they remove nothing until
you confirm them or set them again.`,
		Example: `  oncelog retention set --max-age 30d
  oncelog retention set sensor --max-events 1000000 --max-bytes 10GiB
  oncelog retention set 'invoice.*' --forever
  oncelog retention remove sensor
  oncelog retention confirm`,
	}, newRetentionSet(c), newRetentionRemove(c), newRetentionConfirm(c))
	return q.Command(cmd, func(ctx context.Context, log *client.Client, _ []string) error {
		rules, err := log.Retention(ctx)
		if err != nil {
			return err
		}
		defer sayPausedMeters(ctx, c, log)
		return ShowRetention(c, q.Output, rules)
	})
}

// allTopics replaces the name of the topic for the default rule.
const allTopics = "(all others)"

// ShowRetention prints retention rules in a format of --output.
func ShowRetention(c *console.Console, output string, rules []oncelog.RetentionRule) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(rules))
	}
	if len(rules) == 0 {
		c.Print("There are no rules: all events are kept.")
		return nil
	}
	header := []any{"topic", "max age", "max events", "max bytes"}
	expiresKeys := slices.ContainsFunc(rules, func(r oncelog.RetentionRule) bool { return r.KeepKeys > 0 })
	if expiresKeys {
		header = append(header, "keep keys")
	}
	resting := slices.ContainsFunc(rules, func(r oncelog.RetentionRule) bool { return r.Resting })
	if resting {
		header = append(header, "state")
	}
	t := c.NewTable(header...)
	for _, r := range rules {
		row := ruleCells(r)
		switch {
		case r.KeepKeys > 0:
			row = append(row, flagtype.DurationText(r.KeepKeys))
		case expiresKeys:
			row = append(row, "forever")
		}
		if r.Resting {
			row = append(row, "paused")
		}
		t.AppendRow(row)
	}
	t.Render()
	if resting {
		c.Print("%s", c.Wrap("Rules from a restored backup are paused. "+
			`They remove nothing until you run "oncelog retention confirm" or set them again.`))
	}
	return nil
}

// ruleCells returns a rule's topic and its limits.
func ruleCells(r oncelog.RetentionRule) []any {
	age, events, bytes := "any", "any", "any"
	if r.Forever {
		age = "forever"
	}
	if r.MaxAge > 0 {
		age = flagtype.DurationText(r.MaxAge)
	}
	if r.MaxEvents > 0 {
		events = console.Number(r.MaxEvents).String()
	}
	if r.MaxBytes > 0 {
		bytes = console.Number(r.MaxBytes).String()
	}
	topic := cmp.Or(r.Topic, allTopics)
	if r.Literal {
		topic += " (not a prefix)"
	}
	return []any{topic, age, events, bytes}
}

func newRetentionSet(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var rule oncelog.RetentionRule
	var dryRun, yes bool
	maxAge := flagtype.Typed{Value: flagtype.Seconds(&rule.MaxAge)}
	keepKeys := flagtype.Typed{Value: flagtype.Seconds(&rule.KeepKeys)}
	cmd := q.Command(&cobra.Command{
		Use:   "set [TOPIC]",
		Short: "Set the rule of a topic or a prefix, or the default rule",
		Long: `Set the rule of a topic or a prefix, or the default rule.

The command reports how many events the rule would remove now. If there are any,
or if counting fails, it asks first. Without a terminal, it then needs --yes.
It never asks for a rule that is at most as strict as the current one.

Each event leaves a key, so a topic only stops growing with --keep-keys. A later
retry is then never stored if it has its original timestamp, but can count twice
with a new one. So the command also asks before keys can expire sooner.`,
		Example: `  oncelog retention set --max-age 30d
  oncelog retention set 'usage.*' --max-age 1y
  oncelog retention set 'logs.*' --max-age 2d --keep-keys 7d
  oncelog retention set sensor --max-events 1000000 --max-bytes 10GiB
  oncelog retention set invoice --forever`,
		Args:              cli.MaxArgs(1),
		ValidArgsFunction: cli.Completion(&q.Targets, cli.TopicNames),
	}, func(ctx context.Context, log *client.Client, args []string) (err error) {
		if rule.Topic, err = topicOf(args); err != nil {
			return err
		}
		if (rule == oncelog.RetentionRule{Topic: rule.Topic}) {
			return cli.Usagef("give a limit: --max-age, --max-events or --max-bytes; or --forever")
		}
		if rule.Forever && rule != (oncelog.RetentionRule{Topic: rule.Topic, Forever: true}) {
			return cli.Usagef("give a limit or --forever, not both")
		}
		if err := rule.Validate(); err != nil {
			return cli.Usagef("%s", ruleFlags.Replace(err.Error()))
		}
		cluster, err := preview.Read(ctx, log)
		if err != nil {
			return err
		}
		// A deployment must be able to repeat a rule that exists.
		if err := query.CheckRuleMinutes(maxAge.Text, keepKeys.Text); err != nil && !hasRule(cluster.Rules, rule) {
			return cli.FlagFault(err)
		}
		if dryRun {
			return previewRetention(c, q.Output, cluster.Rule(ctx, rule))
		}
		plan := planInTime(ctx, cluster, rule)
		describeRule(c, "The rule", rule, plan)
		warnOfPermanentKeys(c, cluster.Rules, rule)
		if err := confirmRule(ctx, c, plan, yes); err != nil {
			return err
		}
		if err := log.SetRetention(ctx, rule); err != nil {
			return err
		}
		return ShowRetention(c, q.Output, []oncelog.RetentionRule{rule})
	})
	cmd.Flags().Var(&maxAge, "max-age",
		"remove events this long after they were stored, such as 12h, 30d, 2w or 1y (365 days)")
	cmd.Flags().Uint64Var(&rule.MaxEvents, "max-events", 0,
		"remove the oldest events when a topic has more than this number")
	cmd.Flags().Var((*flagtype.Size)(&rule.MaxBytes), "max-bytes",
		"remove the oldest events when a topic is larger than this, such as 500MB or 10GiB")
	cmd.Flags().Var(&keepKeys, "keep-keys",
		"recognize duplicates for at least this long, and then let their keys expire (default forever)")
	cmd.Flags().BoolVar(&rule.Forever, "forever", false, "keep all events, whatever a more general rule says")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show how many events the rule would remove now")
	cli.YesVar(cmd.Flags(), &yes)
	return cmd
}

// ruleFlags translates the API's names for a rule's fields.
var ruleFlags = strings.NewReplacer("/keep_keys_seconds", "--keep-keys", "max_age_seconds", "--max-age",
	"max_events", "--max-events", "max_bytes or forever", "--max-bytes or --forever", "a whole number of at least 60", "at least 1m")

// hasRule reports whether a rule exists, even if it's paused.
func hasRule(rules []oncelog.RetentionRule, rule oncelog.RetentionRule) bool {
	return slices.ContainsFunc(rules, func(r oncelog.RetentionRule) bool {
		r.Resting = false
		return r == rule
	})
}

func newRetentionRemove(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var yes bool
	cmd := q.Command(&cobra.Command{
		Use:   "remove [TOPIC]",
		Short: "Remove the rule of a topic or a prefix, or the default rule",
		Long: `Remove the rule of a topic or a prefix, or the default rule.

Its topics then follow the next more general rule, which may remove their events.
The command asks before that happens. Without a terminal, it then needs --yes.`,
		Args:              cli.MaxArgs(1),
		ValidArgsFunction: cli.Completion(&q.Targets, cli.TopicNames),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		topic, err := topicOf(args)
		if err != nil {
			return err
		}
		if err := confirmRemoval(ctx, c, log, topic, yes); err != nil {
			return err
		}
		if err := log.RemoveRetention(ctx, topic); err != nil {
			return err
		}
		cli.ShowRemoved(c, q.Output, map[string]any{"topic": topic}, "the rule of %s is removed", cmp.Or(topic, allTopics))
		return nil
	})
	cli.YesVar(cmd.Flags(), &yes)
	return cmd
}

func newRetentionConfirm(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:   "confirm",
		Short: "Confirm the rules after a restore from a backup",
		Long: `Confirm the retention rules after a restore from a backup.

Check the rules first with "oncelog retention". After you confirm them, events
that exceed a limit are removed within seconds. This can't be undone. The
command also lets the rows of meters with --keep expire again.`,
		Args: cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		rules, err := log.Retention(ctx)
		if err != nil {
			return err
		}
		failed := []error{confirmMeters(ctx, c, log)}
		for i := range rules {
			if !rules[i].Resting {
				continue
			}
			confirmed := rules[i]
			confirmed.Resting = false
			if err := log.SetRetention(ctx, confirmed); err != nil {
				failed = append(failed, fmt.Errorf("the rule of %q is still paused; "+
					`remove it with "oncelog retention remove" if it is not needed: %w`, confirmed.Topic, err))
				continue
			}
			rules[i] = confirmed
		}
		return errors.Join(append(failed, ShowRetention(c, q.Output, rules))...)
	})
}

// topicOf returns the topic in the arguments, or "" for the default rule. It rejects an empty
// argument, which is usually a variable that isn't set.
func topicOf(args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case args[0] == "":
		return "", cli.Usagef("the topic is empty; leave it out for the rule of all topics that have none of their own")
	}
	return args[0], nil
}

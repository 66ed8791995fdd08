package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// checkKeepKeys reports a wrong --keep-keys in terms of flags, where [oncelog.RetentionRule.Validate] would name fields.
func checkKeepKeys(r oncelog.RetentionRule) error {
	const reason = ", because an event keeps its key until it's removed"
	switch {
	case r.KeepKeys == 0:
		return nil
	case r.Topic == "":
		return cli.Usagef("the default rule can't have --keep-keys: name a topic, or a prefix such as 'logs.*'")
	case r.Forever:
		return cli.Usagef("give --keep-keys or --forever, not both" + reason)
	case r.MaxAge == 0 && r.MaxEvents == 0 && r.MaxBytes == 0:
		return cli.Usagef("--keep-keys needs --max-age, --max-events or --max-bytes" + reason)
	case r.KeepKeys < r.MaxAge:
		return cli.Usagef("--keep-keys must be at least as long as --max-age" + reason)
	case r.KeepKeys < oncelog.MinKeepKeys:
		return cli.Usagef("--keep-keys must be at least 1m")
	}
	return nil
}

// describeKeys explains what a rule's keep-keys means for retries, and names the meters that it affects.
func describeKeys(ctx context.Context, c *console.Console, log *client.Client, rule oncelog.RetentionRule) {
	if rule.KeepKeys == 0 {
		return
	}
	say := func(format string, args ...any) { c.Say("%s", c.Wrap(fmt.Sprintf(format, args...))) }
	say("Keys can expire after %s. An event that is dated that far back can then be rejected, "+
		"and a retry with a new timestamp is stored again.", cli.AgeInWords(rule.KeepKeys))
	meters, metersErr := log.Meters(ctx, oncelog.Linearizable)
	rules, err := log.Retention(ctx)
	if err := errors.Join(metersErr, err); err != nil {
		say("warning: meters may count such a retry twice, but listing them has failed (%v)", err)
		return
	}
	ruleOf := finderWith(rules, rule)
	counting, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	if warning := preview.PinnedKeys(counting, log, rule, ruleOf); warning != "" {
		say("warning: %s.", warning)
	}
	var affected []string
	for _, m := range meters {
		if preview.Reaches(rule, ruleOf, m.Topics) {
			affected = append(affected, m.Name)
		}
		if m.IsBalance() && ruleOf(m.Grants) == rule {
			say("The topic %q keeps all its keys, because it has the grants of %s.", m.Grants, m.Name)
		}
	}
	if len(affected) > 0 {
		say("warning: these meters would count such a retry twice: %s. For billed usage, keep keys for at least 35 days.",
			strings.Join(affected, ", "))
	}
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

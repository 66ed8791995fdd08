package admin

import (
	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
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

// warnOfPermanentKeys warns if a rule replaces one with keep-keys, because the flag is easy to forget.
func warnOfPermanentKeys(c *console.Console, rules []oncelog.RetentionRule, rule oncelog.RetentionRule) {
	if rule.KeepKeys > 0 || rule.Forever || rule.Topic == "" {
		return
	}
	if keep := ruleset.Finder(rules)(rule.Topic).KeepKeys; keep > 0 {
		c.Say("%s", c.Wrap("warning: these keys will no longer expire, unless you add --keep-keys "+flagtype.DurationText(keep)))
	}
}

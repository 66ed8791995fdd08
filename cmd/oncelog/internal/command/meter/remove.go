package meter

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/shellwords"
)

func newRemove(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var asking cli.Confirmation
	cmd := meterCommand(&q, &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a meter with all its totals",
		Long: `Remove a meter with all its totals. Events with a limit on this meter are then
rejected. On a terminal, the command asks first. Without a terminal, it doesn't
ask or need --yes. To prevent a removal, use "oncelog meter change --protect".

A new meter can only count the events that are still stored. For a balance, this
prints the command that builds it again. If retention has removed any of its
usage or grants, or if it was changed, only a backup can bring it back.`,
	}, func(ctx context.Context, log *client.Client, name string) error {
		m, err := log.Meter(ctx, name, oncelog.Linearizable)
		if err != nil {
			return err
		}
		if m.Protected { // The node would refuse too, but only after the question.
			return fmt.Errorf("the meter %s is protected; to remove it, first run: %s",
				name, cli.MeterCommand("change", name, "--protect=false"))
		}
		loss := whyNoRebuild(ctx, log, &m)
		if _, canAsk := c.Keyboard(ctx); canAsk {
			if err := asking.Confirm(ctx, c, removalWarning(&m.Meter, loss)); err != nil {
				return err
			}
		}
		if err := log.RemoveMeter(ctx, name); err != nil {
			return err
		}
		cli.ShowRemoved(c, q.Output, map[string]any{"name": name}, "the meter %s is removed", name)
		if loss != "" {
			c.Say("%s", c.Wrap("all its balances and statements are gone. "+loss))
		} else if m.IsBalance() && m.Failure == "" {
			c.Say("all its balances are gone; while its events are stored, this builds them again:")
			c.Say("  %s", shellwords.RebuildBalance(&m, name))
		}
		sayHowToSetThresholds(c, name, m.Thresholds)
		return nil
	})
	cmd.Flags().BoolVar(&asking.Yes, "yes", false, "don't ask for confirmation")
	return cmd
}

// whyNoRebuild explains why a meter's balances can't be built again, or returns "".
func whyNoRebuild(ctx context.Context, log *client.Client, m *oncelog.MeterStatus) string {
	const format = "They can't be rebuilt, because %s. Only a backup can bring them back."
	switch {
	case !m.IsBalance() || !m.Ready:
		return ""
	case m.Revisions != nil:
		return fmt.Sprintf(format, "the meter was changed, and a new one would read all events with one definition")
	case lacksEvents(ctx, log, m):
		return fmt.Sprintf(format, "retention has removed some of their events")
	}
	return ""
}

// lacksEvents reports whether retention is known to have removed events that rebuilding a balance would need.
func lacksEvents(ctx context.Context, log *client.Client, m *oncelog.MeterStatus) bool {
	q := oncelog.Query{
		Allowed: append(slices.Clone(m.Topics), m.Grants), After: m.CountsAfter, Whole: m.CountsAfter + 1, Limit: 1,
	}
	err := cli.EachEvent(log.Events(ctx, q, oncelog.Linearizable), func(*oncelog.Record) error { return nil })
	return errors.Is(err, oncelog.ErrTrimmed)
}

func removalWarning(m *oncelog.Meter, loss string) string {
	if loss != "" {
		return fmt.Sprintf("This removes all balances and statements of %s, including credit that was paid for. %s",
			m.Name, loss)
	}
	if m.IsBalance() {
		return fmt.Sprintf("This removes all balances of %s, including credit that was paid for. "+
			"If any of their events were removed or erased, you can't get the same balances back.", m.Name)
	}
	return fmt.Sprintf("This permanently removes the totals of %s.", definitionText(m))
}

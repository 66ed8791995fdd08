package meter

import (
	"context"
	"errors"
	"fmt"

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
rejected. On a terminal, the command asks first. Without a terminal, it needs
--yes for a balance, or if retention has removed events of the meter's topics.
To prevent a removal, use "oncelog meter change --protect".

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
		missing := checkStoredEvents(ctx, log, &m)
		loss := whyNoRebuild(&m, missing)
		// A script only needs --yes if a new meter may not get the same totals.
		if _, canAsk := c.Keyboard(ctx); canAsk || m.IsBalance() || missing != nil {
			if err := asking.Confirm(ctx, c, removalWarning(&m.Meter, loss, missing)); err != nil {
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
	cli.YesVar(cmd.Flags(), &asking.Yes)
	return cmd
}

// whyNoRebuild explains why a meter's balances can't be built again, or returns "". missing is the result of
// checkStoredEvents.
func whyNoRebuild(m *oncelog.MeterStatus, missing error) string {
	const format = "They can't be rebuilt, because %s. Only a backup can bring them back."
	switch {
	case !m.IsBalance() || !m.Ready:
		return ""
	case m.Revisions != nil:
		return fmt.Sprintf(format, "the meter was changed, and a new one would read all events with one definition")
	case errors.Is(missing, oncelog.ErrTrimmed):
		return fmt.Sprintf(format, "retention has removed some of their events")
	}
	return ""
}

// checkStoredEvents returns an [oncelog.ErrTrimmed] if retention has removed events that rebuilding a meter would need,
// and another error if it can't tell.
func checkStoredEvents(ctx context.Context, log *client.Client, m *oncelog.MeterStatus) error {
	q := oncelog.Query{Allowed: m.AllTopics(), After: m.CountsAfter, Whole: m.CountsAfter + 1, Limit: 1}
	return cli.EachEvent(log.Events(ctx, q, oncelog.Linearizable), func(*oncelog.Record) error { return nil })
}

func removalWarning(m *oncelog.Meter, loss string, missing error) string {
	if loss != "" {
		return fmt.Sprintf("This removes all balances and statements of %s, including credit that was paid for. %s",
			m.Name, loss)
	}
	if m.IsBalance() {
		return fmt.Sprintf("This removes all balances of %s, including credit that was paid for. "+
			"If any of their events were removed or erased, you can't get the same balances back.", m.Name)
	}
	warning := fmt.Sprintf("This permanently removes the totals of %s.", definitionText(m))
	switch {
	case errors.Is(missing, oncelog.ErrTrimmed):
		return warning + " A new meter would lack the events that retention has removed."
	case missing != nil:
		return fmt.Sprintf("%s A new meter may lack events, but checking that has failed (%v).", warning, missing)
	}
	return warning
}

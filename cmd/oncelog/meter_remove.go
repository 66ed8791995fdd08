package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/shellwords"
)

func newMeterRemove(c *console.Console) *cobra.Command {
	var q clientOptions
	var asking confirmation
	cmd := meterCommand(&q, &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a meter with all its totals",
		Long: `Remove a meter with all its totals. Events with a limit on this meter are then
rejected. On a terminal, the command asks first.

A new meter can only count the events that are still stored. For a balance, this
prints the command that builds it again. That fails if retention has removed any
of its usage or grants.`,
	}, func(ctx context.Context, log *client.Client, name string) error {
		m, err := log.Meter(ctx, name, oncelog.Linearizable)
		if err != nil {
			return err
		}
		if _, canAsk := c.Keyboard(ctx); canAsk {
			if err := asking.confirm(ctx, c, removalWarning(&m.Meter)); err != nil {
				return err
			}
		}
		if err := log.RemoveMeter(ctx, name); err != nil {
			return err
		}
		showRemoved(c, q.output, map[string]any{"name": name}, "the meter %s is removed", name)
		if m.IsBalance() && m.Failure == "" {
			c.Say("all its balances are gone; while its events are stored, this builds them again:")
			c.Say("  %s", shellwords.RebuildBalance(&m, name))
		}
		return nil
	})
	cmd.Flags().BoolVar(&asking.yes, "yes", false, "don't ask for confirmation")
	return cmd
}

func removalWarning(m *oncelog.Meter) string {
	if m.IsBalance() {
		return fmt.Sprintf("This removes all balances of %s, including credit that was paid for. "+
			"If retention has removed any of their events, you can't build them again.", m.Name)
	}
	return fmt.Sprintf("This permanently removes the totals of %s.", definitionText(m))
}

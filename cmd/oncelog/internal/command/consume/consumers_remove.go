package consume

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

func newConsumersRemove(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var asking cli.Confirmation
	cmd := consumerCommand(&q, &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a consumer with its position and dead letters",
		Long: `Remove a consumer with its position, dead letters and postponed events.

If the consumer has events to do, postponed or failing events, or dead letters,
the command asks first. Without a terminal, it then needs --yes.`,
		Args: cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, name string, _ []string) error {
		s, err := log.ConsumerState(ctx, name)
		if err != nil {
			return err
		}
		if warning := removalWarning(&s); warning != "" {
			if err := asking.Confirm(ctx, c, warning); err != nil {
				return err
			}
		}
		if err := log.RemoveConsumer(ctx, name); err != nil {
			return err
		}
		cli.ShowRemoved(c, q.Output, map[string]any{"name": name}, "%s is removed", name)
		return nil
	})
	cli.YesVar(cmd.Flags(), &asking.Yes)
	return cmd
}

// removalWarning names the work that is lost with a consumer, or returns "" if there is none.
func removalWarning(s *oncelog.Consumer) string {
	var kept []string
	if s.Postponed > 0 {
		kept = append(kept, english.Count(s.Postponed, "postponed event"))
	}
	if s.Failing > 0 {
		kept = append(kept, english.Count(s.Failing, "failing event"))
	}
	if s.Dead > 0 {
		kept = append(kept, english.Count(s.Dead, "dead letter"))
	}
	others := strings.Join(kept, " and ")
	switch {
	case hasWork(s) && others == "":
		return fmt.Sprintf("This drops the %s that %s still has to do.", workText(s), s.Name)
	case hasWork(s):
		return fmt.Sprintf("This drops the %s that %s still has to do, and its %s.", workText(s), s.Name, others)
	case others != "":
		return fmt.Sprintf("This drops the %s of %s.", others, s.Name)
	}
	return ""
}

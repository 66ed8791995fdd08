package erase

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

// NewErasuresCommand returns the command "oncelog erasures".
func NewErasuresCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:   "erasures",
		Short: "List past erasures, and the nodes that are still purging",
		Long: `List the last 100 requests to erase events or to forget rows of a meter, newest
first: when each was made, with which token and reason, and what it removed.

The last line says whether any node's files may still contain erased events. It
doesn't cover backups, or the copies that readers made.`,
		Example: `  oncelog erasures
  oncelog erasures --output json > erasures.json`,
		Args: cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		all, err := log.Erasures(ctx)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return c.PrintJSON(wire.Encode(all))
		}
		showErasures(c, all)
		return nil
	})
}

func showErasures(c *console.Console, all oncelog.Erasures) {
	if len(all.Recent) == 0 && len(all.Pending) == 0 {
		c.Print("No events were erased.")
		return
	}
	t := c.NewTable("time", "events", "token", "reason")
	for _, r := range all.Recent {
		t.AppendRow([]any{r.At.UTC().Format(time.RFC3339), console.Number(r.Count), cmp.Or(r.By, "(none)"), r.Reason})
	}
	t.Render()
	if len(all.Recent) == oncelog.RecentErasures {
		c.Print("The cluster only remembers the last %d requests.", oncelog.RecentErasures)
	}
	state := "No node's files contain erased events."
	if len(all.Pending) > 0 {
		state = "These nodes' files may still contain erased events: " + cli.PendingText(all)
	}
	c.Print("%s", c.Wrap("Erased in total: "+english.Count(all.Count, "event")+". "+state))
	if len(all.Absent) > 0 {
		c.Print("%s", c.Wrap(cli.AbsentText(all)))
	}
}

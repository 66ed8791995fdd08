package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// NewAuditCommand returns the command "oncelog audit".
func NewAuditCommand(c *console.Console) *cobra.Command {
	var o cli.ClientOptions
	return o.Command(&cobra.Command{
		Use:   "audit",
		Short: "List who changed meters, schemas, tokens and other settings",
		Long: `List who changed meters, schemas, retention rules, consumers, tokens or members,
or erased events, newest first. This needs the right admin.

Each node keeps up to 100 recent changes that were made through it. If a token
repeats a change, the node only keeps the latest one. The nodes' output has the
full record, in the lines with component=audit.`,
		Example: `  oncelog audit
  oncelog audit --output json | jq '.changes[] | select(.subject == "wallet")'`,
		Args: cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		audit, err := log.Audit(ctx)
		if err != nil {
			return err
		}
		if o.Output == cli.OutputJSON {
			return c.PrintJSON(wire.Encode(audit))
		}
		showAudit(c, audit)
		return nil
	})
}

func showAudit(c *console.Console, audit oncelog.Audit) {
	if len(audit.Changes) == 0 {
		c.Print("No changes are on record.")
	} else {
		showChanges(c, audit.Changes)
	}
	if len(audit.Missing) > 0 {
		c.Print("\n%s", c.Wrap(fmt.Sprintf("Changes made through %s are missing. A node can't list them while it's down, "+
			"so search its output for component=audit.", strings.Join(audit.Missing, " or "))))
	}
}

// showChanges never cuts a row off, because its subject comes last.
func showChanges(c *console.Console, changes []oncelog.AuditedChange) {
	t := c.Unlimited().NewTable("time (UTC)", "node", "token", "from", "change")
	for _, change := range changes {
		what := change.Action
		if change.Subject != "" {
			what += ": " + change.Subject
		}
		t.AppendRow([]any{change.At.UTC().Format("2006-01-02 15:04"), change.Node, change.By, change.From, what})
	}
	t.Render()
}

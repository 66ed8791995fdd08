package relay

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
)

func newSchemaCommand(c *console.Console) *cobra.Command {
	var s source
	var upgrade bool
	cmd := &cobra.Command{
		Use:   "schema",
		Short: "Print the SQL that creates the outbox",
		Long: `Print the SQL that creates the outbox, for your migrations.

It also creates two tables whose names end in _sent and _state, two functions
and two triggers. The SQL needs PostgreSQL 13 or later. The command doesn't
connect to a database.`,
		Example: `  oncelog relay schema | psql --single-transaction -v ON_ERROR_STOP=1 shop
  oncelog relay schema --table billing.outbox >migrations/0042_outbox.sql`,
		Args: cli.MaxArgs(0),
		RunE: func(*cobra.Command, []string) error {
			table, err := s.parseTable()
			if err != nil {
				return err
			}
			script := outbox.Schema
			if upgrade {
				script = outbox.Upgrade
			}
			_, err = io.WriteString(c.Out, script(table))
			return err
		},
	}
	s.declareTable(cmd.Flags())
	cmd.Flags().BoolVar(&upgrade, "upgrade", false, "print the SQL that upgrades an outbox from an earlier release")
	return cmd
}

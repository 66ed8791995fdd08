package export

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/internal/english"
)

// repairOptions are the flags and arguments of "export repair".
type repairOptions struct {
	fileSetOptions
	dryRun bool
}

func newRepairCommand(c *console.Console) *cobra.Command {
	var o repairOptions
	cmd := &cobra.Command{
		Use:   "repair PLACE",
		Short: "Rewrite the Parquet files that some engines misread",
		Long: `Rewrite the Parquet files that some engines misread, with the same rows.

In the files of version 0.7.0, each page claims to have no NULLs. In files that
DuckDB has rewritten, all columns are optional. Other files stay as they are.

PLACE is the export's directory, or the place that it moves its files to. If the
command is interrupted, repeat it.`,
		Example: `  oncelog export repair lake/usage
  oncelog export repair s3:bucket/usage --dir lake/usage`,
		Args:    cli.MaxArgs(1),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := o.cutPlace(args); err != nil {
				return err
			}
			return o.use(cmd.Context(), c, o.dryRun, func(set *export.FileSet) error {
				return o.repair(cmd.Context(), c, set)
			})
		},
	}
	o.declare(cmd)
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show what would happen")
	return cmd
}

func (o *repairOptions) repair(ctx context.Context, c *console.Console, set *export.FileSet) error {
	warnOfIgnored(c, set.Ignored)
	names := []string{}
	err := set.Repair(ctx, func(name string) {
		names = append(names, name)
		if o.output != cli.OutputJSON {
			c.Print("%s", name)
		}
	})
	switch {
	case err != nil:
		return err
	case o.output == cli.OutputJSON:
		return console.WriteJSON(c.Out, map[string]any{"dry_run": o.dryRun, "files": names})
	case o.dryRun:
		c.Print("would repair %s", english.Count(len(names), "file"))
	default:
		c.Print("repaired %s", english.Count(len(names), "file"))
	}
	return nil
}

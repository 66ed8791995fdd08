package serve

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/node"
)

// NewDrainJournalCommand returns the command "oncelog drain-journal".
func NewDrainJournalCommand(c *console.Console) *cobra.Command {
	var dir, output string
	cmd := &cobra.Command{
		Use:   "drain-journal",
		Short: "Prepare a crashed node's directory for 0.7.0 or earlier",
		Long: `Prepare a crashed node's directory for 0.7.0 or earlier.

A node writes its newest entries to a journal, which those versions can't read.
So they refuse a directory with a journal. This command moves the entries to the
Raft log, and removes the journal. Run it as the node's user.

You only need it to go back after a crash or a failure of the disk. A node
drains its journal whenever it starts, and when it stops normally.`,
		Example: `  oncelog drain-journal --data-dir oncelog-data/n1`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE: func(*cobra.Command, []string) error {
			if dir == "" {
				return cli.Usagef("drain-journal needs --data-dir, the directory of a stopped node")
			}
			return drainJournal(c, dir, output)
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "directory of a stopped node")
	cli.OutputVar(cmd.Flags(), &output)
	return cmd
}

func drainJournal(c *console.Console, dir, output string) error {
	found, err := node.DrainJournal(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !found:
		return fmt.Errorf("%s isn't the data directory of a node; check --data-dir: %w", dir, err)
	case errors.Is(err, node.ErrDirectoryInUse):
		return fmt.Errorf("%w; stop the node, which also drains its journal", err)
	case err != nil:
		return err
	case output == cli.OutputJSON:
		return console.WriteJSON(c.Out, map[string]bool{"drained": found})
	case found:
		c.Print("drained the journal in %s", dir)
	default:
		c.Print("%s has no journal, so there is nothing to do", dir)
	}
	return nil
}

package admin

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

// NewLeaveCommand returns the command "oncelog leave".
func NewLeaveCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var force, yes bool
	cmd := &cobra.Command{
		Use:   "leave [NODE]",
		Short: "Permanently remove a node from the cluster",
		Long: `Permanently remove a node from the cluster. NODE is the node's name or id. By
default, it is the node in --targets.

The node hands over its leadership, loses its vote, and stops. Its data
directory can't be used again. The command fails if the remaining voters would
have no majority. To stop a node temporarily, stop its process instead.

With the setting max-voters, just stop the node: its vote moves, and the cluster
forgets it after forget-after. Use --force if an erasure can't wait that long.

On a terminal, you must enter the node's name to confirm.`,
		Example: `  oncelog leave --targets http://127.0.0.1:8083
  oncelog leave n4
  oncelog leave n4 --force         n4 is dead and won't be replaced`,
		Args: cli.MaxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if n := len(q.Targets.URLs()); len(args) == 0 && n != 1 {
				return cli.Usagef("--targets has %d nodes: give the name or id of the node to remove", n)
			}
			node, err := nodeToLeave(cmd.Context(), q, args)
			if err != nil {
				return err
			}
			if !yes {
				err = c.Confirm(cmd.Context(), fmt.Sprintf("This permanently removes %s. "+
					"Its data directory can't be used again.\n"+
					"To confirm, enter %s:", node, node), node)
				if err != nil {
					return err
				}
			}
			return q.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				departed, err := log.Leave(ctx, node, force)
				if err != nil {
					return err
				}
				if q.Output == cli.OutputJSON {
					return c.PrintJSON(wire.Encode(&departed))
				}
				_, err = fmt.Fprintf(c.Out, "%s (%s) has left; %s, the cluster survives %s\n",
					departed.Name, departed.ID,
					english.Count(departed.Voters, "voter"), english.Count(departed.FailureTolerance, "more failure"))
				return err
			})
		},
	}
	q.Declare(cmd.Flags())
	cmd.ValidArgsFunction = cli.Completion(&q.Targets, nodeNames)
	cli.YesVar(cmd.Flags(), &yes)
	cmd.Flags().BoolVar(&force, "force", false, "remove a dead node that you won't replace")
	return cmd
}

// nodeToLeave returns the node in the arguments, or the node of --targets.
func nodeToLeave(ctx context.Context, q cli.ClientOptions, args []string) (name string, err error) {
	if len(args) > 0 {
		return args[0], nil
	}
	err = q.Run(ctx, func(ctx context.Context, log *client.Client) error {
		stats, err := log.Stats(ctx, oncelog.Stale)
		name = stats.Node
		return err
	})
	return name, err
}

// nodeNames returns the names of the cluster's nodes.
func nodeNames(ctx context.Context, log *client.Client) ([]string, error) {
	view, err := log.Cluster(ctx)
	return cli.NamesOf(view.Nodes, func(m oncelog.Member) string { return m.Name }), err
}

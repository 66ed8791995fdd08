package admin

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// NewHealthCommand returns the command for the health check of a container. The image contains only this
// program, and no curl for GET /readyz.
func NewHealthCommand() *cobra.Command {
	var o cli.ClientOptions
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether a node is ready",
		Long: `Check whether a node is ready: it knows the leader, is up to date and has a vote.
Once a new or restarted node is ready, you can take the next one down.

If the node isn't ready, the command prints the reason and exits with status 1.`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error { return log.Ready(ctx) })
		},
	}
	o.Targets.Declare(cmd.Flags())
	flagtype.DurationVar(cmd.Flags(), &o.Timeout, "timeout", 3*time.Second, "how long to wait for a response")
	return cmd
}

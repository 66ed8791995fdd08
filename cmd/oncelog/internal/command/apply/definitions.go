package apply

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// NewDefinitionsCommand returns the command "oncelog definitions".
func NewDefinitionsCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	cmd := &cobra.Command{
		Use:   "definitions",
		Short: "Print the schemas, meters, consumers and rules as a file",
		Long: `Print the schemas, meters, consumers and retention rules as a TOML file for
"oncelog apply". The file has no positions or tokens, so it fits any cluster.`,
		Example: `  oncelog definitions > definitions.toml`,
		Args:    cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return q.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				text, err := definitions.Export(ctx, log)
				if err != nil {
					return err
				}
				if text == "" {
					c.Say("the cluster has no schemas, meters, consumers or retention rules")
				}
				_, err = io.WriteString(c.Out, text)
				return err
			})
		},
	}
	q.Targets.Declare(cmd.Flags())
	flagtype.DurationVar(cmd.Flags(), &q.Timeout, "timeout", 10*time.Second, "how long to wait for a response")
	return cmd
}

package read

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// NewStatsCommand returns the command "oncelog stats".
func NewStatsCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var consistency string
	cmd := q.Command(&cobra.Command{
		Use:   "stats",
		Short: "Show statistics of the log",
		Example: `  oncelog stats
  oncelog stats --output json | jq .unique_processed_db`,
		Args: cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		stats, err := log.Stats(ctx, cli.ConsistencyOf(consistency))
		if err != nil {
			return err
		}
		return showStats(c, q.Output, &stats)
	})
	cli.ConsistencyVar(cmd.Flags(), &consistency)
	return cmd
}

func showStats(c *console.Console, output string, s *oncelog.Stats) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(s))
	}
	t := c.NewTable()
	t.AppendRow([]any{"received", console.Number(s.Received)})
	t.AppendRow([]any{"unique", console.Number(s.Unique)})
	t.AppendRow([]any{"kept", console.Number(s.Retained)})
	t.AppendRow([]any{"duplicates", console.Number(s.Duplicates)})
	t.AppendRow([]any{"conflicts", console.Number(s.Conflicts)})
	t.AppendRow([]any{"topics", console.Number(len(s.Topics))})
	t.AppendRow([]any{"node", s.Node})
	t.AppendRow([]any{"leader", s.Leader})
	t.AppendRow([]any{"term", s.Term})
	t.AppendRow([]any{"applied index", console.Number(s.AppliedIndex)})
	t.AppendRow([]any{"digest", cli.DigestText(s.Digest)})
	t.AppendRow([]any{"uptime", s.Uptime.Round(time.Second)})
	t.Render()
	return nil
}

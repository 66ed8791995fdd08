package read

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// NewTopicsCommand returns the command "oncelog topics".
func NewTopicsCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:   "topics",
		Short: "Show the topics, with the number and size of their events",
		Example: `  oncelog topics
  oncelog topics --output json | jq -r '.[].topic'`,
		Args: cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		topics, err := log.Topics(ctx)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return c.PrintJSON(wire.AppendTopics(nil, topics))
		}
		t := c.NewTable("topic", "events", "newest id", "kept", "bytes", "oldest id")
		for _, topic := range topics {
			t.AppendRow([]any{
				topic.Topic, console.Number(topic.Count), topic.LastID,
				console.Number(topic.Retained), console.Number(topic.Bytes), topic.FirstID,
			})
		}
		t.Render()
		return nil
	})
}

package read

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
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
			return c.PrintJSON(wire.Encode(topics))
		}
		t := c.NewTable("topic", "events", "newest id", "kept", "bytes", "oldest id")
		for _, topic := range topics {
			t.AppendRow([]any{
				topic.Topic, console.Number(topic.Count), topic.LastID,
				console.Number(topic.Retained), console.Number(topic.Bytes), topic.FirstID,
			})
		}
		t.Render()
		showKeys(c, topics)
		return nil
	})
}

// showKeys lists the topics that have expired keys, if there are any. It changes topics.
func showKeys(c *console.Console, topics []oncelog.TopicStats) {
	topics = slices.DeleteFunc(topics, func(t oncelog.TopicStats) bool { return t.KeyHorizon.IsZero() })
	if len(topics) == 0 {
		return
	}
	c.Print("")
	t := c.NewTable("topic", "keys", "key horizon")
	for _, topic := range topics {
		t.AppendRow([]any{topic.Topic, console.Number(topic.Keys()), topic.KeyHorizon.Format(time.RFC3339)})
	}
	t.Render()
}

package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func newTopics(c *console.Console) *cobra.Command {
	var q clientOptions
	return q.command(&cobra.Command{
		Use:   "topics",
		Short: "Show the topics, with the number and size of their events",
		Example: `  oncelog topics
  oncelog topics --output json | jq -r '.[].topic'`,
		Args: maxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		topics, err := log.Topics(ctx)
		if err != nil {
			return err
		}
		if q.output == outputJSON {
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

package consume

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

func newConsumersPause(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return consumerCommand(&q, &cobra.Command{
		Use:   "pause NAME",
		Short: "Stop a consumer from delivering events",
		Long: `Stop a consumer from delivering events, until "oncelog consumers resume".

Running jobs finish, and no job starts more than about 2 s later. The workers
keep waiting. Neither a starting worker nor "oncelog apply" ends the pause.`,
		Args: cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, name string, _ []string) error {
		s, err := log.PauseConsumer(ctx, name)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return showConsumer(c, q.Output, &s)
		}
		c.Print("%s is paused, and has %s to do", name, lagEvents(s.Lag))
		return nil
	})
}

func newConsumersResume(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return consumerCommand(&q, &cobra.Command{
		Use:   "resume NAME",
		Short: "End a consumer's pause",
		Args:  cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, name string, _ []string) error {
		s, err := log.ResumeConsumer(ctx, name)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return showConsumer(c, q.Output, &s)
		}
		c.Print("%s continues, and has %s to do", name, lagEvents(s.Lag))
		return nil
	})
}

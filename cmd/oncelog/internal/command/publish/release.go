package publish

import (
	"context"
	"encoding/json"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
)

// NewReleaseCommand returns the command "oncelog release".
func NewReleaseCommand(c *console.Console) *cobra.Command {
	var o cli.ClientOptions
	var key oncelog.Key
	var holder string
	cmd := o.Command(&cobra.Command{
		Use:   "release --topic TOPIC --event-id ID --holder HOLDER",
		Short: "End a hold without charging anything",
		Long: `End a hold without storing its event, so that its amount and its key are free.

The command succeeds even if the holder has no such hold, so you can always run
it again.`,
		Example: `  oncelog release --topic usage --event-id r7 --holder job-1`,
		Args:    cli.MaxArgs(0),
	}, func(ctx context.Context, log *client.Client, _ []string) error {
		if key.Topic == "" || key.EventID == "" || holder == "" {
			return cli.Usagef(`a release needs --topic, --event-id and --holder, as "oncelog hold" has printed them`)
		}
		if err := log.Release(ctx, key, holder); err != nil {
			return err
		}
		if o.Output == cli.OutputJSON {
			return c.PrintJSON(json.Marshal(map[string]string{
				"status": "released", "topic": key.Topic, "event_id": key.EventID, "holder": holder,
			}))
		}
		c.Print("%s no longer holds %s/%s", holder, key.Topic, key.EventID)
		return nil
	})
	flags := cmd.Flags()
	flags.StringVarP(&key.Topic, "topic", "t", "", "topic of the hold")
	flags.StringVar(&key.EventID, "event-id", "", "event_id of the hold")
	flags.StringVar(&holder, "holder", "", "holder of the hold")
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

package publish

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/sample"
	"github.com/oncelog/oncelog/httpapi/client"
)

// maxSampleDays is ten years, which have about 8 million events.
const maxSampleDays = 3650

// NewSampleCommand returns the command "oncelog sample".
func NewSampleCommand(c *console.Console) *cobra.Command {
	var o cli.ClientOptions
	var asking cli.Confirmation
	var days int
	cmd := &cobra.Command{
		Use:   "sample",
		Short: "Publish a month of sample events, to have something to look at",
		Long: `Publish a month of made-up events from a company that sells an API.

The topic "usage" gets the tokens that each customer used, and "logs" gets the
messages of three services. Some events are sent twice, and stored once. If you
run the command again, it only adds the events since the last run.

The meter "sample-wallet" keeps the customers' balances, from their plans and
top-ups in the topic "sample-grant".

The events stay in the log. If a meter or a consumer reads real events in one of
the first two topics, the command asks first.`,
		Example: `  oncelog sample
  oncelog aggregate -t usage --sum tokens --by customer
  oncelog meter show sample-wallet --where customer=acme`,
		Args: cli.MaxArgs(0),
	}
	cmd.Flags().IntVar(&days, "days", 30, "number of days, up to now")
	cli.YesVar(cmd.Flags(), &asking.Yes)
	return o.Command(cmd, func(ctx context.Context, log *client.Client, _ []string) error {
		if days < 1 || days > maxSampleDays {
			return cli.Usagef("--days %d: must be 1 to %d", days, maxSampleDays)
		}
		events := cli.MadeUp{Topics: []string{sample.Usage, sample.Logs}, Includes: sample.Includes, Meter: sample.Wallet().Name}
		if err := asking.ConfirmMadeUp(ctx, c, log, events); err != nil {
			return err
		}
		t, err := publishSample(ctx, c, log, days)
		if err != nil {
			return err
		}
		if o.Output == cli.OutputJSON {
			counts := map[string]console.Number{
				"stored": t.stored, "duplicates": t.duplicates, "conflicts": t.conflicts,
			}
			return console.WriteJSON(c.Out, counts)
		}
		c.Print("%s", &t)
		c.Say("To look at the events, open %s/#events?topic=%s",
			strings.TrimSuffix(o.Targets.Shown()[0], "/"), sample.Usage)
		return nil
	})
}

func publishSample(ctx context.Context, c *console.Console, log *client.Client, days int) (t tally, err error) {
	const batchSize = 2000
	progress := console.NewProgressLine(c, false)
	defer progress.Clear()
	now := time.Now().UTC()
	since := now.AddDate(0, 0, -days)
	publish := func(batch []oncelog.Event) error {
		receipts, err := log.PublishBatch(ctx, batch)
		if receipts == nil {
			return err
		}
		for i := range receipts {
			t.add(&receipts[i], 0)
		}
		progress.Show(t.total())
		return nil
	}
	// The meter and its grants must come before the usage. The rest of the sample works without them, for
	// example with a token that may only publish.
	if _, err := log.CreateMeter(ctx, sample.Wallet()); err != nil {
		c.Say("the sample has no balances, because their meter couldn't be created: %v", err)
	} else if err := publish(sample.Grants(since, now)); err != nil {
		return t, err
	}
	for batch := range sample.Batches(since, now, batchSize) {
		if err := publish(batch); err != nil {
			return t, err
		}
	}
	return t, nil
}

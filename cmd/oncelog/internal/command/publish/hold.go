package publish

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// holdOptions are the flags of hold. The flags for the event are the same as for publish.
type holdOptions struct {
	publishOptions
	holder, ttl string
}

// NewHoldCommand returns the command "oncelog hold".
func NewHoldCommand(c *console.Console) *cobra.Command {
	var o holdOptions
	cmd := &cobra.Command{
		Use:   "hold --topic TOPIC --limit METER=NUMBER PAYLOAD|-",
		Short: "Reserve an event's amount before you do the work",
		Long: `Reserve an event's amount in the meters that --limit names, without storing the
event. The payload has your estimate.

The exit status is 0 only if the hold is granted. Then do the work, and publish
the event with the same --topic and --event-id, and with what was really used.
That ends the hold. Pass the hold's --timestamp too, so that the event counts in
the same window even after midnight. If the work fails, run "oncelog release",
or let the hold expire: neither charges anything.

To renew or raise a hold, repeat it with its --holder and --timestamp.`,
		Example: `  oncelog hold --topic usage --event-id r7 --limit tokens=5000 '{"customer": "acme", "tokens": 4000}'
  oncelog publish --topic usage --event-id r7 '{"customer": "acme", "tokens": 1200}'`,
		Args:    cli.MaxArgs(1),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := o.hold(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			return o.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				return o.place(ctx, c, log, &h)
			})
		},
	}
	flags := cmd.Flags()
	o.ClientOptions.Declare(flags)
	flags.StringVarP(&o.event.Topic, "topic", "t", "", "topic of the event")
	flags.StringVar(&o.event.EventID, "event-id", "", "event_id of the event (default a random one)")
	flagtype.ListVar(flags, &o.limits, "limit",
		"the meters to reserve in, each with its limit; a `list` such as tokens=1000000")
	flags.StringVar(&o.holder, "holder", "", "name of this attempt at the work (default a random one)")
	flags.StringVar(&o.ttl, "ttl", "5m", "how long the hold lasts: a `duration` from 1s to 24h")
	flags.StringVar(&o.event.Source, "source", "", "source of the event (default this machine's name)")
	flags.StringVar(&o.timestamp, "timestamp", "", "timestamp of the event, which selects the windows (default now)")
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

// hold returns the hold that the flags and the argument describe.
func (o *holdOptions) hold(ctx context.Context, c *console.Console, args []string) (h oncelog.Hold, err error) {
	if o.event.Topic == "" || len(o.limits) == 0 {
		return h, cli.Usagef("a hold needs --topic and --limit, as in --topic usage --limit tokens=5000")
	}
	if err := o.parseLimits(); err != nil {
		return h, err
	}
	ttl, err := wire.ParseTTL(o.ttl)
	if err != nil {
		return h, cli.Usagef("--ttl %s: %w", o.ttl, err)
	}
	payload, err := o.payloadOf(ctx, c, args)
	if err != nil {
		return h, err
	}
	event, err := o.complete(payload)
	if err != nil {
		return h, err
	}
	h = oncelog.NewHold(event, event.Limits)
	h.TTL = ttl
	if o.holder != "" {
		h.Holder = o.holder
	}
	return h, h.Validate()
}

func (o *holdOptions) place(ctx context.Context, c *console.Console, log *client.Client, h *oncelog.Hold) error {
	grant, err := log.Hold(ctx, *h)
	if errors.Is(err, oncelog.ErrOutcomeUnknown) {
		release := []string{"oncelog", "release", "--topic", h.Topic, "--event-id", h.EventID, "--holder", h.Holder}
		return fmt.Errorf("%w; don't do the work. The hold expires on its own, or with: %s",
			err, shellwords.Join(append(release, o.Targets.Arguments()...)))
	}
	if problem, ok := errors.AsType[*wire.Problem](err); ok && o.Output == cli.OutputJSON {
		_ = c.PrintJSON(wire.AppendProblem(nil, problem), nil) // the console remembers an error
	}
	if over, ok := errors.AsType[*oncelog.OverLimitError](err); ok && over.Hold && !over.RetryAt.IsZero() {
		return fmt.Errorf("%w; retry at %s", err, cli.TimeText(over.RetryAt))
	}
	if err != nil {
		return err
	}
	if o.Output == cli.OutputJSON {
		return c.PrintJSON(wire.AppendGrantOf(nil, &grant, h), nil)
	}
	t := c.Unlimited().NewTable()
	t.AppendRow([]any{"status", "held"})
	t.AppendRow([]any{"topic", h.Topic})
	t.AppendRow([]any{"event_id", h.EventID})
	t.AppendRow([]any{"holder", h.Holder})
	t.AppendRow([]any{"timestamp", cli.TimeText(h.Timestamp)})
	t.AppendRow([]any{"totals", grant.Totals.String()})
	t.AppendRow([]any{"left", grant.Left.String()})
	if !grant.WindowEnds.IsZero() {
		t.AppendRow([]any{"ends", grant.WindowEnds.String()})
	}
	t.Render()
	return nil
}

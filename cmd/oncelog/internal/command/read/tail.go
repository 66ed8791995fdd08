package read

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// NewTailCommand returns the command "oncelog tail".
func NewTailCommand(c *console.Console) *cobra.Command {
	o, follows := readOptions{newest: 10}, true
	cmd := &cobra.Command{
		Use:   "tail [TOPIC...]",
		Short: "Show the newest events, and then each new event",
		Long: `Show the newest events, and then each new event as it is stored.

If nodes are down, the command waits for them and then resumes. To feed a
program that remembers the position of its last event, use --after and
--output json.`,
		Example: `  oncelog tail order
  oncelog tail --where level=error --search timeout
  oncelog tail --after last
  oncelog tail --after 40061 --output json | my-program`,
		Args:    topicArgs,
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !follows {
				return cli.Usagef("--follow=false: to see only stored events, run \"oncelog events\"")
			}
			if err := o.complete(); err != nil {
				return err
			}
			changed := cmd.Flags().Changed
			return follow(cmd.Context(), c, o, changed("newest") || !changed("after"))
		},
	}
	flags := cmd.Flags()
	o.declare(flags)
	flags.BoolVarP(&follows, "follow", "f", true, "")
	flags.Lookup("follow").Hidden = true // for people who are used to "tail -f"
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

// topicArgs treats each argument as one more topic of --topic.
func topicArgs(cmd *cobra.Command, args []string) error {
	for _, topic := range args {
		if topic == "" { // usually a variable that isn't set
			return cli.Usagef("the topic is empty; leave it out for all topics")
		}
		if err := cmd.Flags().Set("topic", flagtype.Join(topic)); err != nil {
			return err
		}
	}
	return nil
}

// follower shows events as they are stored.
type follower struct {
	readOptions
	console *console.Console
	log     *client.Client
	line    []byte
}

// follow shows the newest events, or those after a position, and then each new one until ctx ends,
// which is not an error.
func follow(ctx context.Context, c *console.Console, o readOptions, newest bool) (err error) {
	if err := o.Targets.CheckRunning(ctx); err != nil {
		return err
	}
	f := &follower{readOptions: o, console: c}
	if f.log, err = o.Open(); err != nil {
		return err
	}
	defer f.log.Close()
	ctx, stop := c.WhileRead(ctx)
	defer stop()
	ctx = f.StartWarning(ctx, c)
	f.WarnOfUntil()
	err = f.showAll(ctx, newest)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// showAll shows the events that the output begins with, and then each new one.
func (f *follower) showAll(ctx context.Context, newest bool) error {
	if newest && f.newest == 0 {
		f.Query.After = oncelog.Newest
	}
	if newest && f.newest > 0 {
		after := f.Query.After // show advances it
		events := newestEvents(ctx, f.log, cli.WhatIsLeft(f.Query), oncelog.Linearizable, f.newest)
		if err := cli.EachEvent(f.WhileSearching(f.console, events), f.show); err != nil {
			return err
		}
		if f.Query.After == after {
			explainNothing(ctx, f.console, f.log, &f.Selection)
		}
	} else if err := f.checkAnswer(ctx); err != nil {
		return err
	}
	// Unlike the requests above, this one waits for nodes that are down.
	return cli.EachEvent(f.log.Follow(ctx, f.Query), f.show)
}

// checkAnswer returns an error if no node responds in time. Without it, follow would wait forever
// for a mistyped name.
func (f *follower) checkAnswer(ctx context.Context) error {
	q := cli.WhatIsLeft(f.Query)
	q.Before, q.Limit = q.After+1, 1 // selects nothing
	return cli.EachEvent(f.log.Events(ctx, q, oncelog.Stale), func(*oncelog.Record) error { return nil })
}

// show writes an event as a line, because a table couldn't be continued.
func (f *follower) show(r *oncelog.Record) error {
	f.Query.After = r.ID
	f.line = cli.AppendLine(f.line[:0], r, f.Output, cli.FormatOncelog)
	_, err := f.console.Out.Write(f.line)
	return err
}

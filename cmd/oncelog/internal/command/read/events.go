package read

import (
	"context"
	"iter"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// readOptions are the flags of the commands that show any number of stored events.
type readOptions struct {
	cli.ClientOptions
	cli.Selection
	newest int
}

func (o *readOptions) declare(flags *pflag.FlagSet, moreFormats ...string) {
	o.ClientOptions.Declare(flags, moreFormats...)
	o.Selection.Declare(flags)
	flags.IntVarP(&o.newest, "newest", "n", o.newest, "show this many of the newest events")
}

// complete sets the query from the flags.
func (o *readOptions) complete() error {
	if o.newest < 0 {
		return cli.Usagef("--newest %d: must be 0 or more", o.newest)
	}
	if err := o.Selection.Complete(); err != nil {
		return err
	}
	return o.CheckMeaning()
}

// eventsOptions are the flags of events.
type eventsOptions struct {
	readOptions
	order        string
	consistency  string
	wide, follow bool
	fields       []string
	// abridged is set if only the newest events are shown because more wouldn't fit the terminal.
	abridged bool
}

// NewEventsCommand returns the command "oncelog events".
func NewEventsCommand(c *console.Console) *cobra.Command {
	var o eventsOptions
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show stored events",
		Long: `Show stored events.

On a terminal, the command shows the newest 20 events, unless you set --newest,
--limit, --after or --order. Otherwise, it shows all events.

--output csv is for spreadsheets. After id, topic, event_id, timestamp and
source, it has a column for each --field. Without that flag, it reads the events
twice, first to find all their fields. It puts a ' in front of a text that a
spreadsheet would run as a formula, and of digits that it would change, such
as 007.`,
		Example: `  oncelog events
  oncelog events --topic 'order.*' --since 1h
  oncelog events --where 'status>=500' --search timeout
  oncelog events --newest 5 --follow
  oncelog events --output json > events.ndjson
  oncelog events --topic usage --output csv --field customer,tokens > usage.csv`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			changed := cmd.Flags().Changed
			if err := o.complete(changed); err != nil {
				return err
			}
			newest := changed("newest")
			if c.Width > 0 && !newest && !changed("limit") && !changed("after") && !changed("order") {
				newest = true
				o.newest = cli.Screenful
				o.abridged = true
			}
			if o.follow {
				return follow(cmd.Context(), c, o.readOptions, newest)
			}
			return o.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				return showEvents(ctx, c, log, o, newest)
			})
		},
	}
	o.declare(cmd.Flags())
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

func (o *eventsOptions) declare(flags *pflag.FlagSet) {
	o.readOptions.declare(flags, cli.OutputCSV)
	flagtype.ListVar(flags, &o.fields, "field",
		"with --output csv, the `fields` of the payload that become columns (default: all)")
	flags.BoolVarP(&o.follow, "follow", "f", false, "continue with each new event as it is stored")
	o.DeclareStored(flags)
	cli.PartialVar(flags, &o.Query.Partial)
	flags.IntVar(&o.Query.Limit, "limit", 0, "maximum number of events; 0 for all")
	flags.BoolVar(&o.wide, "wide", false, "show all columns")
	flagtype.ChoiceVar(flags, &o.order, "order", "sort order", "id", "-id", "timestamp", "-timestamp")
	cli.ConsistencyVar(flags, &o.consistency)
}

// complete sets the query from the flags. changed reports whether a flag was given.
func (o *eventsOptions) complete(changed func(string) bool) error {
	if o.Query.Limit < 0 {
		return cli.Usagef("--limit %d: must be 0 or more", o.Query.Limit)
	}
	for _, order := range []oncelog.Order{oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending} {
		if o.order == order.String() {
			o.Query.Order = order
		}
	}
	for _, flag := range []string{"newest", "follow"} {
		if changed(flag) && o.Query.Order != oncelog.ByID {
			return cli.Usagef("--%s: leave out --order, because the newest events come last", flag)
		}
	}
	if changed("newest") && changed("limit") {
		return cli.Usagef("--newest and --limit: use one of them; --limit counts from the oldest event that matches")
	}
	if changed("newest") && o.newest == 0 && !o.follow {
		return cli.Usagef("--newest 0: shows no events; to wait for new ones, add --follow")
	}
	if err := o.checkCSV(); err != nil {
		return err
	}
	return o.readOptions.complete()
}

// showEvents shows all events that match, or only the newest.
func showEvents(ctx context.Context, c *console.Console, log *client.Client, o eventsOptions, newest bool) (err error) {
	ctx = o.StartWarning(ctx, c)
	o.WarnOfUntil()
	shown := 0
	consistency := cli.ConsistencyOf(o.consistency)
	read := func(q oncelog.Query) iter.Seq2[oncelog.Record, error] {
		if newest {
			return o.WhileSearching(c, newestEvents(ctx, log, q, consistency, o.newest))
		}
		return o.WhileSearching(c, log.Events(ctx, q, consistency))
	}
	if o.Output == cli.OutputCSV {
		shown, err = printCSV(c, read, o.Query, o.fields)
	} else {
		shown, err = o.printRows(c, read(o.Query))
	}
	if err != nil {
		return err
	}
	if shown == 0 {
		explainNothing(ctx, c, log, &o.Selection)
	}
	if !o.abridged || shown < o.newest {
		return nil
	}
	if o.Query.IsFiltered() {
		c.Say("the newest %d matches; --limit 0 shows all", shown)
		return nil
	}
	stats, err := log.Stats(ctx, consistency)
	if err != nil {
		return err
	}
	c.Say("the newest %d of %s events in the log; --limit 0 shows all", shown, console.Number(stats.Unique))
	return nil
}

// printRows prints events as a table or as JSON, and returns their number.
func (o *eventsOptions) printRows(c *console.Console, events iter.Seq2[oncelog.Record, error]) (n int, err error) {
	if o.wide {
		c = c.Unlimited()
	}
	out := cli.NewRecordRows(c, o.Output)
	err = cli.EachEvent(events, func(r *oncelog.Record) error {
		n++
		return out.AddRecord(r)
	})
	out.Flush()
	if n > 0 && !out.JSON && cli.IsNarrow(c) {
		c.Say("--wide also shows timestamp and source")
	}
	return n, err
}

// newestEvents yields the newest events that match a query, starting with the oldest of them.
func newestEvents(
	ctx context.Context, log *client.Client, q oncelog.Query, consistency oncelog.Consistency, most int,
) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		q.Order, q.Limit = oncelog.ByIDDescending, most
		var newest []oncelog.Record
		for r, err := range log.Events(ctx, q, consistency) {
			if err != nil {
				yield(r, err)
				return
			}
			newest = append(newest, r)
		}
		for _, r := range slices.Backward(newest) {
			if !yield(r, nil) {
				return
			}
		}
	}
}

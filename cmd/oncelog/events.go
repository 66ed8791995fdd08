package main

import (
	"context"
	"iter"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// screenful is how many events a terminal shows.
const screenful = 20

// readOptions are the flags of the commands that show any number of stored events.
type readOptions struct {
	clientOptions
	selection
	newest int
}

func (o *readOptions) declare(flags *pflag.FlagSet, moreFormats ...string) {
	o.clientOptions.declare(flags, moreFormats...)
	o.selection.declare(flags)
	flags.IntVarP(&o.newest, "newest", "n", o.newest, "show this many of the newest events")
}

// complete sets the query from the flags.
func (o *readOptions) complete() error {
	if o.newest < 0 {
		return usage("--newest %d: must be 0 or more", o.newest)
	}
	return o.selection.complete()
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

func newEvents(c *console.Console) *cobra.Command {
	var o eventsOptions
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show stored events",
		Long: `Show stored events.

On a terminal, the command shows the newest 20 events, unless you set --newest,
--limit, --after or --order. Otherwise, it shows all events.

--output csv is for spreadsheets. After id, topic, event_id, timestamp and
source, it has a column for each --field, or for each field in the payloads of
the first 1,000 events. It puts a ' in front of a text that a spreadsheet would
run as a formula, and of digits that it would change, such as 007.`,
		Example: `  oncelog events
  oncelog events --topic 'order.*' --since 1h
  oncelog events --where 'status>=500' --search timeout
  oncelog events --newest 5 --follow
  oncelog events --output json > events.ndjson
  oncelog events --topic usage --output csv --field customer,tokens > usage.csv`,
		Args:    maxArgs(0),
		PreRunE: rejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			changed := cmd.Flags().Changed
			if err := o.complete(changed); err != nil {
				return err
			}
			newest := changed("newest")
			if c.Width > 0 && !newest && !changed("limit") && !changed("after") && !changed("order") {
				newest = true
				o.newest = screenful
				o.abridged = true
			}
			if o.follow {
				return follow(cmd.Context(), c, o.readOptions, newest)
			}
			return o.run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				return showEvents(ctx, c, log, o, newest)
			})
		},
	}
	o.declare(cmd.Flags())
	completeTopics(cmd, &o.targets)
	return cmd
}

func (o *eventsOptions) declare(flags *pflag.FlagSet) {
	o.readOptions.declare(flags, outputCSV)
	flagtype.ListVar(flags, &o.fields, "field",
		"with --output csv, the `fields` of the payload that become columns (default: those of the first events)")
	flags.BoolVarP(&o.follow, "follow", "f", false, "continue with each new event as it is stored")
	o.declareStored(flags)
	flags.IntVar(&o.query.Limit, "limit", 0, "maximum number of events; 0 for all")
	flags.BoolVar(&o.wide, "wide", false, "show all columns")
	flagtype.ChoiceVar(flags, &o.order, "order", "sort order", "id", "-id", "timestamp", "-timestamp")
	consistencyVar(flags, &o.consistency)
}

func consistencyVar(flags *pflag.FlagSet, value *string) {
	flagtype.ChoiceVar(flags, value, "consistency", "read consistency",
		oncelog.Linearizable.String(), oncelog.Stale.String())
}

func consistencyOf(word string) oncelog.Consistency {
	if word == oncelog.Stale.String() {
		return oncelog.Stale
	}
	return oncelog.Linearizable
}

// complete sets the query from the flags. changed reports whether a flag was given.
func (o *eventsOptions) complete(changed func(string) bool) error {
	if o.query.Limit < 0 {
		return usage("--limit %d: must be 0 or more", o.query.Limit)
	}
	for _, order := range []oncelog.Order{oncelog.ByIDDescending, oncelog.ByTime, oncelog.ByTimeDescending} {
		if o.order == order.String() {
			o.query.Order = order
		}
	}
	for _, flag := range []string{"newest", "follow"} {
		if changed(flag) && o.query.Order != oncelog.ByID {
			return usage("--%s: leave out --order, because the newest events come last", flag)
		}
	}
	if changed("newest") && changed("limit") {
		return usage("--newest and --limit: use one of them; --limit counts from the oldest event that matches")
	}
	if changed("newest") && o.newest == 0 && !o.follow {
		return usage("--newest 0: shows no events; to wait for new ones, add --follow")
	}
	if err := o.checkCSV(); err != nil {
		return err
	}
	return o.readOptions.complete()
}

// showEvents shows all events that match, or only the newest.
func showEvents(ctx context.Context, c *console.Console, log *client.Client, o eventsOptions, newest bool) (err error) {
	ctx = o.startWarning(ctx, c)
	shown := 0
	consistency := consistencyOf(o.consistency)
	events := log.Events(ctx, o.query, consistency)
	if newest {
		events = newestEvents(ctx, log, o.query, consistency, o.newest)
	}
	events = o.whileSearching(c, events)
	if o.output == outputCSV {
		shown, err = printCSV(c, events, o.fields)
	} else {
		shown, err = o.printRows(c, events)
	}
	if err != nil {
		return err
	}
	if shown == 0 {
		explainNothing(ctx, c, log, &o.selection)
	}
	if !o.abridged || shown < o.newest {
		return nil
	}
	if o.query.IsFiltered() {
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
	out := newRecordRows(c, o.output)
	err = each(events, func(r *oncelog.Record) error {
		n++
		return out.record(r)
	})
	out.flush()
	if n > 0 && !out.json && isNarrow(c) {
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

// whileSearching returns the events, and shows on a terminal when a filter takes long to find the next
// one.
func (s *selection) whileSearching(
	c *console.Console, events iter.Seq2[oncelog.Record, error],
) iter.Seq2[oncelog.Record, error] {
	if !s.query.IsFiltered() {
		return events
	}
	return func(yield func(oncelog.Record, error) bool) {
		busy := console.NewBusyLine(c, "searching")
		s.warner.busy = busy
		defer func() {
			busy.Hide()
			s.warner.busy = nil
		}()
		busy.Show()
		for r, err := range events {
			busy.Hide()
			if !yield(r, err) {
				return
			}
			busy.Show()
		}
	}
}

// each calls take for each event, until there is an error.
func each(events iter.Seq2[oncelog.Record, error], take func(*oncelog.Record) error) error {
	for r, err := range events {
		if err != nil {
			return err
		}
		if err := take(&r); err != nil {
			return err
		}
	}
	return nil
}

package meter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// meterShowOptions are the flags of meter show.
type meterShowOptions struct {
	cli.ClientOptions
	query                         oncelog.MeterQuery
	since, until, at, consistency string
}

const groupsHelp = "only the groups that meet a `condition` such as customer=acme; repeat it for more"

func newShow(c *console.Console) *cobra.Command {
	var o meterShowOptions
	cmd := meterCommand(&o.ClientOptions, &cobra.Command{
		Use:   "show NAME",
		Short: "Print the totals of a meter",
		Long: `Print the totals of a meter.

A meter only has whole windows, so --since and --until must each be the start of
one. Times without an offset are in the meter's zone. For any other question,
use "oncelog aggregate". That includes the windows that --keep has removed.

A meter with grants also shows each balance and credit. If --where names one
group, its allowances follow, and --at selects which of them are valid. For
earlier amounts, use "oncelog meter statement" or "oncelog meter history".`,
		Example: `  oncelog meter show tokens --where customer=acme --at now
  oncelog meter show tokens --since 2026-01-01 --until 2026-04-01 --output csv
  oncelog meter show tokens --at now --top 10 --held
  oncelog meter show tokens --since 2026-01-01 --window year --empty
  oncelog meter show users --by customer --distinct user --window month
  oncelog meter show wallet --where customer=acme --held --usage`,
	}, func(ctx context.Context, log *client.Client, name string) error { return o.show(ctx, c, log, name) }, cli.OutputCSV)
	flags := cmd.Flags()
	flags.StringArrayVar(&o.query.Where, "where", nil, groupsHelp)
	flags.StringVar(&o.since, "since", "", "only the windows that begin at this time or later, such as 2026-01-01")
	flags.StringVar(&o.until, "until", "", "only the windows that begin before this time")
	flags.StringVar(&o.at, "at", "", "only the window that contains this time, which can be now")
	flags.StringVar(&o.query.Window, "window", "", "join the rows into longer windows, such as 6h, 1w or month")
	flags.BoolVar(&o.query.Empty, "empty", false, cli.EmptyHelp)
	flags.BoolVar(&o.query.Held, "held", false,
		"add what open holds reserve; a group that has only holds needs --where and --empty")
	flags.BoolVar(&o.query.Usage, "usage", false, "add what one group has used in each allowance's period, and what paid for it")
	flags.BoolVar(&o.query.Ungrouped, "ungrouped", false, "add up all selected groups, for one total per window")
	flagtype.ListVar(flags, &o.query.By, "by", "group by these `fields` of the meter, and add up its others")
	flagtype.ListVar(flags, &o.query.Distinct, "distinct",
		"count the different values of these `fields` of the meter; without --by, in all groups together")
	flags.IntVar(&o.query.Top, "top", 0, "only this many groups, with the greatest totals")
	cli.PartialVar(flags, &o.query.Partial)
	cli.ConsistencyVar(flags, &o.consistency)
	return cmd
}

func (o *meterShowOptions) show(ctx context.Context, c *console.Console, log *client.Client, name string) error {
	if o.query.Usage && o.Output == cli.OutputCSV {
		return cli.Usagef("CSV has no allowances, so it can't show --usage; use --output json")
	}
	consistency := cli.ConsistencyOf(o.consistency)
	m, err := readyMeter(ctx, log, name, consistency)
	if err != nil {
		return err
	}
	warnings, err := o.parseTimes(m.Zone)
	if err != nil {
		return err
	}
	if o.query.Usage && m.IsBalance() && len(o.query.Where) < len(m.By) {
		return cli.Usagef("--usage needs one group; select it with %s", shellwords.Join(flagsForOneGroup(&m.Meter)))
	}
	o.query.Also = !m.Also.IsZero()
	busy := console.NewBusyLine(c, "reading rows")
	busy.Show()
	totals, err := log.MeterTotals(ctx, name, o.query, consistency)
	busy.Hide()
	if err != nil {
		return err
	}
	a := m.AggregationFor(&o.query)
	if a.Zone == "UTC" {
		a.Zone = "" // the table then leaves out the offsets
	}
	if err := printMeterTotals(c, o.Output, &m.Meter, a, totals); err != nil {
		return err
	}
	if o.query.Usage && o.Output != cli.OutputJSON {
		if err := printUsage(c, totals.Rows); err != nil {
			return err
		}
	}
	sayWarnings(c, append(warnings, totals.Warnings...))
	if len(totals.Rows) == 0 {
		c.Say("the meter has no such rows")
	}
	if len(totals.Rows) == 0 && m.Window != "" && o.at != "" && o.at != "now" && o.query.Window == "" {
		c.Say("--at selects one window (%s); for a longer one, add --window, as in --window month", m.Window)
	}
	if len(totals.Rows) == 0 && o.query.Held {
		c.Say("to see what is held without a row, use %s", flagsForEmptyRow(&oncelog.Meter{By: a.By, Window: a.Window}))
	}
	if m.IsBalance() && o.at != "" && o.at != "now" {
		c.Say("--at only selects the valid allowances; all amounts are the current ones")
	}
	sayMeterNotes(c, &m.Meter, &totals, pointerTo(ctx, log, consistency))
	return nil
}

func sayWarnings(c *console.Console, warnings []oncelog.Warning) {
	warner := cli.Warner{Console: c}
	for _, w := range warnings {
		switch {
		// The command's own note on --at says the same, even for a future time.
		case w.Parameter == "at":
		case w.Code == oncelog.WarnExpired: // no flag is to blame
			c.Say("the totals begin at %s, because earlier windows expire", w.Value)
		default:
			warner.Warn(w)
		}
	}
}

// flagsForEmptyRow returns the flags that show a row even if it has no events.
func flagsForEmptyRow(m *oncelog.Meter) string {
	flags := append([]string{"--empty"}, flagsForOneGroup(m)...)
	if m.Window != "" {
		flags = append(flags, "--at", "now")
	}
	return shellwords.Join(flags)
}

func flagsForOneGroup(m *oncelog.Meter) (flags []string) {
	for _, field := range m.By {
		flags = append(flags, "--where", field+"=VALUE")
	}
	return flags
}

// parseTimes sets the query's times, and returns the warnings about them.
func (o *meterShowOptions) parseTimes(zoneName string) ([]oncelog.Warning, error) {
	zone, err := query.LoadZone(zoneName)
	if err != nil {
		return nil, err
	}
	for _, flag := range []struct {
		name, text string
		time       *time.Time
	}{{"since", o.since, &o.query.Since}, {"until", o.until, &o.query.Until}, {"at", o.at, &o.query.At}} {
		*flag.time, err = cli.ParseTimeIn(flag.name, flag.text, zone)
		if err != nil {
			return nil, err
		}
	}
	q := &o.query
	q.Until = query.EndOfRange(q.Since, q.Until, o.since, o.until)
	if err := query.CheckLastDay(q.Since, q.Until, o.until, zone, time.Now()); err != nil {
		return nil, cli.FlagFault(err)
	}
	return query.LastDayWarnings(q.Since, q.Until, o.until, zone), nil
}

// sayMeterNotes prints a sentence for everything that a meter's totals leave out. The meter doesn't know
// which groups those events belong to, so no sentence may seem to be about the selected ones.
func sayMeterNotes(c *console.Console, m *oncelog.Meter, t *oncelog.Totals, pointTo func(id uint64) string) {
	for _, s := range t.Skipped {
		if m.IsBalance() && s.Field == oncelog.SkippedGrants {
			c.Say(`in the whole meter, %s couldn't be added to a balance; %s`,
				english.Count(s.Count, "stored grant"), pointTo(s.FirstID))
			continue
		}
		if s.Field == oncelog.SkippedLate && m.Sum != s.Field && !slices.Contains(m.By, s.Field) {
			sayLateEvents(c, s, t.Warnings, pointTo)
			continue
		}
		format := `in the whole meter, %s had no number in %q; %s`
		if slices.Contains(m.By, s.Field) {
			format = `in the whole meter, the totals leave out %s with more than 255 bytes in %q; %s`
		}
		c.Say(format, english.Count(s.Count, "event"), s.Field, pointTo(s.FirstID))
	}
	if t.OtherGroups > 0 {
		c.Say("%s", cli.TopNote(m.Sum, t.OtherGroups))
	}
	if t.Removed > 0 {
		c.Say("in the whole meter, retention had removed %s before the count", english.Count(t.Removed, "event"))
	}
	if t.Erased > 0 {
		c.Say("in the whole meter, %s couldn't be counted", english.Count(t.Erased, "erased event"))
	}
}

// sayLateEvents only mentions late events if a read reaches back to expired windows. They belong to no other window, and
// their count never decreases, so one import of old events would otherwise cast doubt on every later read.
func sayLateEvents(c *console.Console, late oncelog.Skipped, warnings []oncelog.Warning, pointTo func(id uint64) string) {
	if slices.ContainsFunc(warnings, func(w oncelog.Warning) bool { return w.Code == oncelog.WarnExpired }) {
		c.Say(`these totals aren't affected, but %s arrived after the window had expired; %s`,
			english.Count(late.Count, "event"), pointTo(late.FirstID))
	}
}

// pointerTo returns a function that says where to find the first of some skipped events. A meter outlives its events.
func pointerTo(ctx context.Context, log *client.Client, c oncelog.Consistency) func(id uint64) string {
	return func(id uint64) string {
		for _, err := range log.Events(ctx, oncelog.Query{After: id - 1, Before: id + 1}, c) {
			if !errors.Is(err, oncelog.ErrTrimmed) { // after any other error, the event may still exist
				return fmt.Sprintf(`see "oncelog get %d"`, id)
			}
		}
		return fmt.Sprintf("the first one, at position %d, has been removed", id)
	}
}

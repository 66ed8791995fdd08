package read

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// aggregateOptions are the flags of aggregate.
type aggregateOptions struct {
	cli.ClientOptions
	cli.Selection
	aggregation oncelog.Aggregation
	// fields has the fields of each kind of function.
	fields                 map[oncelog.FunctionKind]*[]string
	expect                 uint64
	permalink, consistency string
	emptyUntil             string
}

// NewAggregateCommand returns the command "oncelog aggregate".
func NewAggregateCommand(c *console.Console) *cobra.Command {
	var o aggregateOptions
	cmd := &cobra.Command{
		Use:   "aggregate [TOPIC...]",
		Short: "Count events and sum their fields exactly, by group and by time",
		Long: `Count events and sum their fields, by group and by time.

Each event counts once, however often it was published, and sums are exact.
The command fails if a total would be wrong, as with a misspelled field. If a
total leaves anything out, a note on standard error says so. After a slow total,
another note names the fields to add to the nodes' setting "columns".

A field is topic, source, event_id, a field of the payload such as tokens or
user.country, or a JSON pointer such as /payload/items/0/sku.

The output of --output json contains a permalink. With it, --permalink prints
the same rows at any later time, or fails.`,
		Example: `  oncelog aggregate --by topic
  oncelog aggregate usage --sum tokens --by customer --window month
  oncelog aggregate http --where 'status>=500' --window 5m --since 1h --empty
  oncelog aggregate http --by path --avg ms --p95 ms --top 10 --output csv`,
		Args:    topicArgs,
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.complete(cmd.Flags()); err != nil {
				return err
			}
			return o.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				return o.show(ctx, c, log)
			})
		},
	}
	o.declare(cmd.Flags())
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

var functionHelp = map[oncelog.FunctionKind]string{
	oncelog.Sum:      "exact sum of each of these `fields`",
	oncelog.Min:      "least number in each of these `fields`",
	oncelog.Max:      "greatest number in each of these `fields`",
	oncelog.Avg:      "mean of each of these `fields`",
	oncelog.Distinct: "number of different values of each of these `fields`",
	oncelog.Last:     "value with the latest timestamp of each of these `fields`",
	oncelog.P50:      "exact median of each of these `fields`",
	oncelog.P90:      "exact 90th percentile of each of these `fields`",
	oncelog.P95:      "exact 95th percentile of each of these `fields`",
	oncelog.P99:      "exact 99th percentile of each of these `fields`",
}

func (o *aggregateOptions) declare(flags *pflag.FlagSet) {
	o.ClientOptions.Declare(flags, cli.OutputCSV)
	o.Selection.Declare(flags)
	o.DeclareStored(flags)
	cli.PartialVar(flags, &o.Query.Partial)
	o.fields = make(map[oncelog.FunctionKind]*[]string)
	for _, kind := range oncelog.FunctionKinds() {
		o.fields[kind] = new([]string)
		flagtype.FieldsVar(flags, o.fields[kind], string(kind), functionHelp[kind])
	}
	flagtype.FieldsVar(flags, &o.aggregation.By, "by", "one row for each value of these `fields`")
	flags.StringVar(&o.aggregation.Window, "window", "",
		"one row for each minute, hour, day, week, month, year, or duration such as 5m, 6h or 1d")
	flags.BoolVar(&o.aggregation.Empty, "empty", false, cli.EmptyHelp)
	flags.StringVar(&o.emptyUntil, "empty-until", "", "")
	flags.Lookup("empty-until").Hidden = true // for permalinks
	flags.IntVar(&o.aggregation.Top, "top", 0, "only this many groups, with the greatest first --sum, or else count")
	flags.BoolVar(&o.aggregation.SkipInvalid, "skip-invalid", false, "let --sum skip values that aren't numbers, instead of failing")
	flags.Uint64Var(&o.expect, "expect", 0, "fail unless exactly this many events match")
	flags.StringVar(&o.permalink, "permalink", "", "repeat the aggregation that returned this permalink")
	cli.ConsistencyVar(flags, &o.consistency)
	// These flags mean a little more here than for reading events.
	flags.Lookup("zone").Usage = "time zone for --window, and for times without an offset, " +
		"such as Europe/Berlin (default UTC)"
	flags.Lookup(cli.WholeFlag).Usage = "like --partial, but fail if retention removed events of the topics at this position or later"
	flags.Lookup("timeout").Usage = "how long to wait for a node that shows no sign of life"
}

// complete sets the aggregation from the flags, and checks it.
func (o *aggregateOptions) complete(flags *pflag.FlagSet) (err error) {
	if err := setFromPermalink(flags, o.permalink); err != nil {
		return cli.Usagef("--permalink: %w", err)
	}
	if err := o.Selection.Complete(); err != nil {
		return err
	}
	a := &o.aggregation
	a.Query, a.Zone = o.Query, o.Zone
	zone, _ := query.LoadZone(o.Zone) // the selection has checked it
	if a.EmptyUntil, err = cli.ParseTimeIn("empty-until", o.emptyUntil, zone); err != nil {
		return err
	}
	for _, kind := range oncelog.FunctionKinds() {
		for _, field := range *o.fields[kind] {
			a.Functions = append(a.Functions, kind.Of(field))
		}
	}
	if flags.Changed("expect") {
		a.Expect = &o.expect
	}
	if flags.Changed("top") && a.Top < 1 {
		return cli.Usagef("--top %d: must be 1 or more", a.Top)
	}
	if err := query.CheckAggregate(a.Unquoted()); err != nil {
		return cli.FlagFault(err)
	}
	if err := query.CheckLastDay(a.Since, a.Until, o.Until, zone, time.Now()); err != nil {
		return cli.FlagFault(err)
	}
	if o.permalink != "" { // It must keep returning its rows.
		return nil
	}
	return o.CheckMeaning()
}

// permalinkParameters are the parameters that a permalink can have. It must not set other flags, such
// as --targets, because it may come from anyone.
var permalinkParameters = []string{
	"topic", "topics", "event_id", "source", "after", "before", "since", "until", "where", "search", "log",
	"sum", "min", "max", "avg", "distinct", "last", "p50", "p90", "p95", "p99",
	"by", "window", "zone", "empty", "empty_until", "top", "expect",
}

// setFromPermalink sets the flags that have the same names as the parameters of a permalink, which
// may be part of a URL. Flags on the command line can add to it, for example another --by.
func setFromPermalink(flags *pflag.FlagSet, permalink string) error {
	if permalink == "" {
		return nil
	}
	parameters, err := url.ParseQuery(permalink[strings.IndexByte(permalink, '?')+1:])
	if err != nil || !parameters.Has("before") || !parameters.Has("expect") {
		return errors.New(`must be the whole permalink from "oncelog aggregate --output json", in quotes`)
	}
	// In a permalink without this parameter, brackets are part of a name. The client adds it again.
	if !parameters.Has(wire.ListsParameter) && parameters.Has("where") {
		parameters["where"] = query.WithoutLists(parameters["where"])
	}
	parameters.Del(wire.ListsParameter)
	parameters.Del("format") // a link for a spreadsheet has it, but here --output decides
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		if !slices.Contains(permalinkParameters, name) {
			return cli.Usagef("unknown parameter %q", name)
		}
		flag := flags.Lookup(strings.ReplaceAll(name, "_", "-"))
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			// The permalink's items come first, because the first sum decides what --top keeps.
			err = list.Replace(append(parameters[name], list.GetSlice()...))
		} else if flag.Changed {
			return cli.Usagef("it already sets --%s", flag.Name)
		} else {
			err = flags.Set(flag.Name, parameters.Get(name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// show prints the totals, and then what they leave out.
func (o *aggregateOptions) show(ctx context.Context, c *console.Console, log *client.Client) error {
	a := new(o.aggregation.Unquoted())
	busy := console.NewBusyLine(c, "aggregating")
	busy.Show()
	// A node with 0.14.0 takes quotes for a part of the name, so they are only sent if they are needed.
	totals, err := log.Aggregate(ctx, *a, cli.ConsistencyOf(o.consistency))
	if errors.Is(err, oncelog.ErrInvalidQuery) && !reflect.DeepEqual(*a, o.aggregation) {
		totals, err = log.Aggregate(ctx, o.aggregation, cli.ConsistencyOf(o.consistency))
	}
	busy.Hide()
	if err != nil {
		return err
	}
	if err := cli.PrintTotals(c, o.Output, a, &totals); err != nil {
		return err
	}
	// The warnings come last, because a long table would push them off the screen.
	ctx = o.StartWarning(ctx, c)
	o.Warner.Warn(slices.Concat(query.Doubts(o.aggregation), totals.Warnings)...)
	o.WarnOfUntil()
	if totals.Count == 0 {
		explainNothing(ctx, c, log, &o.Selection)
	}
	for _, note := range notesOn(a, &totals) {
		c.Say("%s", note)
	}
	adviseColumns(c, totals.MissingColumns)
	return nil
}

// adviseColumns prints the fields that would speed up a slow total, as a line for the configuration file.
func adviseColumns(c *console.Console, missing []string) {
	if len(missing) == 0 {
		return
	}
	items := make([]string, len(missing))
	for i, field := range missing {
		items[i] = flagtype.Join(field) // Commas and quotes have a meaning in the file's lists too.
	}
	// Unlike Go's escapes, those of JSON also work in TOML. The fields come from JSON, so they are valid UTF-8.
	list, _ := json.Marshal(items, jsontext.SpaceAfterComma(true))
	c.Say("this total was slow; to speed it up, add these fields to each node's setting:\n  columns = %s", list)
}

// notesOn returns a sentence for everything that totals leave out, and that no warning mentions.
func notesOn(a *oncelog.Aggregation, t *oncelog.Totals) (notes []string) {
	for i, field := range a.By {
		warned := slices.ContainsFunc(t.Warnings, func(w oncelog.Warning) bool { return w.Value == field })
		found := slices.ContainsFunc(t.Rows, func(r oncelog.Row) bool { return !r.By[i].Null })
		if t.Count > 0 && t.OtherGroups == 0 && !found && !warned {
			notes = append(notes, fmt.Sprintf("no matching event has the field %q", field))
		}
	}
	for _, s := range t.Skipped {
		lacking := "a value"
		if slices.ContainsFunc(a.Functions, func(f oncelog.Function) bool {
			return f.Field == s.Field && f.Kind != oncelog.Distinct && f.Kind != oncelog.Last
		}) {
			lacking = "a number"
		}
		notes = append(notes, fmt.Sprintf(`skipped %s without %s in %q; see "oncelog get %d"`,
			english.Count(s.Count, "event"), lacking, s.Field, s.FirstID))
	}
	if t.OtherGroups > 0 {
		notes = append(notes, cli.TopNote(firstSum(a), t.OtherGroups))
	}
	if t.Erased > 0 {
		// Their payloads are gone, so they may as well have been another customer's.
		notes = append(notes, english.Count(t.Erased, "erased event")+" might have matched")
	}
	return notes
}

// firstSum returns the field that --top ranks by, or "".
func firstSum(a *oncelog.Aggregation) string {
	for _, f := range a.Functions {
		if f.Kind == oncelog.Sum {
			return f.Field
		}
	}
	return ""
}

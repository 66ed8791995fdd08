package meter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// thresholdOptions are the flags of meter thresholds.
type thresholdOptions struct {
	cli.ClientOptions
	wanted   oncelog.Thresholds
	off      bool
	newRules bool
}

func newThresholds(c *console.Console) *cobra.Command {
	var o thresholdOptions
	cmd := meterCommand(&o.ClientOptions, &cobra.Command{
		Use:   "thresholds NAME",
		Short: "Store a notice when a customer crosses a threshold",
		Long: `Store a notice whenever an event takes a total or a balance across a threshold.
A notice is an ordinary event, so "oncelog consume" can deliver it.

The flags replace all thresholds of the meter, and apply to new events. Without
flags, the command shows the current thresholds.

A balance's thresholds from version 0.9.0 keep its rules until you change them,
or use --new-rules.`,
		Example: `  oncelog meter thresholds wallet --notices billing --percent 80,95 --balance 2
  oncelog meter thresholds tokens --notices billing --percent 80 --of quota
  oncelog meter thresholds tokens --off`,
	}, func(ctx context.Context, log *client.Client, name string) error {
		m, err := o.change(ctx, log, name)
		if err != nil {
			return err
		}
		defer sayOldRules(c, &m)
		if o.Output == cli.OutputJSON {
			return c.PrintJSON(wire.Encode(&m))
		}
		if m.Thresholds.IsZero() {
			c.Print("the meter %s has no thresholds", name)
			return nil
		}
		c.Print("%s", c.Wrap("the meter "+name+" stores "+thresholdsText(m.Thresholds)))
		return nil
	})
	flags := cmd.Flags()
	flags.StringVar(&o.wanted.Notices, "notices", "", "the `topic` for the notices")
	flags.Var((*numbersFlag)(&o.wanted.Percent), "percent", "used `percentages` of a balance's allowances, or of the field in --of")
	flags.Var((*numbersFlag)(&o.wanted.Total), "total", "`amounts` that a plain meter's total rises to")
	flags.Var((*numbersFlag)(&o.wanted.Balance), "balance", "`amounts` that a balance falls to")
	flags.StringVar(&o.wanted.Of, "of", "", "for --percent on a plain meter: the payload's `field` with the limit")
	flags.BoolVar(&o.off, "off", false, "remove the meter's thresholds")
	flags.BoolVar(&o.newRules, "new-rules", false, "give a balance the new rules, even if its thresholds stay the same")
	return cmd
}

// change does what the flags ask for, and returns the meter afterwards.
func (o *thresholdOptions) change(ctx context.Context, log *client.Client, name string) (m oncelog.MeterStatus, err error) {
	switch {
	case o.off && !o.wanted.IsZero():
		return m, cli.Usagef("--off removes all thresholds; to keep some, leave it out, and list those")
	case o.off && o.newRules:
		return m, cli.Usagef("--off removes all thresholds, so leave out --new-rules")
	case o.off:
		if err := log.RemoveThresholds(ctx, name); err != nil {
			return m, err
		}
	case !o.wanted.IsZero() || o.newRules:
		m, err = o.set(ctx, log, name)
		return m, withFlagNames(err)
	}
	return log.Meter(ctx, name, oncelog.Linearizable)
}

// set sets the wanted thresholds. With --new-rules alone, those are the current ones.
func (o *thresholdOptions) set(ctx context.Context, log *client.Client, name string) (oncelog.MeterStatus, error) {
	m, err := readyMeter(ctx, log, name, oncelog.Linearizable)
	switch {
	case err != nil:
		return m, err
	case !o.newRules:
		return log.SetThresholds(ctx, name, o.wanted)
	case !o.wanted.IsZero():
		return log.SetThresholdsWithNewRules(ctx, name, o.wanted)
	case m.Thresholds.IsZero():
		return m, nil
	}
	return log.SetThresholdsWithNewRules(ctx, name, m.Thresholds)
}

func sayOldRules(c *console.Console, m *oncelog.MeterStatus) {
	if m.HasOldRules() {
		c.Say("%s", c.Wrap("the thresholds of "+m.Name+" have "+cli.OldRules))
		c.Say("  %s", cli.NewRulesCommand(m.Name))
	}
}

// sayHowToSetThresholds prints the command that gives a new meter its predecessor's thresholds, if there are any.
func sayHowToSetThresholds(c *console.Console, name string, t oncelog.Thresholds) {
	if !t.IsZero() {
		c.Say("a new meter has no thresholds; once it's ready, this sets the same ones:")
		c.Say("  %s", cli.ThresholdsCommand(name, t))
	}
}

// asFlags names the flags where a node's advice names the fields of a request.
var asFlags = strings.NewReplacer(
	"in percent, total or balance", "in --percent, --total or --balance",
	"use balance", "use --balance", "use total", "use --total",
	"or percent", "or --percent", "with percent", "with --percent", "without percent", "without --percent",
)

// withFlagNames turns the faults in a request into a usage error. Its fields have the names of the flags.
func withFlagNames(err error) error {
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok || len(p.Errors) == 0 {
		return err
	}
	var faults []string
	for _, f := range p.Errors {
		faults = append(faults, cmp.Or(strings.Replace(f.Pointer, "/", "--", 1), "the command")+" "+asFlags.Replace(f.Detail))
	}
	return cli.Usagef("%s", strings.Join(faults, "\n"))
}

// thresholdsText describes thresholds, as in "notices in billing at a balance of 2". It puts no commas between
// numbers, so that anyone who wrote 1,500 sees that these are two thresholds.
func thresholdsText(t oncelog.Thresholds) string {
	var kinds []string
	if len(t.Percent) > 0 {
		kinds = append(kinds, strings.Join(t.Percent, "% or ")+"% of "+cmp.Or(t.Of, "the allowances"))
	}
	if len(t.Total) > 0 {
		kinds = append(kinds, "a total of "+strings.Join(t.Total, " or "))
	}
	if len(t.Balance) > 0 {
		kinds = append(kinds, "a balance of "+strings.Join(t.Balance, " or "))
	}
	return fmt.Sprintf("notices in %s at %s", t.Notices, strings.Join(kinds, ", and at "))
}

// numbersFlag is a list of numbers with commas between them.
type numbersFlag []string

// thousands matches what can only be a group of digits within a number, as in 10,000.
var thousands = regexp.MustCompile(`\d,0\d\d(\D|$)`)

func (f *numbersFlag) Set(text string) error {
	if thousands.MatchString(text) {
		return errors.New("written without commas inside a number, because a comma separates thresholds")
	}
	for number := range strings.SplitSeq(text, ",") {
		*f = append(*f, strings.TrimSpace(number))
	}
	return nil
}

func (f *numbersFlag) String() string { return strings.Join(*f, ",") }
func (*numbersFlag) Type() string     { return "numbers" }

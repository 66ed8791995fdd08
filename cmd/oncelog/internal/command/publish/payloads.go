package publish

import (
	"context"
	"slices"
	"time"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/eventfile"
)

// publishPayloads publishes each payload in the input as an event.
func publishPayloads(ctx context.Context, c *console.Console, o publishOptions, args []string) error {
	flag := o.payloadsFlag()
	switch {
	case o.chainsRows && (o.lines || len(o.eventIDFrom) > 0):
		return cli.Usagef("--rows is for a table without ids: leave it out, or leave out --event-id-from and --lines")
	case o.event.Topic == "":
		return cli.Usagef("%s needs --topic, because the input contains only payloads", flag)
	case o.lines && o.event.Source == "":
		// The source goes into each id, and a container has a new host name in each run.
		return cli.Usagef(`--lines needs --source, with a name that stays the same in every run, such as --source web1; ` +
			`if you have published this log without the flag, add --source "$(hostname)" to keep its ids`)
	case o.event.EventID != "":
		return cli.Usagef("--event-id is for a single event: leave it out, or leave out %s", flag)
	case o.timestamp != "" && len(o.timestampFrom) > 0:
		return cli.Usagef("give --timestamp or --timestamp-from, not both")
	case o.dateOrder != "" && o.timestamp != "":
		return cli.Usagef("--date-order is for the times in a file: leave it out, or use --timestamp-from instead of --timestamp")
	}
	o.keepGoing = o.keepGoing || o.lines // nobody can correct a log, so no line may stop the ones after it
	event, err := o.common()
	if err != nil {
		return err
	}
	// If the flags are invalid, say so once instead of for each line.
	sample := event
	sample.EventID = "1"
	sample.Timestamp = time.Now()
	sample.Payload = []byte("{}")
	if err := sample.Validate(); err != nil {
		return cli.Usagef("%w", err)
	}
	p := &eventfile.Payloads{Topic: event.Topic, Source: event.Source, Timestamp: event.Timestamp, Lines: o.lines}
	// A pipe can stay open for days, so each event needs its own current time.
	if o.timestamp == "now" {
		p.Timestamp = time.Time{}
		p.IsNow = true
	}
	p.Limits = event.Limits
	p.Trim = o.trim
	p.Rows = o.chainsRows
	p.AnyOrder = o.anyOrder
	p.WholeLines = o.wholeLines
	p.Seed = o.event.Source // never the machine's name, because a colleague may load the same table
	if err := o.setFields(p); err != nil {
		return err
	}
	return publishInput(ctx, c, o, p, args)
}

// payloadsFlag returns the flag that says that the input contains only payloads.
func (o *publishOptions) payloadsFlag() string {
	switch {
	case o.chainsRows:
		return "--rows"
	case o.lines:
		return "--lines"
	}
	return "--event-id-from"
}

// setFields applies the flags that name fields of the payloads.
func (o *publishOptions) setFields(p *eventfile.Payloads) (err error) {
	if p.IDs, err = parseFields("event-id-from", o.eventIDFrom...); err != nil {
		return err
	}
	if p.Time, err = parseFields("timestamp-from", o.timestampFrom...); err != nil {
		return err
	}
	if i := slices.IndexFunc(o.numbers, func(name string) bool { return slices.Contains(o.booleans, name) }); i >= 0 {
		return cli.Usagef("the column %s is in both --numbers and --booleans", o.numbers[i])
	}
	if p.Numbers, err = parseFields("numbers", o.numbers...); err != nil {
		return err
	}
	marks := map[string]eventfile.DecimalMark{"point": eventfile.DecimalPoint, "comma": eventfile.DecimalComma}
	p.Decimal = marks[o.decimal]
	p.Booleans, err = parseFields("booleans", o.booleans...)
	return err
}

// readOptions returns how to read an input. If payloads is set, the input contains only payloads.
func (o *publishOptions) readOptions(payloads *eventfile.Payloads) (how eventfile.Options, err error) {
	how = eventfile.Options{Payloads: payloads, DateOrder: eventfile.DateOrder(o.dateOrder), Zone: o.zone, AsIs: o.asIs}
	how.NoQuotes = o.quotes == "none"
	how.KeepGoing = o.keepGoing && o.maySkipInvalid()
	if o.encoding == "" {
		return how, nil
	}
	if how.Encoding, err = eventfile.ParseEncoding(o.encoding); err != nil {
		return how, cli.Usagef("--encoding %q: %w", o.encoding, err)
	}
	return how, nil
}

// parseFields parses the values of a flag that names fields of the payloads.
func parseFields(flag string, names ...string) (fields []eventfile.Field, err error) {
	for _, name := range names {
		field, err := eventfile.ParseField(name)
		if err != nil {
			return nil, cli.Usagef("--%s %q: %w", flag, name, err)
		}
		fields = append(fields, field)
	}
	return fields, nil
}

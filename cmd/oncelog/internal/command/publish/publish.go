package publish

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/internal/textfile"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// publishOptions are the flags of publish.
type publishOptions struct {
	cli.ClientOptions
	// event has the fields of a single event, whose payload is an argument.
	event     oncelog.Event
	timestamp string
	// limits has the values of --limit, each METER=NUMBER.
	limits []string
	// eventIDFrom and timestampFrom name fields of the payloads in an input.
	eventIDFrom   []string
	timestampFrom []string
	dateOrder     string
	// zone is nil unless zoneName is set.
	zoneName string
	zone     *time.Location
	asIs     bool
	// encoding applies to an input without a byte order mark.
	encoding string
	quotes   string
	// numbers and booleans name columns of a table, and decimal is the mark of these numbers.
	numbers, booleans []string
	decimal           string
	trim              bool
	keepGoing         bool
	// lines and chainsRows are for a log file and for a table without ids.
	lines, chainsRows bool
	anyOrder          bool
	wholeLines        bool
	// hasTimeout is set if --timeout is.
	hasTimeout bool
}

// orRows ends the advice to add --event-id-from.
const orRows = "; for a table without ids, add --rows"

// NewCommand returns the command "oncelog publish".
func NewCommand(c *console.Console) *cobra.Command {
	var o publishOptions
	cmd := &cobra.Command{
		Use:   "publish [FILE|-|PAYLOAD]",
		Short: "Publish a single event, or events from a file",
		Long: `Publish events from a file or standard input, or a single event with --topic.

The input contains JSON objects, arrays of them, or CSV with the columns topic,
event_id, timestamp, source and payload. It can be compressed with gzip or zstd.
If any event of an array is invalid, none of them is published, unless the array
is too large for one request (100,000 events or 32 MiB). You can also publish
the output of "oncelog events --output json". Add --as-is then, which stores
usage that a balance has skipped. The command leaves out the notices of meters
that have thresholds here, because they store their own.

The command checks a file first, and publishes nothing if a line is invalid or
doubtful, such as a time without an offset. It then names the flags to add.
With a pipe, or JSON with complete events, it stops at the first such line.
--as-is only warns about doubtful lines. With --keep-going, the command reports
invalid lines, publishes all valid events, even those of the same array, and
exits with status 1.

The exit status is 1 if a limit refused an event, or if there is a conflict: the
log has another payload with the same event_id. While the command publishes a
file or standard input, it waits for nodes that don't respond, unless you set
--timeout. After Ctrl-C, it publishes what it has read.

With --topic, the argument is the payload, or - to read it from standard input.
Set --event-id to make it safe to run the command again: without it, each run
publishes a new event.

With --event-id-from, the input contains only payloads: JSON objects, or CSV
whose columns become fields. The named field is the event_id, so it is safe to
run the command again. Cells are strings, except in the columns that --numbers
and --booleans name. For numbers such as 1.200,50, add --decimal comma. To
remove the spaces around cells, add --trim. If the table doesn't quote its
cells, add --quotes none.

With --rows, the input is such a table without a column of ids. A second run
stores only the rows that were appended. But if you edit, insert or remove a
row, or change --source, that row and all later ones are stored again. If
new rows appear at the top, add --any-order from the first run on. Give each
kind of table its own --source, because the command stops if the header changes.

With --lines, the input is a log file. A line with a JSON object is a payload,
and any other line becomes {"message": "..."}. You must add --source. A second
run with the same source stores only the lines that were added to the file.

Payloads get the time in their field "timestamp", or in the field that
--timestamp-from names. Without such a field, or with --timestamp now, they get
the current time.

If a table or a log file is still being written, add --whole-lines.`,
		Example: `  oncelog publish --topic order '{"total": 3}'
  oncelog publish events.ndjson
  oncelog publish --topic order orders.csv --event-id-from /order_id
  oncelog publish --topic nginx access.log --lines --source web1 --whole-lines
  oncelog events --output json | oncelog publish - --as-is --targets http://10.0.1.1:8080`,
		Args:    checkArgs,
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.dispatch(cmd, c, args)
		},
	}
	o.declare(cmd.Flags())
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

// dispatch checks which flags fit together, and publishes the kind of input that they describe.
func (o *publishOptions) dispatch(cmd *cobra.Command, c *console.Console, args []string) error {
	o.hasTimeout = cmd.Flags().Changed("timeout")
	if err := o.parseLimits(); err != nil {
		return err
	}
	if err := o.parseZone(); err != nil {
		return err
	}
	isTable := o.chainsRows || len(o.eventIDFrom) > 0 && !o.lines
	switch {
	case o.decimal != "" && len(o.numbers) == 0:
		return cli.Usagef("--decimal needs --numbers, which names the columns that it applies to")
	case len(o.numbers)+len(o.booleans) > 0 && !isTable:
		return cli.Usagef("--numbers and --booleans are for a table: add --event-id-from or --rows, and leave out --lines")
	case o.trim && !isTable:
		return cli.Usagef("--trim is for a table: add --event-id-from or --rows, and leave out --lines")
	case o.quotes == "none" && !isTable && (o.lines || o.event.Topic != ""):
		return cli.Usagef("--quotes is for a table: add --event-id-from or --rows, and leave out --lines")
	case o.anyOrder && !o.chainsRows:
		return cli.Usagef("--any-order is for a table without ids: add --rows")
	case o.wholeLines && !isTable && !o.lines:
		return cli.Usagef("--whole-lines is for a table or a log file: add --event-id-from, --rows or --lines")
	case isTable || o.lines:
		return publishPayloads(cmd.Context(), c, *o, args)
	case len(o.timestampFrom) > 0:
		return cli.Usagef("--timestamp-from needs --event-id-from, --rows or --lines: " +
			"it names a field of the payloads in a file")
	case o.event.Topic != "" && o.keepGoing:
		return cli.Usagef("--keep-going is for several events; " +
			"with --topic, name the field that identifies each, as in --event-id-from /order_id")
	case o.event.Topic != "" && o.encoding != "":
		return cli.Usagef("--encoding is for several events: leave it out, or add --event-id-from, --rows or --lines")
	case o.event.Topic != "":
		return publishOne(cmd.Context(), c, *o, args)
	case o.event.EventID != "" || o.event.Source != "" || o.timestamp != "":
		return cli.Usagef("--event-id, --source and --timestamp need --topic: they describe a single event")
	}
	return publishInput(cmd.Context(), c, *o, nil, args)
}

// checkArgs names the right flag if the topic is an argument, as it is in other programs.
func checkArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 2 && !cmd.Flags().Changed("topic") && strings.HasPrefix(args[1], "{") {
		return cli.Usagef("name the topic with a flag: --topic %s", shellwords.Quote(args[0]))
	}
	return cli.MaxArgs(1)(cmd, args)
}

func (o *publishOptions) declare(flags *pflag.FlagSet) {
	o.ClientOptions.Declare(flags)
	flags.Lookup("timeout").Usage = "how long to wait for a response; " +
		"without this flag, files and standard input have no limit"
	flags.StringVarP(&o.event.Topic, "topic", "t", "", "topic of a single event, or of all payloads in a file")
	flags.StringVar(&o.event.EventID, "event-id", "", "event_id of the single event (default a random one)")
	flags.StringArrayVar(&o.eventIDFrom, "event-id-from", nil, "publish each line or row of a file as a payload, "+
		"with the event_id in this `field`, such as /order_id; repeat it for an id of several parts")
	flagtype.ListVar(flags, &o.limits, "limit",
		"refuse an event that would take its total in a meter above a number; a `list` such as tokens=1000000")
	flags.BoolVar(&o.lines, "lines", false, "publish each line of a log file as an event")
	flags.BoolVar(&o.chainsRows, "rows", false, "publish each row of a table that has no column of ids as an event")
	flags.BoolVar(&o.anyOrder, "any-order", false, "with --rows, recognize a row wherever it is in its table")
	flags.BoolVar(&o.wholeLines, "whole-lines", false, "leave out the last line if it has no line break yet")
	flags.BoolVar(&o.keepGoing, "keep-going", false,
		"report invalid lines and continue, instead of stopping at the first one")
	flags.StringVar(&o.event.Source, "source", "", "source of the events (required with --lines; default this machine's name)")
	flags.StringVar(&o.timestamp, "timestamp", "", "timestamp of the events (default now, or for a file, see --timestamp-from)")
	flags.StringArrayVar(&o.timestampFrom, "timestamp-from", nil, "`field` of each payload with its timestamp, "+
		"such as /created_at; repeat it for a date and a time (default timestamp, if it has a time)")
	flags.StringVar(&o.zoneName, "zone", "", "time zone for times without an offset, such as Europe/Berlin")
	flags.BoolVar(&o.asIs, "as-is", false, "publish doubtful rows as they are, with a warning instead of stopping")
	flagtype.ListVar(flags, &o.numbers, "numbers", "`columns` of a table whose cells become numbers instead of strings")
	flagtype.ListVar(flags, &o.booleans, "booleans", "`columns` of a table whose cells become true or false")
	flags.BoolVar(&o.trim, "trim", false, "remove the spaces around each cell of a table")
	flags.StringVar(&o.encoding, "encoding", "", "encoding of a file without a byte order mark, such as windows-1252 (default UTF-8)")
	flagtype.ChoiceVar(flags, &o.quotes, "quotes", "quotes that can enclose the cells of a table", "double", "none")
	flagtype.ChoiceVar(flags, &o.decimal, "decimal", "decimal mark of the --numbers", "point", "comma")
	// Without the flag, no mark is assumed where that would be a guess.
	o.decimal = ""
	flags.Lookup("decimal").DefValue = ""
	flagtype.ChoiceVar(flags, &o.dateOrder, "date-order",
		"order of day, month and year in timestamps such as 01/02/2026, if the file doesn't show it", "dmy", "mdy")
	o.dateOrder = ""
	flags.Lookup("date-order").DefValue = ""
}

// parseZone sets the zone from --zone.
func (o *publishOptions) parseZone() (err error) {
	if o.zoneName == "" {
		return nil
	}
	if o.zone, err = query.LoadZone(o.zoneName); err != nil {
		return cli.FlagFault(err)
	}
	return nil
}

// parseLimits sets the limits of the events from --limit.
func (o *publishOptions) parseLimits() error {
	if len(o.limits) > 0 && o.event.Topic == "" {
		return cli.Usagef(`--limit needs --topic; in a file of complete events, give each event its "limits"`)
	}
	for _, limit := range o.limits {
		meter, most, _ := strings.Cut(limit, "=")
		if !query.IsNumeric(most) {
			return cli.Usagef("--limit %q: write the meter's name, = and a number without commas, as in tokens=1000000",
				limit)
		}
		if _, repeated := o.event.Limits[meter]; repeated {
			return cli.Usagef("--limit: the meter %s has two limits", meter)
		}
		if o.event.Limits == nil {
			o.event.Limits = make(oncelog.Limits)
		}
		o.event.Limits[meter] = json.Number(most)
	}
	return nil
}

// publishOne publishes the event that the flags describe.
func publishOne(ctx context.Context, c *console.Console, o publishOptions, args []string) error {
	payload, err := o.payloadOf(ctx, c, args)
	if err != nil {
		return err
	}
	event, err := o.complete(payload)
	if err != nil {
		return err
	}
	return o.Run(ctx, func(ctx context.Context, log *client.Client) error {
		receipt, err := log.Publish(ctx, event)
		if errors.Is(err, oncelog.ErrOutcomeUnknown) {
			return fmt.Errorf("%w; to publish this event safely again, run: %s", err, o.again(event, payload))
		}
		// A conflict or a refusal has a receipt, which is printed first.
		if err != nil && receipt.Err() == nil {
			return err
		}
		if warning := o.restampWarning(ctx, log); warning != "" {
			c.Say("%s", warning)
		}
		out := newReceiptRows(c, o.Output)
		if err := out.AddReceipt(&receipt); err != nil {
			return err
		}
		out.Flush()
		var outcome tally
		outcome.add(&receipt, 0)
		return errors.Join(outcome.conflictError(o.Targets), outcome.refusalError())
	})
}

// payloadOf returns the payload of a single event: the argument, or standard input.
func (o *publishOptions) payloadOf(ctx context.Context, c *console.Console, args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", cli.Usagef(`--topic %s needs a payload, such as '{"total": 3}', or - to read it from standard input`,
			o.event.Topic)
	case args[0] == "-":
		return readPayload(ctx, c)
	}
	return args[0], nil
}

// readPayload reads a single payload from standard input, until ctx ends.
func readPayload(ctx context.Context, c *console.Console) (string, error) {
	if _, ok := c.Keyboard(ctx); ok {
		c.Say("reading the payload, end with Ctrl-D")
	}
	var text []byte
	read := make(chan error, 1)
	go func() {
		var err error
		text, err = textfile.ReadAll(c.In, oncelog.MaxBodyBytes)
		read <- err
	}()
	select {
	case <-ctx.Done():
		return "", errors.New("stopped: nothing was published")
	case err := <-read:
		if err != nil {
			return "", err
		}
	}
	payload, err := wire.CompactPayload(text)
	if err != nil {
		advice := "if it has several, name the field that identifies each, as in --event-id-from /order_id"
		if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
			advice += orRows
		}
		return "", cli.Usagef("standard input must contain one JSON object: %w; %s", err, advice)
	}
	return string(payload), nil
}

// again returns the command that publishes the same event again.
func (o *publishOptions) again(event oncelog.Event, payload string) string {
	words := []string{
		"oncelog", "publish", "--topic", event.Topic, "--event-id",
		event.EventID, "--timestamp", cli.TimeText(event.Timestamp),
	}
	if o.event.Source != "" {
		words = append(words, "--source", event.Source)
	}
	if len(o.limits) > 0 {
		words = append(words, "--limit", flagtype.Join(o.limits...))
	}
	return shellwords.Join(append(append(words, o.Targets.Arguments()...), payload))
}

// complete returns the event with a payload, and fills in everything that the flags leave out.
func (o *publishOptions) complete(payload string) (event oncelog.Event, err error) {
	if event, err = o.common(); err != nil {
		return event, err
	}
	event.Timestamp = cmp.Or(event.Timestamp, time.Now())
	event.EventID = cmp.Or(event.EventID, uuid.NewString())
	event.Payload, err = wire.CompactPayload([]byte(payload))
	if err == nil {
		return event, event.Validate()
	}
	if _, missing := os.Stat(payload); missing == nil {
		return event, cli.Usagef("with --topic alone, the argument is a payload and not a file; " +
			"if each line or row of the file is a payload, name the field that identifies it, " +
			"as in --event-id-from /order_id" + orRows)
	}
	return event, cli.Usagef("the payload %s: %w", payload, err)
}

// common returns the fields that the flags set for all events. The timestamp is zero if they set
// none.
func (o *publishOptions) common() (event oncelog.Event, err error) {
	event = o.event
	if event.Timestamp, err = cli.ParseTimeIn("timestamp", o.timestamp, cmp.Or(o.zone, time.UTC)); err != nil {
		return event, err
	}
	if event.Source == "" {
		if event.Source, err = os.Hostname(); err != nil {
			return event, fmt.Errorf("the name of this machine: %w; set --source", err)
		}
	}
	return event, nil
}

func newReceiptRows(c *console.Console, output string) *cli.Rows {
	return cli.NewRows(c, output, "id", "status", "topic", "event_id")
}

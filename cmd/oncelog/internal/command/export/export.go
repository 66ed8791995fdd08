package export

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// defaultFileSize is the size in bytes at which an export starts a new file.
const defaultFileSize = 128 << 20

// exportOptions are the flags of export.
type exportOptions struct {
	cli.ClientOptions
	cli.Selection
	dir               string
	fileSize          flagtype.Size
	reportAs          string
	moveTo            string
	resume, acceptGap bool
	replayed          bool
	formatName        string
	columnTexts       []string
	// complete sets format and columns.
	format  export.Format
	columns []parquetfile.Column
}

// NewCommand returns the command "oncelog export".
func NewCommand(c *console.Console) *cobra.Command {
	o := exportOptions{fileSize: defaultFileSize}
	cmd := &cobra.Command{
		Use:   "export --dir DIR",
		Short: "Write new events to files, for DuckDB and other engines",
		Long: `Write events to Parquet files or gzipped JSON lines, for other engines.

Each run adds the events since the last run, so run it from a timer. Each event
is in exactly one file, even after a crash. You can move finished files away at
any time, but leave the hidden files in the directory.

Parquet files have a folder for each day. Each --column [NAME=]FIELD[:TYPE] adds
a typed column: string (the default), integer, boolean, or decimal, which has 18
places unless you give a number, as in decimal6. Later runs must repeat the
columns, and may add more at the end.

With --move-to, rclone moves each file to a bucket, and never replaces a file
there. If the directory is lost, the export then notices that and stops. Run it
once with --resume to continue after the last event in the bucket.

Each run must select the same events. To set where the first run starts, use
--after. The first run also fixes the time of --since, even of --since 1h: later
runs leave out events with an older timestamp, even if they arrive late.`,
		Example: `  oncelog export --topic usage --dir lake/usage
  oncelog export --topic usage --dir lake/usage --move-to s3:bucket/usage
  oncelog export --dir lake/all --format parquet --column usd=cost.usd:decimal`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			selected, err := o.complete()
			if err != nil {
				return err
			}
			return o.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				err := exportEvents(ctx, c, log, &o, selected)
				if o.reportAs != "" && !errors.Is(err, export.ErrBusy) { // the other run reports the outcome
					reportOutcome(ctx, c, log, o.reportAs, err == nil)
				}
				return err
			})
		},
	}
	flags := cmd.Flags()
	o.ClientOptions.Declare(flags)
	o.Selection.Declare(flags)
	o.DeclareStored(flags)
	flags.StringVar(&o.dir, "dir", "", "`directory` for the files and the export's state")
	flagtype.ChoiceVar(flags, &o.formatName, "format", "file format", export.JSONLines{}.String(), export.Parquet{}.String())
	flags.StringArrayVar(&o.columnTexts, "column", nil, "add a Parquet column for this `field`, such as usd=cost.usd:decimal")
	flags.Var(&o.fileSize, "file-size", "maximum size of a file before compression")
	flags.StringVar(&o.moveTo, "move-to", "", "move finished files to this `place` with rclone, such as s3:bucket/usage")
	flags.BoolVar(&o.resume, "resume", false, "if the export's state is lost, continue after the newest exported file")
	flags.BoolVar(&o.replayed, "replayed", false, `like --resume, for a log that "oncelog backup replay" has completed`)
	flags.BoolVar(&o.acceptGap, "accept-gap", false, "continue even if retention removed events that weren't exported")
	flags.StringVar(&o.reportAs, "report", "", "report the outcome to the nodes under this `name`, for alerts")
	flags.Lookup("file-size").DefValue = "128MiB"
	_ = cmd.MarkFlagDirname("dir") // the flag exists
	cli.CompleteTopics(cmd, &o.Targets)
	cmd.AddCommand(newEraseCommand(c), newRepairCommand(c))
	return cmd
}

// complete checks the flags, and returns which events they select.
func (o *exportOptions) complete() (export.Selection, error) {
	if o.dir == "" {
		return export.Selection{}, cli.Usagef("--dir is required: the directory for the files, such as lake/usage")
	}
	if err := wire.CheckExportName(o.reportAs); err != nil && o.reportAs != "" {
		return export.Selection{}, cli.Usagef("--report %q: %w", o.reportAs, err)
	}
	if err := o.completeFormat(); err != nil {
		return export.Selection{}, err
	}
	if err := o.Selection.Complete(); err != nil {
		return export.Selection{}, err
	}
	q := &o.Query
	// The export itself checks the times, because it keeps the start of its first run. Its end must stay as it was written.
	if err := query.CheckSelection(q.Where, time.Time{}, time.Time{}); err != nil {
		return export.Selection{}, cli.FlagFault(err)
	}
	zone, _ := query.LoadZone(o.Zone) // Complete has checked both
	q.Until, _ = cli.ParseTimeIn("until", o.Until, zone)
	s := export.Selection{
		Topics: q.Topics, EventID: q.EventID, Source: q.Source, Where: q.Where, Search: q.Search,
		After: q.After, Before: q.Before, Since: q.Since, Until: q.Until, SinceAge: ageOf(o.Since),
	}
	if q.Allowed != nil {
		s.Topics = q.Allowed
		if q.Topics != nil {
			s.Topics = q.Allowed.And(q.Topics)
		}
		if len(s.Topics) == 0 {
			return s, cli.Usagef("--topic and --topics: no topic matches both; use one of them")
		}
	}
	if ageOf(o.Until) != "" {
		return s, cli.Usagef("--until %q: must be a fixed time, such as 2027-01-01, because an export never returns "+
			"to events that it has passed over", o.Until)
	}
	return s, nil
}

// completeFormat checks the flags that depend on the format.
func (o *exportOptions) completeFormat() (err error) {
	if o.formatName != (export.Parquet{}).String() {
		if len(o.columnTexts) > 0 {
			return cli.Usagef("--column needs --format parquet, because JSON lines have no columns")
		}
		o.format = export.JSONLines{}
		return nil
	}
	if o.replayed {
		return cli.Usagef("--replayed only works with JSON lines; to continue a Parquet export, use --resume")
	}
	if o.columns, err = parquetfile.ParseColumns(o.columnTexts...); err != nil {
		return cli.Usagef("--column %w", err)
	}
	o.format = export.Parquet{}
	return nil
}

// ageOf returns how long before now a valid time such as 1h is, or "" if the time is fixed or empty. A
// period such as today has no constant age, so ageOf returns its name.
func ageOf(text string) string {
	now := time.Now()
	at, _ := query.ParseTime(text, time.UTC, now)
	const shift = 366*24*time.Hour + time.Second // moves every period, but none by exactly this much
	switch later, _ := query.ParseTime(text, time.UTC, now.Add(shift)); {
	case later.Equal(at):
		return ""
	case later.Sub(at) == shift:
		return now.Sub(at).String()
	}
	return strings.ToLower(text)
}

// Report is what a run has done.
type Report struct {
	export.Position
	Events uint64        `json:"events"`
	Files  []export.File `json:"files"`
	// Moved has the names of the files that went to the bucket, including files of earlier runs.
	Moved []string `json:"moved,omitempty"`
}

// exportEvents runs an export, and prints each file as it appears.
func exportEvents(
	ctx context.Context, c *console.Console, log *client.Client, o *exportOptions, s export.Selection,
) error {
	ctx = o.StartWarning(ctx, c)
	o.WarnOfUntil()
	shown := &shownExport{log, c, &o.Selection, console.NewProgressLine(c, false)}
	report := Report{Files: []export.File{}}
	options := export.Options{
		Dir: o.dir, Selection: s, Log: o.Query.Log, Whole: o.Query.Whole, FileSize: uint64(o.fileSize),
		Resume: o.resume || o.replayed, Replayed: o.replayed, AcceptGap: o.acceptGap,
		Format: o.format, Columns: o.columns,
		OnNewColumn: func(name string) {
			shown.progress.Clear()
			c.Say("note: earlier files lack the column %s; read them with union_by_name in DuckDB or mergeSchema in Spark, "+
				"and add the column to your tables", name)
		},
		OnGap: func(gap *oncelog.TrimmedError) {
			shown.progress.Clear()
			c.Say("warning: the export lacks the events that retention has removed between positions %d and %d",
				gap.From, gap.First-1)
		},
		OnSplit: func(earlier string) {
			c.Say("warning: %s has no exported files yet; check its spelling, and move any files from %s there",
				o.moveTo, earlier)
		},
		OnMove: func(name string) { report.Moved = append(report.Moved, name) },
		OnFile: func(f export.File) {
			report.Events += f.Events
			report.Files = append(report.Files, f)
			if o.Output != cli.OutputJSON {
				shown.progress.Clear()
				c.Print("%s  %s", filepath.Join(o.dir, f.Name), fileSummary(&f))
			}
		},
	}
	if o.moveTo != "" {
		if err := rclone.Remote(o.moveTo).Check(ctx, o.dir); err != nil {
			return fmt.Errorf("--move-to %s: %w", o.moveTo, err)
		}
		options.Bucket = rclone.Remote(o.moveTo)
		options.Place = strings.TrimRight(o.moveTo, "/")
	}
	var err error
	report.Position, err = export.Run(ctx, shown, options)
	shown.progress.Clear()
	warnAboutValues(c, report.Files)
	switch {
	case errors.As(err, new(*query.Error)):
		return cli.FlagFault(err)
	case err != nil:
		return fmt.Errorf("export to %s: %w", o.dir, explainExport(ctx, err))
	case o.Output == cli.OutputJSON:
		return console.WriteJSON(c.Out, report)
	case len(report.Files) == 0:
		c.Print("No new events through position %d.", report.ID)
	default:
		c.Print("Exported %s to %s, through position %d.",
			english.Count(report.Events, "event"), english.Count(len(report.Files), "file"), report.ID)
	}
	if len(report.Moved) > 0 {
		c.Print("Moved %s to %s.", english.Count(len(report.Moved), "file"), o.moveTo)
	}
	return nil
}

// reportOutcome tells the nodes the outcome, even if the command was interrupted. If that fails, it only
// warns, because the files are in order.
func reportOutcome(ctx context.Context, c *console.Console, log *client.Client, name string, saved bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.ReportTimeout)
	defer cancel()
	if err := log.ReportExport(ctx, name, saved); err != nil {
		c.Say("warning: no node has recorded this export's outcome for the alerts: %v", err)
	}
}

// explainExport adds how to continue to the errors that don't explain it.
func explainExport(ctx context.Context, err error) error {
	if other, ok := errors.AsType[*export.SelectionError](err); ok {
		remedy := "repeat that selection, or use another --dir"
		if other.Empty {
			remedy = "that export hasn't written a file yet, so you can delete the directory to start over"
		}
		return fmt.Errorf("%w; %s\n  recorded: %s\n  given:    %s",
			err, remedy, selectionText(&other.Recorded), selectionText(&other.Given))
	}
	if ctx.Err() != nil {
		return errors.New("interrupted; run the command again to continue after the last finished file")
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w; move finished files away, but keep the hidden ones, and run the command again", err)
	}
	return err
}

func selectionText(s *export.Selection) string {
	if flags := s.Flags(); len(flags) > 0 {
		return shellwords.Join(flags)
	}
	return "all events"
}

// shownExport is an [export.Log] that shows on a terminal how many events were read.
type shownExport struct {
	*client.Client
	console   *console.Console
	selection *cli.Selection
	progress  console.ProgressLine
}

func (s *shownExport) Events(
	ctx context.Context, q oncelog.Query, consistency oncelog.Consistency,
) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		var read console.Number
		for r, err := range s.selection.WhileSearching(s.console, s.Client.Events(ctx, q, consistency)) {
			read++
			s.progress.Show(read)
			if !yield(r, err) {
				return
			}
		}
	}
}

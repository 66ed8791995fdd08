package export

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/erase"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
)

// eraseOptions are the flags and arguments of "export erase".
type eraseOptions struct {
	fileSetOptions
	erase.Selection
	// selectors has the arguments and flags that select the events, for a command on another place.
	selectors []string
}

// clusterFlags are the flags of "oncelog erase" that mean nothing for files. People copy that command's line, so
// they get an explanation.
var clusterFlags = []string{"expired", "refused", "meters", "wait", "reason", "targets", "log", cli.WholeFlag}

func newEraseCommand(c *console.Console) *cobra.Command {
	o := eraseOptions{fileSetOptions: fileSetOptions{withStrays: true}}
	cmd := &cobra.Command{
		Use:   "erase PLACE [ID...]",
		Short: "Permanently erase events from exported files",
		Long: `Permanently erase events from exported files, in both formats.

PLACE is the export's directory, or the place that it moves its files to. Select
the events as in "oncelog erase". The command shows what it would erase, and
asks. Without a terminal, it needs --yes. Even with --yes, it rejects a
selection that looks like a mistake.

Each file with such events is replaced, and keeps its name and its columns. If
the command is interrupted, repeat it.

The command never contacts the cluster. Erase the events there first, or a later
export may write them again.`,
		Example: `  oncelog export erase lake/usage --where customer=acme --dry-run
  oncelog export erase s3:bucket/usage --dir lake/usage --where customer=acme
  oncelog export erase lake/usage 40061`,
		Args:    cobra.ArbitraryArgs,
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.complete(args, cmd.Flags()); err != nil {
				return err
			}
			return o.use(cmd.Context(), c, o.DryRun, func(set *export.FileSet) error {
				return o.erase(cmd.Context(), c, set)
			})
		},
	}
	o.declare(cmd)
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	o.Declare(shared)
	shared.Lookup("after").Usage = "only events after this position, the id of an event"
	shared.VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(clusterFlags, f.Name) {
			cmd.Flags().AddFlag(f)
		}
	})
	cmd.SetFlagErrorFunc(explainClusterFlag)
	return cmd
}

func explainClusterFlag(cmd *cobra.Command, err error) error {
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && slices.Contains(clusterFlags, unknown.GetSpecifiedName()) {
		return cli.Usagef("--%s only applies to a cluster, not to exported files; leave it out", unknown.GetSpecifiedName())
	}
	return cli.FlagError(cmd, err)
}

func (o *eraseOptions) complete(args []string, flags *pflag.FlagSet) error {
	if o.Query.After == oncelog.Newest {
		return cli.Usagef("--after last only applies to a cluster, not to exported files; give a position")
	}
	positions, err := o.cutPlace(args)
	if err != nil {
		return err
	}
	if err := o.Complete(positions, flags.Changed); err != nil {
		return err
	}
	if !o.Selects && len(positions) == 0 {
		return erase.ErrNoSelection
	}
	o.selectors = slices.Concat(positions, selectingFlags(flags))
	return nil
}

// selectingFlags returns the selectors that were set. It leaves out --yes, so that people see what a command would erase.
func selectingFlags(flags *pflag.FlagSet) (words []string) {
	flags.Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		switch f.Name {
		case "where", "search":
			values = f.Value.(pflag.SliceValue).GetSlice()
		case "topic", "topics":
			values[0] = flagtype.Join(f.Value.(pflag.SliceValue).GetSlice()...)
		case "dir", "yes", "dry-run", "output", "json":
			return
		}
		for _, value := range values {
			words = append(words, "--"+f.Name, value)
		}
	})
	return words
}

// erasureReport is what an erasure has done, or what a dry run would do.
type erasureReport struct {
	DryRun         bool                `json:"dry_run"`
	Erased         uint64              `json:"erased"`
	Files          []export.ErasedFile `json:"files"`
	SearchedEvents uint64              `json:"searched_events"`
	SearchedFiles  int                 `json:"searched_files"`
	Skipped        []skippedPart       `json:"skipped,omitempty"`
}

// skippedPart is a skipped file or folder. Command erases the events in a folder that may be another export.
type skippedPart struct {
	export.Skipped
	Command string `json:"command,omitempty"`
}

func (o *eraseOptions) erase(ctx context.Context, c *console.Console, set *export.FileSet) error {
	e, err := set.NewErasure(o.Query, o.Positions)
	if err != nil {
		return err
	}
	if err := o.preview(ctx, c, e); err != nil {
		return err
	}
	warnOfIgnored(c, e.Unrelated())
	for _, name := range set.Links {
		say(c, "warning: skipping %s, because it's a symbolic link", name)
	}
	if o.DryRun {
		o.SayIfDoubtful(c)
	} else if err := o.confirmAndErase(ctx, c, e); err != nil {
		return err
	}
	skipped := o.warnOfSkipped(c, e)
	if err := o.report(c, e, skipped); err != nil {
		return err
	}
	if len(skipped) > 0 && !o.DryRun {
		return errors.New("the erasure is incomplete, because the skipped files may still have the events")
	}
	return nil
}

func (o *eraseOptions) warnOfSkipped(c *console.Console, e *export.Erasure) (all []skippedPart) {
	for _, s := range e.Skipped() {
		part := skippedPart{Skipped: s}
		say(c, "warning: skipping %s: %s", s.Name, s.Reason)
		if s.Place != "" {
			part.Command = shellwords.Join(append([]string{"oncelog", "export", "erase", s.Place}, o.selectors...))
			c.Say("if you want to erase them there too, run:\n  %s", part.Command)
		}
		all = append(all, part)
	}
	return all
}

func (o *eraseOptions) report(c *console.Console, e *export.Erasure, skipped []skippedPart) error {
	switch {
	case o.output == cli.OutputJSON:
		files := append([]export.ErasedFile{}, e.Files...)
		return console.WriteJSON(c.Out, erasureReport{o.DryRun, e.Found, files, e.Searched, e.SearchedFiles, skipped})
	case o.DryRun:
		c.Print("would erase %s", subjectOf(e))
	default:
		c.Print("erased %s", subjectOf(e))
	}
	return nil
}

func subjectOf(e *export.Erasure) string {
	subject := english.Count(e.Found, "event")
	if e.Found > 0 {
		subject += " from " + english.Count(len(e.Files), "file")
	}
	return subject
}

// preview searches the files, and shows the selected events. Only a dry run shows more than a screenful.
func (o *eraseOptions) preview(ctx context.Context, c *console.Console, e *export.Erasure) error {
	o.StartWarning(ctx, c)
	out := cli.NewRecordRows(cli.ForPreview(c, o.output), cli.OutputTable)
	showsAll := o.DryRun && o.output != cli.OutputJSON
	var shown uint64
	err := e.Search(ctx, func(r *oncelog.Record) {
		if showsAll || shown < cli.Screenful {
			shown++
			_ = out.AddRecord(r) // only JSON can fail
		}
	})
	if err != nil {
		return fmt.Errorf("nothing was erased: %w", err)
	}
	o.Warner.Warn(e.Warnings...)
	if err := o.CheckWarnings(); err != nil {
		return err
	}
	out.Flush()
	switch given := uint64(len(o.Positions)); {
	case len(e.Skipped()) > 0: // The skipped files may have the missing events.
	case e.Found == 0:
		say(c, "no event matches; searched %s in %s", english.Count(e.Searched, "event"), english.Count(e.SearchedFiles, "file"))
	case e.Found < given:
		say(c, "the files lack %s of these positions, which were erased before or never exported",
			console.Number(given-e.Found))
	}
	if e.Found > shown {
		c.Say("and %s more; --dry-run shows all", console.Number(e.Found-shown))
	}
	return nil
}

func (o *eraseOptions) confirmAndErase(ctx context.Context, c *console.Console, e *export.Erasure) error {
	if e.Found == 0 {
		return nil
	}
	if err := o.Confirm(ctx, c, "This permanently erases "+subjectOf(e)+"."); err != nil {
		return err
	}
	err := e.Erase(ctx, func(f export.ErasedFile) {
		if o.output != cli.OutputJSON {
			c.Print("%s  %s erased", f.Name, console.Number(f.Erased))
		}
	})
	if err != nil {
		return fmt.Errorf("the erasure is incomplete, so repeat the command: %w", err)
	}
	return nil
}

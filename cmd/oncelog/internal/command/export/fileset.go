package export

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
)

// fileSetOptions are the flags and the first argument of the commands that rewrite exported files.
type fileSetOptions struct {
	place, dir, output string
	withStrays         bool
}

func (o *fileSetOptions) declare(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.dir, "dir", "", "the export's `directory`, if PLACE is where --move-to moves its files")
	cli.OutputVar(cmd.Flags(), &o.output)
	_ = cmd.MarkFlagDirname("dir") // the flag exists
}

// cutPlace takes the place from the arguments, and returns the others.
func (o *fileSetOptions) cutPlace(args []string) ([]string, error) {
	if len(args) == 0 || args[0] == "" {
		return nil, cli.Usagef("name the directory or the remote that has the files, such as lake/usage or s3:bucket/usage")
	}
	o.place = args[0]
	return args[1:], nil
}

// use opens the files, and calls do with them.
func (o *fileSetOptions) use(ctx context.Context, c *console.Console, dryRun bool, do func(*export.FileSet) error) error {
	set, err := export.OpenFileSet(ctx, export.FileSetOptions{
		Place: o.place, Dir: o.dir, DryRun: dryRun, WithStrays: o.withStrays, OnProgress: cli.ReportLongSteps(c),
	})
	if errors.Is(err, export.ErrBusy) {
		return fmt.Errorf("%s: an export or an erasure is using the files; wait until it has ended", o.place)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", o.place, err)
	}
	defer set.Close()
	if set.MovesTo != "" && !set.HasBucket() {
		say(c, "warning: skipping %s, where this export has moved files; to include it, name it as the place", set.MovesTo)
	}
	err = do(set)
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted; repeat the command to finish")
	}
	if err != nil {
		return err
	}
	if !set.HasState && o.dir == "" {
		say(c, "note: the export's own directory may have more files; add --dir to include them")
	}
	return nil
}

func warnOfIgnored(c *console.Console, names []string) {
	for _, name := range names {
		say(c, "warning: skipping %s, because no export gives a file that name", name)
	}
}

// say writes a message that fits the terminal.
func say(c *console.Console, format string, args ...any) {
	c.Say("%s", c.Wrap(fmt.Sprintf(format, args...)))
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
	"github.com/oncelog/oncelog/node/place/s3"
)

func newInspect(c *console.Console) *cobra.Command {
	var output string
	var access s3.Options
	cmd := &cobra.Command{
		Use:   "inspect FILE|PLACE",
		Short: "Verify a backup, or show what a place could restore",
		Long: `Verify a backup file and show a summary, or show what could be restored from the
nodes' backup-to.

For a place, the command judges by the files' names, and fails if the newest
state can't be restored. To verify the files' contents too, restore them. The
times are in UTC, and work as the --until of a restore.`,
		Example: `  oncelog backup inspect s3://bucket/oncelog
  oncelog backup inspect events.backup`,
		Args: cli.MaxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			path, err := backupFile(args)
			if err != nil {
				return err
			}
			if strings.HasPrefix(path, s3.Scheme) {
				if err := settings.ApplySubset(cmd.Flags(), map[string]string{"aws-role": "aws-role"}); err != nil {
					return err
				}
				bucket, err := s3.Open(path, access)
				if err != nil {
					return cli.Usagef("PLACE: %w", err)
				}
				return inspectPlace(ctx, c, output, bucket)
			}
			if info, err := os.Stat(path); err == nil && info.IsDir() {
				err := inspectPlace(ctx, c, output, place.Directory(path))
				if !errors.Is(err, node.ErrNoBackups) || backupsIn(path) == "" {
					return err
				}
			}
			return inspectFile(ctx, c, output, path) // for a directory, its error lists the files
		},
	}
	cli.OutputVar(cmd.Flags(), &output)
	settings.RoleVar(cmd.Flags(), &access)
	settings.ConfigVar(cmd.Flags())
	return cmd
}

func inspectFile(ctx context.Context, c *console.Console, output, path string) error {
	f, err := openBackup(ctx, c, path)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return showBackup(c, output, f.Info, f.Size)
}

func inspectPlace(ctx context.Context, c *console.Console, output string, p place.Place) error {
	folders, err := node.InspectBackups(ctx, p)
	if err != nil {
		return err
	}
	if output == cli.OutputJSON {
		if err := console.WriteJSON(c.Out, map[string]any{"folders": folders}); err != nil {
			return err
		}
		return CheckFolders(folders)
	}
	for i, d := range folders {
		if i > 0 {
			c.Print("")
		}
		showFolder(c, d)
	}
	return CheckFolders(folders)
}

func showFolder(c *console.Console, d node.BackupFolder) {
	state := "replaced"
	switch {
	case d.Current:
		state = "current"
	case d.FullBackups == 0:
		state = "incomplete"
	}
	t := c.NewTable()
	t.AppendRow([]any{"folder", fmt.Sprintf("%s (%s)", d.Name, state)})
	if d.ClusterName != "" {
		t.AppendRow([]any{"cluster", d.ClusterName})
	}
	t.AppendRow([]any{"files", fmt.Sprintf("%s and %s, %s bytes",
		english.Count(d.FullBackups, "full backup"), english.Count(d.Segments, "segment"), console.Number(d.Bytes))})
	const point = "%s, position %s, entry %d"
	for _, r := range d.Ranges {
		from, through := r.From, r.Through
		t.AppendRow([]any{"from", fmt.Sprintf(point, from.At.Format(time.RFC3339Nano), console.Number(from.Position), from.Entry)})
		t.AppendRow([]any{"through", fmt.Sprintf(point,
			through.At.Format(time.RFC3339Nano), console.Number(through.Position), through.Entry)})
	}
	t.Render()
}

// CheckFolders returns an error if a restore of a cluster's newest state would fail.
func CheckFolders(folders []node.BackupFolder) error {
	current := make(map[string]string)
	for _, d := range folders {
		if !d.Current {
			continue
		}
		if len(d.Ranges) == 0 {
			return fmt.Errorf("the folder %s has no full backup", d.Name)
		}
		if reached := d.Ranges[len(d.Ranges)-1].Through.Entry; reached < d.LastEntry {
			return fmt.Errorf("the folder %s lacks the segment with entry %d, so a restore needs --until-entry %d",
				d.Name, reached+1, reached)
		}
		if other, ok := current[d.ClusterName]; ok {
			return fmt.Errorf("the folders %s and %s are both current, so a restore needs --log", other, d.Name)
		}
		current[d.ClusterName] = d.Name
	}
	return nil
}

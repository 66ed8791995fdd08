package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/datadir"
)

// nightlyOptions has the flags of "oncelog backup nightly".
type nightlyOptions struct {
	cli.ClientOptions
	dir    string
	keep   int
	copyTo string
}

func newNightly(c *console.Console) *cobra.Command {
	var n nightlyOptions
	cmd := &cobra.Command{
		Use:   "nightly --dir DIR",
		Short: "Save a backup and remove the oldest ones, for a timer",
		Long: `Save a backup in a directory, and remove the oldest ones. Run this once a day,
from a timer.

The file is named after the time in UTC. Old backups are removed only after the
new one is verified and on disk, and only if this command has created them from
the same log.

With --copy-to, rclone copies the backups that aren't there yet. It never
replaces or deletes a copy, so let the bucket expire old files. Old backups are
removed afterwards, even if the copy fails, so that the disk doesn't fill up.

The command reports its outcome to the nodes, so that an alert fires if a backup
or its copy fails. For a single backup, use "oncelog backup save".`,
		Example: `  oncelog backup nightly --dir backups
  oncelog backup nightly --dir backups --keep 30 --copy-to s3:bucket/oncelog`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE:    func(cmd *cobra.Command, _ []string) error { return n.run(cmd.Context(), c) },
	}
	cmd.Flags().StringVar(&n.dir, "dir", "", "directory for the backups (required)")
	cmd.Flags().IntVar(&n.keep, "keep", 7, "how many backups to keep, including the new one")
	cmd.Flags().StringVar(&n.copyTo, "copy-to", "",
		"copy the backups to this `place` with rclone, such as s3:bucket/oncelog")
	n.Declare(cmd.Flags())
	return cmd
}

// run saves one backup, and copies it if CopyTo is set.
func (n *nightlyOptions) run(ctx context.Context, c *console.Console) error {
	if n.dir == "" {
		return cli.Usagef("--dir is required: name the directory for the backups")
	}
	if n.keep < 1 {
		return cli.Usagef("--keep %d: must be at least 1", n.keep)
	}
	// This client waits for the nodes, because a timer catches up while its machine is starting.
	log, err := n.Open()
	if err != nil {
		return err
	}
	defer log.Close()

	rotated, err := n.save(ctx, c, log)
	if errors.Is(err, backup.ErrBusy) {
		return err // the other run reports the outcome
	}
	reportBackup(ctx, c, log, err == nil)
	if err != nil {
		for _, path := range rotated.Removed {
			c.Say("removed %s", path)
		}
		return err
	}
	return showRotated(c, n.Output, &rotated)
}

func (n *nightlyOptions) save(ctx context.Context, c *console.Console, log *client.Client) (backup.Rotated, error) {
	rotation, err := backup.OpenRotation(n.dir)
	if err != nil {
		return backup.Rotated{}, err
	}
	defer func() { _ = rotation.Close() }()
	content, size, err := beginBackup(ctx, c, log, oncelog.Linearizable)
	if err != nil {
		return backup.Rotated{}, err
	}
	defer func() { _ = content.Close() }()
	if err := checkSpaceForBackup(n.dir, size); err != nil {
		return backup.Rotated{}, err
	}
	rotated, err := rotation.Add(showVerifying(ctx, c), withProgress(c, content, size), time.Now())
	if err != nil {
		return rotated, err
	}
	// The copy comes first, because the oldest backup may still lack one. The directory is locked, so
	// no other run removes a backup in the meantime.
	copyErr := n.copy(ctx, c, rotated.Path)
	rotated, err = rotation.Prune(rotated, n.keep)
	return rotated, errors.Join(copyErr, err)
}

// copy copies the directory's backups to --copy-to, if that is set.
func (n *nightlyOptions) copy(ctx context.Context, c *console.Console, saved string) error {
	if n.copyTo == "" {
		return nil
	}
	c.Say("copying to %s", n.copyTo)
	if err := rclone.Remote(n.copyTo).Copy(ctx, n.dir, "*.backup"); err != nil {
		return fmt.Errorf("saved %s, but can't %w", saved, err)
	}
	return nil
}

// checkSpaceForBackup returns an error if a backup would nearly fill the disk. A node often shares
// that disk, and stops accepting events when only its reserve is left.
func checkSpaceForBackup(dir string, size int64) error {
	free, reserve, err := datadir.DiskSpace(dir)
	if err != nil {
		return err
	}
	// The size is -1 if a proxy has dropped it.
	if needed, spare := uint64(max(size, 0)), 2*reserve; free < needed+spare {
		return fmt.Errorf("%s has %s free, but the backup needs %s and must leave %s; "+
			"free some space or use a larger disk", dir,
			english.Size(free), english.Size(needed), english.Size(spare))
	}
	return nil
}

// reportBackup tells the nodes the outcome, even if the command was interrupted. If that fails, it
// only warns: a scheduler would repeat a failed command, and each repetition would displace a backup.
func reportBackup(ctx context.Context, c *console.Console, log *client.Client, saved bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cli.ReportTimeout)
	defer cancel()
	if err := log.ReportBackup(ctx, saved); err != nil {
		c.Say("warning: no node has recorded this backup's outcome for the alerts: %v", err)
	}
}

// NightlyReport is the result of a nightly backup as JSON.
type NightlyReport struct {
	backup.Info
	File    string   `json:"file"`
	Bytes   int64    `json:"bytes"`
	Removed []string `json:"removed"`
}

func showRotated(c *console.Console, output string, r *backup.Rotated) error {
	for _, path := range r.Foreign {
		c.Say("kept %s, which isn't a backup of this log; delete it when you no longer need it", path)
	}
	if output == cli.OutputJSON {
		return console.WriteJSON(c.Out, NightlyReport{r.Info, r.Path, r.Size, append([]string{}, r.Removed...)})
	}
	// After a restore, readers go back to the number of all events, as "backup inspect" shows it.
	events := english.Count(r.Events, "event")
	if r.Retained != r.Events {
		events += fmt.Sprintf(" (%s retained)", console.Number(r.Retained))
	}
	c.Print("saved %s: %s, %s", r.Path, events, english.Count(r.Size, "byte"))
	for _, path := range r.Removed {
		c.Print("removed %s", path)
	}
	return nil
}

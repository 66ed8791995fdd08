package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/httpapi/client"
)

const (
	// A continuous backup has these two folders, both in its directory and in its bucket.
	backupsFolder = "backups"
	eventsFolder  = "events"
	// continuousExport is the export's name in the metrics. The alert OncelogContinuousBackupBehind selects it.
	continuousExport = "continuous"
)

// continuousBackup has the flags of "oncelog backup continuous".
type continuousBackup struct {
	clientOptions
	dir, to string
	every   time.Duration
	// isPlaceChecked is set once checkPlace has succeeded.
	isPlaceChecked bool
}

func newBackupContinuous(c *console.Console) *cobra.Command {
	var b continuousBackup
	cmd := &cobra.Command{
		Use:   "continuous --dir DIR --to PLACE",
		Short: "Copy new events to a bucket each minute, and a backup each night",
		Long: `Copy new events to a bucket each minute, and a backup each night. The command
runs until you stop it, and needs rclone. Run it on one machine only.

It exports all events to PLACE/events, as "oncelog export" does. It saves a
backup to PLACE/backups when it starts, at 04:00, after a change to meters or
schemas, and if events were removed before it could export them. It retries
what fails, and reports each outcome to the nodes, for alerts. It never deletes
anything in the bucket, so let old files expire there.

If all nodes are lost, run "oncelog backup restore --from PLACE", start the
node, and run "oncelog backup replay --from PLACE". This command then continues
in the same place, even if DIR is lost too.`,
		Example: `  oncelog backup continuous --dir backups --to s3:bucket/oncelog`,
		Args:    maxArgs(0),
		PreRunE: rejectEmpty,
		RunE:    func(cmd *cobra.Command, _ []string) error { return b.run(cmd.Context(), c) },
	}
	flags := cmd.Flags()
	flags.StringVar(&b.dir, "dir", "", "`directory` with room for two backups (required)")
	flags.StringVar(&b.to, "to", "", "rclone's name for the `place`, such as s3:bucket/oncelog (required)")
	flagtype.DurationVar(flags, &b.every, "every", time.Minute, "how often to copy new events")
	b.declare(flags)
	return cmd
}

func (b *continuousBackup) run(ctx context.Context, c *console.Console) error {
	switch {
	case b.dir == "":
		return usage("--dir is required: a directory with room for two backups")
	case b.to == "":
		return usage("--to is required: rclone's name for the place, such as s3:bucket/oncelog")
	case b.every <= 0:
		return usage("--every %s: must be more than 0", b.every)
	}
	if err := rclone.Remote(b.to).Check(ctx, b.dir); err != nil {
		return usage("--to %s: %w", b.to, err)
	}
	log, err := b.open() // only to report wrong flags now
	if err != nil {
		return err
	}
	log.Close()

	// Backups have their own goroutine, so that a long one delays no export. It ends when exports is closed.
	exports, ended := make(chan history), make(chan struct{})
	go func() {
		defer close(ended)
		b.saveBackups(ctx, c, exports)
	}()
	b.exportUntilStopped(ctx, c, exports)
	close(exports)
	<-ended
	return nil
}

// history has what a replay of the exported files can't reproduce, so any change calls for a backup.
type history struct {
	log string
	// gaps counts how often events were removed or erased before they were exported.
	gaps int
	// definitions has the meters and schemas.
	definitions string
}

// readDefinitions updates h.definitions. After an error, they stay as they are until the next call.
func (h *history) readDefinitions(ctx context.Context, log *client.Client) {
	meters, errMeters := log.Meters(ctx, oncelog.Linearizable)
	schemas, errSchemas := log.Schemas(ctx)
	all := []any{schemas}
	for i := range meters {
		all = append(all, meters[i].Meter)
	}
	if text, err := json.Marshal(all); errors.Join(errMeters, errSchemas, err) == nil {
		h.definitions = string(text)
	}
}

// exportUntilStopped runs the exports, and offers each success to saveBackups.
func (b *continuousBackup) exportUntilStopped(ctx context.Context, c *console.Console, exports chan<- history) {
	ticker := time.NewTicker(b.every)
	defer ticker.Stop()
	var h history
	for works := false; ; {
		err := b.export(ctx, c, &h)
		if stuck, ok := errors.AsType[*export.StuckError](err); ok {
			stuck.Advice = `check --targets and --to. After a restore, run "oncelog backup replay" first. ` +
				"To start over, empty --dir and name a new place with --to"
		}
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.Say("warning: new events aren't being copied: %v", err)
		default:
			if !works {
				c.Say("all events are copied to %s; new ones follow every %s", b.to, b.every)
			}
			select {
			case exports <- h:
			default: // a backup is running
			}
		}
		works = err == nil
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// export runs one export, and updates h.
func (b *continuousBackup) export(ctx context.Context, c *console.Console, h *history) error {
	log, err := b.open() // each time, to pick up a renewed token or secret
	if err != nil {
		return err
	}
	defer log.Close()
	if !b.isPlaceChecked {
		err = b.checkPlace(ctx, log)
	}
	if b.isPlaceChecked = err == nil; err == nil {
		err = b.exportFrom(ctx, c, log, h)
	}
	if ctx.Err() == nil && !errors.Is(err, export.ErrBusy) {
		reportExport(ctx, c, log, continuousExport, err == nil)
	}
	return err
}

// checkPlace keeps a node that has started on an empty disk from supplying the newest backup. The export usually
// notices such a node, but not if the bucket's files have all expired.
func (b *continuousBackup) checkPlace(ctx context.Context, log *client.Client) error {
	if backupsIn(filepath.Join(b.dir, backupsFolder)) != "" { // the machine wasn't lost
		return nil
	}
	if files, err := rclone.Remote(b.to).Join(eventsFolder).Names(ctx); err != nil || len(files) > 0 {
		return err
	}
	backups, err := rclone.Remote(b.to).Join(backupsFolder).Names(ctx)
	if err != nil || len(backups) == 0 {
		return err
	}
	if err = checkRestored(ctx, log, b.to); errors.Is(err, errNotRestored) {
		return fmt.Errorf("%w. To start over, name a new place with --to", err)
	}
	return err
}

func (b *continuousBackup) exportFrom(ctx context.Context, c *console.Console, log *client.Client, h *history) error {
	place := rclone.Remote(b.to).Join(eventsFolder)
	at, err := export.Run(ctx, log, export.Options{
		Dir: filepath.Join(b.dir, eventsFolder), Bucket: place, Place: string(place), FileSize: defaultFileSize,
		Replayed: true, OnMove: func(string) {},
		OnFile: func(f export.File) {
			if f.Events < f.LastEvent-f.First+1 {
				h.gaps++
			}
		},
		// Stopping wouldn't bring the removed events back, and would leave all later ones without a copy.
		AcceptGap: true,
		OnGap: func(gap *oncelog.TrimmedError) {
			h.gaps++
			c.Say("warning: retention has removed events between positions %d and %d before they were copied, "+
				"so a new backup follows", gap.From, gap.First-1)
		},
	})
	if err == nil {
		h.log = at.Log
		h.readDefinitions(ctx, log)
	}
	return err
}

// saveBackups saves a backup when one is due, but only right after a successful export. That shows that the log
// has the bucket's events. Otherwise, a node that has started on an empty disk would supply the newest backup.
func (b *continuousBackup) saveBackups(ctx context.Context, c *console.Console, exports <-chan history) {
	nightly := nightlyBackup{
		clientOptions: b.clientOptions, keep: 1,
		dir: filepath.Join(b.dir, backupsFolder), copyTo: string(rclone.Remote(b.to).Join(backupsFolder)),
	}
	var (
		last history
		due  time.Time
	)
	for h := range exports {
		if h == last && time.Now().Before(due) {
			continue
		}
		err := nightly.run(ctx, c)
		if last, due = h, nextBackup(time.Now(), err == nil); err != nil && ctx.Err() == nil {
			c.Say("warning: the backup has failed, and is retried at %s: %v", due.Format("15:04"), err)
		}
	}
}

// nextBackup returns when a backup is due, if the last one has ended now.
func nextBackup(now time.Time, succeeded bool) time.Time {
	if !succeeded {
		return now.Add(15 * time.Minute)
	}
	const hour = 4 // where clocks change for daylight saving time, they skip an earlier hour
	year, month, day := now.Date()
	if now.Hour() >= hour {
		day++
	}
	return time.Date(year, month, day, hour, 0, 0, 0, now.Location())
}

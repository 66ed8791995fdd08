package legacybackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/backup"
	exportcmd "github.com/oncelog/oncelog/cmd/oncelog/internal/command/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/httpapi/client"
)

const (
	// eventsFolder is next to [backup.FullBackupsFolder], both in the directory and in the bucket.
	eventsFolder = "events"
	// continuousExport is the export's name in the metrics. The alert OncelogContinuousBackupBehind selects it.
	continuousExport = "continuous"
	// maxLastExport limits the export after a signal. systemd kills a service after 90 seconds.
	maxLastExport = time.Minute
)

// continuousBackup has the flags of "oncelog backup continuous".
type continuousBackup struct {
	cli.ClientOptions
	dir, to string
	every   time.Duration
	// isPlaceChecked is set once checkPlace has succeeded.
	isPlaceChecked bool
}

// NewContinuousCommand returns the command "oncelog backup continuous".
func NewContinuousCommand(c *console.Console) *cobra.Command {
	var b continuousBackup
	cmd := &cobra.Command{
		Use:   "continuous --dir DIR --to PLACE",
		Short: "Deprecated: copy events to a bucket; set backup-to instead",
		Long: `Deprecated: this command's restores aren't exact. Set backup-to on the nodes
instead, and stop this command once "oncelog status" shows the new backup.

Copy new events to a bucket each minute, and a backup each night. The command
needs rclone. It runs until you stop it, and then copies the last events.

It exports all events to PLACE/events, as "oncelog export" does. It saves a
backup to PLACE/backups when it starts, at 04:00, after an erasure or a change
to meters, schemas or tokens, and if PLACE has lost its newest files. If events
were removed before it could export them, it saves one within an hour. It
retries what fails, and reports each outcome to the nodes, for alerts. It never
deletes anything in the bucket, so let old files expire there.

DIR needs room for two backups. After ten erasures or changes to tokens in a
row, the command saves only one backup per hour. Stop it before the node, and
allow 90 seconds for that. "oncelog status" doesn't show whether it works. Its
service in the Debian package reads /etc/default/oncelog-continuous.

Only one process may write to PLACE. A second process, or one that runs for
a staging copy of the cluster, can leave files that spoil a restore.

If all nodes are lost, follow "oncelog backup replay --help". This command then
continues in the same place, even if DIR is lost too.`,
		Example: `  oncelog backup continuous --dir backups --to s3:bucket/oncelog`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE:    func(cmd *cobra.Command, _ []string) error { return b.run(cmd.Context(), c) },
	}
	flags := cmd.Flags()
	flags.StringVar(&b.dir, "dir", "", "`directory` with room for two backups (required)")
	flags.StringVar(&b.to, "to", "", "rclone's name for the `place`, such as s3:bucket/oncelog (required)")
	flagtype.DurationVar(flags, &b.every, "every", time.Minute, "how often to copy new events")
	b.Declare(flags)
	return cmd
}

func (b *continuousBackup) run(ctx context.Context, c *console.Console) error {
	switch {
	case b.dir == "":
		return cli.Usagef("--dir is required: a directory with room for two backups")
	case b.to == "":
		return cli.Usagef("--to is required: rclone's name for the place, such as s3:bucket/oncelog")
	case b.every <= 0:
		return cli.Usagef("--every %s: must be more than 0", b.every)
	}
	if err := rclone.Remote(b.to).Check(ctx, b.dir); err != nil {
		return cli.Usagef("--to %s: %w", b.to, err)
	}
	log, err := b.Open() // only to report wrong flags now
	if err != nil {
		return err
	}
	log.Close()

	// Backups have their own goroutine, so that a long one delays no export. It ends when exports is closed.
	exports, saved := make(chan history), make(chan history)
	go func() { saved <- b.saveBackups(ctx, c, exports) }()
	h := b.exportUntilStopped(ctx, c, exports)
	close(exports)

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxLastExport)
	defer cancel()
	err = b.export(last, c, &h, client.WithoutAwaitingNodes())
	if h != <-saved {
		c.Say("warning: a backup is still due; start this command again to save it")
	}
	if err != nil {
		c.Say("warning: the last events may have no copy in %s", b.to)
	}
	return err
}

// history has what a replay of the exported files can't reproduce, so any change calls for a backup.
type history struct {
	log string
	// gaps counts how often events were removed or erased before they were exported.
	gaps int
	// lostFile is the last exported file that has disappeared from the place.
	lostFile string
	// definitions has the meters and schemas. erasures includes forgotten rows.
	definitions, erasures, tokens string
}

// read updates what h knows about the cluster. After an error, that part stays as it is until the next call.
func (h *history) read(ctx context.Context, log *client.Client, hasToken bool) {
	meters, errMeters := log.Meters(ctx, oncelog.Linearizable)
	schemas, errSchemas := log.Schemas(ctx)
	all := []any{schemas}
	for i := range meters {
		all = append(all, meters[i].Meter, meters[i].Protected, meters[i].Revisions)
	}
	if text, err := json.Marshal(all); errors.Join(errMeters, errSchemas, err) == nil {
		h.definitions = string(text)
	}
	if erasures, err := log.Erasures(ctx); err == nil {
		h.erasures = fmt.Sprint(erasures.Recent)
	}
	if !hasToken {
		return // a node would reject the request, and log a warning in each round
	}
	if tokens, err := log.Tokens(ctx); err == nil {
		h.tokens = fmt.Sprint(tokens)
	}
}

// exportUntilStopped runs the exports, and offers each success to saveBackups.
func (b *continuousBackup) exportUntilStopped(ctx context.Context, c *console.Console, exports chan<- history) history {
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
			return h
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
			return h
		}
	}
}

// export runs one export, and updates h.
func (b *continuousBackup) export(ctx context.Context, c *console.Console, h *history, options ...client.Option) error {
	log, err := b.Open(options...) // each time, to pick up a renewed token or secret
	if err != nil {
		return err
	}
	defer log.Close()
	err = b.checkAndExport(ctx, c, log, h)
	if ctx.Err() == nil && !errors.Is(err, export.ErrBusy) {
		exportcmd.ReportOutcome(ctx, c, log, continuousExport, err == nil)
	}
	return err
}

// checkAndExport checks the place, unless that has succeeded before, and then exports to it.
func (b *continuousBackup) checkAndExport(ctx context.Context, c *console.Console, log *client.Client, h *history) error {
	if !b.isPlaceChecked {
		if err := b.checkPlace(ctx, log); err != nil {
			return err
		}
		b.isPlaceChecked = true
	}
	return b.exportFrom(ctx, c, log, h)
}

// checkPlace keeps a node that has started on an empty disk from supplying the newest backup. The export usually
// notices such a node, but not if the bucket's files have all expired.
func (b *continuousBackup) checkPlace(ctx context.Context, log *client.Client) error {
	if backup.BackupsIn(filepath.Join(b.dir, backup.FullBackupsFolder)) != "" { // the machine wasn't lost
		return nil
	}
	if files, err := rclone.Remote(b.to).Join(eventsFolder).Names(ctx); err != nil || len(files) > 0 {
		return err
	}
	backups, err := rclone.Remote(b.to).Join(backup.FullBackupsFolder).Names(ctx)
	if err != nil || len(backups) == 0 {
		return err
	}
	err = checkRestored(ctx, log, b.to)
	if errors.Is(err, errNotRestored) {
		return fmt.Errorf("%w. To start over, name a new place with --to", err)
	}
	return err
}

func (b *continuousBackup) exportFrom(ctx context.Context, c *console.Console, log *client.Client, h *history) error {
	place := rclone.Remote(b.to).Join(eventsFolder)
	at, err := export.Run(ctx, log, export.Options{
		Dir: filepath.Join(b.dir, eventsFolder), Bucket: place, Place: string(place), FileSize: exportcmd.DefaultFileSize,
		Replayed: true, OnMove: func(string) {},
		OnFile: func(f export.File) {
			if f.Events < f.LastEvent-f.First+1 {
				h.gaps++
			}
		},
		OnMissing: func(name string) {
			if name != h.lostFile {
				warnOfLoss(c, place, name)
			}
			h.lostFile = name
		},
		// Stopping wouldn't bring the removed events back, and would leave all later ones without a copy.
		AcceptGap: true,
		OnGap: func(gap *oncelog.TrimmedError) {
			h.gaps++
			c.Say("warning: retention has removed events between positions %d and %d before they were copied, "+
				"so a new backup follows within an hour", gap.From, gap.First-1)
		},
	})
	if err != nil {
		return err
	}
	h.log = at.Log
	h.read(ctx, log, b.Targets.HasToken())
	return nil
}

// saveBackups saves a backup when one is due, but only right after a successful export. That shows that the log
// has the bucket's events. Otherwise, a node that has started on an empty disk would supply the newest backup.
// It returns the history that the last saved backup covers.
func (b *continuousBackup) saveBackups(ctx context.Context, c *console.Console, exports <-chan history) (saved history) {
	nightly := backup.Nightly{
		ClientOptions: b.ClientOptions, Keep: 1,
		Dir:    filepath.Join(b.dir, backup.FullBackupsFolder),
		CopyTo: string(rclone.Remote(b.to).Join(backup.FullBackupsFolder)),
	}
	var (
		schedule backupSchedule
		hasCopy  bool
	)
	for h := range exports {
		isLost := hasCopy && isBackupLost(ctx, c, &nightly)
		if !isLost && !schedule.admits(h, time.Now()) {
			continue
		}
		err := nightly.Run(ctx, c)
		hasCopy = err == nil
		schedule.last = h
		schedule.due = nextBackup(time.Now(), hasCopy)
		if hasCopy {
			saved = h
		} else if ctx.Err() == nil {
			c.Say("warning: the backup has failed, and is retried at %s: %v", schedule.due.Format("15:04"), err)
		}
	}
	return saved
}

// isBackupLost reports whether the copy of the newest backup has disappeared, and warns if it has.
func isBackupLost(ctx context.Context, c *console.Console, n *backup.Nightly) bool {
	place := rclone.Remote(n.CopyTo)
	found, err := place.Names(ctx, n.Copied)
	if err != nil && ctx.Err() == nil {
		c.Say("warning: can't check the newest backup: %v", err)
	}
	if err != nil || len(found) > 0 {
		return false
	}
	warnOfLoss(c, place, n.Copied)
	return true
}

func warnOfLoss(c *console.Console, place rclone.Remote, name string) {
	c.Say("warning: %s has lost %s, so a new backup follows; unless the file has expired, "+
		"check that the place is mounted, and that nothing deletes its files", place, name)
}

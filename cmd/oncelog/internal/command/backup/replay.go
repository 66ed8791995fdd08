package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

// eventsFolder is where "oncelog backup continuous" kept its exported events, next to [fullBackupsFolder].
const eventsFolder = "events"

// replayOptions has the flags of "oncelog backup replay".
type replayOptions struct {
	cli.ClientOptions
	from      string
	acceptGap bool
	skip      []uint
}

func newReplay(c *console.Console) *cobra.Command {
	var o replayOptions
	cmd := &cobra.Command{
		Use:   "replay --from PLACE",
		Short: `Complete a restore from the files of "backup continuous"`,
		Long: `Publish the events that "oncelog backup continuous", a command of 0.13.0 and
earlier, has exported since the restored backup. Each event gets its original
position. The command rejects a cluster that wasn't restored from a backup.
Nodes with backup-to are restored exactly, and need no replay.

  1. Stop all publishers and workers, including senders of webhooks. If the
     backup's DIR has survived, copy its events/*.jsonl.gz to PLACE/events.
  2. Restore the newest backup, as in the example, and start the node.
  3. Create the meters and schemas that are newer than the backup. Build a
     missing balance after the replay, with "oncelog meter create --after".
     Remove any thresholds until the replay is done.
  4. Run this command, and check the time that it prints. Nothing else shows
     whether the newest files are missing. If it's interrupted, run it again.
  5. Give readers the log's id and the position that it prints, and not the
     position in a 409 cursor_ahead.

Only events come back, with a new processed_at. Repeat the erasures and the
changes to tokens since the backup. Workers get the replayed events again, and a
refused event can be stored if it's retried.

If a publisher has started too early, save its events with "oncelog events
--output json". Then restore and replay again, and publish the saved events.

Run this as the user who owns rclone.conf, because rclone may replace that file.

The command downloads the files to $TMPDIR, and verifies them before it
publishes anything. It stops at a missing or corrupted file, and at an event
that is rejected. If you leave out an event, a placeholder in the topic
` + export.GapTopic + ` takes its position, and totals lack it. If a schema rejects an old
event, remove the schema until the replay is done.`,
		Example: `  oncelog backup restore --from s3:bucket/oncelog --data-dir /var/lib/oncelog/n1
  oncelog backup replay --from s3:bucket/oncelog`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), c) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.from, "from", "", "the continuous backup's `place`, such as s3:bucket/oncelog (required)")
	flags.BoolVar(&o.acceptGap, "accept-gap", false, "continue without the events that no file has")
	flags.UintSliceVar(&o.skip, "skip", nil, "leave out the events at these `positions`")
	flags.Lookup("skip").DefValue = ""
	o.Declare(flags)
	return cmd
}

func (o *replayOptions) run(ctx context.Context, c *console.Console) error {
	if o.from == "" {
		return cli.Usagef(`--from is required: the --to of "oncelog backup continuous", such as s3:bucket/oncelog`)
	}
	log, err := o.OpenLenient() // this client waits for a node that is still starting
	if err != nil {
		return err
	}
	defer log.Close()
	backups, err := rclone.Remote(o.from).Join(fullBackupsFolder).Names(ctx)
	if err != nil {
		return err
	}
	if len(backups) > 0 {
		// The events alone would give a log without its meters, and no balance can be created after its grants.
		if err := checkRestored(ctx, log, o.from); err != nil {
			return err
		}
	}
	if err := checkNoThresholds(ctx, log); err != nil {
		return err
	}
	place := rclone.Remote(o.from).Join(eventsFolder)
	told := time.Now()
	replay := export.Replay{
		Log: log, ErasedPosition: log.ErasedPosition,
		From: place, AcceptGap: o.acceptGap, HasBackups: len(backups) > 0,
		OnWarning: func(text string) { c.Say("warning: %s", text) },
		OnProgress: func(step string, done, all int) {
			if done == all || time.Since(told) >= cli.ProgressInterval {
				told = time.Now()
				c.Say("%s %s of %s", step, console.Number(done), english.Count(all, "file"))
			}
		},
	}
	for _, id := range o.skip {
		replay.Skip = append(replay.Skip, uint64(id))
	}
	var result export.Replayed
	err = withTemporaryDir(func(dir string) (err error) {
		replay.Dir = dir
		result, err = replay.Run(ctx)
		return err
	})
	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("interrupted; keep the publishers stopped, and run the command again to continue")
	case err != nil:
		return fmt.Errorf("replay %s: %w", place, err)
	}
	// A node only knows where the backup ends, so its 409 would make readers repeat the replayed events.
	c.Say("readers: give each one the log's new id, and ignore the position in a 409. Up to position %d, a reader "+
		"keeps its position; beyond that, it continues with after=%[1]d&log=%s", result.Shared, result.Log)
	if o.Output == cli.OutputJSON {
		return console.WriteJSON(c.Out, result)
	}
	c.Print("Published %s after position %d. The log ends at position %d.",
		english.Count(result.Events, "event"), result.After, result.Position)
	if result.Placeholders > 0 {
		c.Print("Totals and balances lack %s; see the topic %s.", english.Count(result.Placeholders, "event"), export.GapTopic)
	}
	if result.LastExported.IsZero() {
		return nil
	}
	c.Print("The newest exported event was stored at %s.", result.LastExported.UTC().Format(time.RFC3339))
	return nil
}

// checkNoThresholds returns an error if a meter could store a notice, which would take the position of an exported event.
func checkNoThresholds(ctx context.Context, log *client.Client) error {
	meters, err := log.Meters(ctx, oncelog.Linearizable)
	if err != nil {
		return fmt.Errorf("read the meters: %w", err)
	}
	for i := range meters {
		if m := &meters[i]; !m.Thresholds.IsZero() {
			return fmt.Errorf(`the meter %s has thresholds, and a new notice would take another event's position; note what `+
				`"oncelog meter" shows, run "oncelog meter thresholds %[1]s --off", and set them again after the replay`, m.Name)
		}
	}
	return nil
}

// checkRestored returns an error if the log was started on an empty disk. The place has backups.
func checkRestored(ctx context.Context, log *client.Client, place string) error {
	// This read waits for a node that is still starting.
	if _, err := log.Stats(ctx, oncelog.Linearizable); err != nil {
		return fmt.Errorf("the node must be running: %w", err)
	}
	view, err := log.Cluster(ctx)
	if err != nil || slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return m.Restored }) {
		return err
	}
	return fmt.Errorf(`the node's log doesn't come from a backup, although %s has backups; check --targets, or stop the node, `+
		`move its data directory away, and run "oncelog backup restore --from %[1]s"`, place)
}

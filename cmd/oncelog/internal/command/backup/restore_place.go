package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/place/s3"
)

// restoreOptions are the flags of "backup restore".
type restoreOptions struct {
	node.RestoreConfig
	from, until, output string
	s3                  s3.Options
}

func (o *restoreOptions) declare(flags *pflag.FlagSet) {
	flags.StringVar(&o.DataDir, "data-dir", "", "directory for the new node's data, which must be empty or not exist")
	flags.StringVar(&o.Name, "name", "n1", "name of the new node")
	flags.StringVar(&o.from, "from", "", "restore from this `place`: s3://BUCKET/PREFIX, or a directory")
	flags.StringVar(&o.until, "until", "",
		"leave out the changes after this `time`, such as 2026-12-17T14:02:00Z, or 15m for 15 minutes ago; the default zone is UTC")
	flags.Uint64Var(&o.UntilEntry, "until-entry", 0, "leave out the changes after this `entry` of the Raft log")
	flags.StringVar(&o.Folder, "log", "", "restore this `folder`, if the place has several branches")
	flags.StringVar(&o.ClusterName, "cluster-name", "",
		"name of the new cluster; if the place has backups with this name, those are restored (default the old name)")
	settings.RoleVar(flags, &o.s3)
	settings.ConfigVar(flags)
	cli.OutputVar(flags, &o.output)
}

// takeSettings lets a restore from backup-to find the backups in the same way as the node.
func (o *restoreOptions) takeSettings(flags *pflag.FlagSet, files []string) error {
	if len(files) > 0 {
		return nil
	}
	return settings.ApplySubset(flags, map[string]string{
		"backup-to": "from", "cluster-name": "cluster-name", "aws-role": "aws-role", "name": "name", "data-dir": "data-dir",
	})
}

func (o *restoreOptions) check(flags *pflag.FlagSet) (err error) {
	if o.DataDir == "" {
		return cli.Usagef("--data-dir is required: an empty directory for the new node")
	}
	if err := datadir.CheckName(o.Name); err != nil {
		return cli.FlagFault(err)
	}
	// An unset variable in a script must not restore everything, or turn a drill into the real thing.
	for _, name := range []string{"until", "log", "cluster-name", settings.ConfigFlag} {
		if f := flags.Lookup(name); f.Changed && f.Value.String() == "" {
			return cli.Usagef("--%s is empty; give it a value, or leave it out", name)
		}
	}
	if flags.Changed("until-entry") && (o.UntilEntry == 0 || o.until != "") {
		return cli.Usagef("--until-entry: must be 1 or more, and can't be combined with --until")
	}
	o.Until, err = cli.ParseTimeIn("until", o.until, time.UTC)
	if o.Until.After(time.Now()) {
		return cli.Usagef("--until %s: is in the future; if that's your local time, add its offset, such as +01:00", o.until)
	}
	return err
}

// namesBackupTo reports whether --from is meant as the nodes' backup-to, and not as the place of "backup
// continuous". If a place has both kinds of backups, the nodes' own win.
func (o *restoreOptions) namesBackupTo(ctx context.Context, c *console.Console) bool {
	isBucket := strings.HasPrefix(o.from, s3.Scheme)
	if o.from == "" || settings.IsRemote(o.from) && !isBucket {
		return false
	}
	if !hasContinuousBackups(ctx, o.from) {
		return true
	}
	err := o.findBackups(ctx)
	if errors.Is(err, node.ErrNoBackups) {
		return false
	}
	// Only rclone may have the keys, and earlier versions accepted this spelling.
	if err != nil && isBucket {
		c.Say("WARNING: this restores the files of \"backup continuous\". If the nodes have used backup-to since then, "+
			"their backups are newer, but can't be read: %v", err)
		return false
	}
	return true
}

func (o *restoreOptions) findBackups(ctx context.Context) error {
	p, err := settings.OpenPlace(o.from, o.s3)
	if err != nil {
		return err
	}
	_, err = node.InspectBackups(ctx, p)
	return err
}

func hasContinuousBackups(ctx context.Context, location string) bool {
	if !settings.IsRemote(location) {
		_, err := os.Stat(filepath.Join(location, fullBackupsFolder))
		return err == nil
	}
	// rclone reads s3://bucket as a path on its remote s3. Without such a remote, this fails immediately.
	names, _ := rclone.Remote(location).Join(fullBackupsFolder).Names(ctx)
	return len(names) > 0
}

// restorePlace restores what the nodes have copied to their backup-to.
func restorePlace(ctx context.Context, c *console.Console, o restoreOptions) (err error) {
	if o.From, err = settings.OpenPlace(o.from, o.s3); err != nil {
		return cli.Usagef("--from: %w", err)
	}
	cli.SetGCPercent(cli.NodeGCPercent) // a restore does a node's work, and should fit into the same memory
	o.Progress = reportSteps(c)
	r, err := node.Restore(ctx, o.RestoreConfig)
	if errors.Is(err, node.ErrConfig) {
		return cli.UsageError{Err: err}
	}
	if err != nil {
		return err
	}
	if o.output == cli.OutputJSON {
		return console.WriteJSON(c.Out, r)
	}
	showRestored(c, o, r)
	return nil
}

// reportSteps returns a function that prints each step when it begins, and its progress every two seconds.
func reportSteps(c *console.Console) func(step string, done, total uint64) {
	var current string
	var reported time.Time
	return func(step string, done, total uint64) {
		switch {
		case step != current:
			c.Say("%s", step)
		case time.Since(reported) >= 2*time.Second:
			c.Say("%s: %d%%", step, 100*done/max(total, 1))
		default:
			return
		}
		current, reported = step, time.Now()
	}
}

func showRestored(c *console.Console, o restoreOptions, r node.Restored) {
	c.Print("Restored the log through position %s, as of %s.", console.Number(r.Position), r.At.Format(time.RFC3339Nano))
	c.Print("That is entry %d in the folder %s, with the digest\n%s", r.Entry, r.Folder, r.Digest)
	showProof(c, r)
	if r.OldClusterName != "" {
		c.Print("These are the backups of the cluster %q.", r.OldClusterName)
	}
	for _, warning := range r.Warnings {
		c.Print("\n%s", c.Wrap("Warning: "+warning+"."))
	}
	if len(r.LeftOut) > 0 {
		c.Print("\nThese later changes are left out. Repeat those that you still want:")
	} else if o.stopsEarly() && len(r.Warnings) == 0 {
		c.Print("\nThe backups have no later manual change, such as an erasure.")
	}
	for _, change := range r.LeftOut {
		c.Print("  entry %d, %s: %s", change.Entry, change.At.Format(time.RFC3339Nano), change.Text)
		if change.Command != "" {
			c.Print("    %s", change.Command)
		}
	}
	if r.RetentionRules > 0 {
		c.Print("\nRetention is paused until you run \"oncelog retention confirm\".")
	}
	showNextStep(c, o, r)
}

// showProof links the old cluster's state to the new directory, whose digest covers a new id.
func showProof(c *console.Console, r node.Restored) {
	if r.ComparedEntry == r.Entry {
		c.Print("The original cluster recorded the same digest at that entry.")
	} else {
		c.Print("The original cluster last recorded its digest at entry %d, where both match.", r.ComparedEntry)
	}
	c.Print("The copy has a new cluster id, and so a new digest. Until it starts,\n"+
		"\"oncelog verify --data-dir\" shows that it has the original's data digest:\n%s", cli.DigestText(r.DataDigest))
}

func (o *restoreOptions) stopsEarly() bool { return o.until != "" || o.UntilEntry != 0 }

func showNextStep(c *console.Console, o restoreOptions, r node.Restored) {
	command := fmt.Sprintf("oncelog serve --name %s --data-dir %s", shellwords.Quote(o.Name), shellwords.Quote(o.DataDir))
	if r.ClusterName != "" {
		command += " --cluster-name " + shellwords.Quote(r.ClusterName)
	}
	if r.ClusterName != r.OldClusterName {
		c.Print("\nThis copy can run next to the old cluster. Start it with its own addresses,\n"+
			"and without the old cluster's backup-to:\n  %s", command)
		return
	}
	if o.stopsEarly() {
		c.Print("\nIf the old cluster is running, save its later events, and then stop it:\n"+
			"  oncelog events --after %d --output json >later.jsonl", r.Position)
		c.Print("\n%s", c.Wrap("If an export has run since "+r.At.Format(time.RFC3339)+", it may lack events that are back now. "+
			export.HowToRewind+"."))
	}
	c.Print("\nStart this node with its usual settings, and then any others with empty\ndirectories:\n  %s", command)
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/node/datadir"
)

// fullBackupsFolder is where "oncelog backup continuous" kept its full backups.
const fullBackupsFolder = "backups"

func newRestore(c *console.Console) *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore [FILE]",
		Short: "Create the first node of a new cluster from a backup",
		Long: `Create the first node of a new cluster from a backup. Use it when all nodes are
lost, or to set up a second cluster.

Don't use it to replace a single node while others are running. Start a node
with an empty directory instead: it copies all events from the others.

With --from, the command restores exactly the last state that the nodes have
copied to their backup-to, including tokens, erasures, balances and consumers.
--until and --until-entry stop earlier, and list the manual changes that are
left out. For a drill or a staging copy, give a new --cluster-name.

Without FILE, the command takes backup-to, cluster-name, aws-role, name and
data-dir from the node's settings: its ONCELOG_ variables, and --config.
Unless you give --name, the node can still take any name at its first start.

With FILE, the state is that of the file, so tokens that were revoked later are
valid again.

The events keep their positions, and events that are published again are still
recognized as duplicates. The cluster and the node get new ids, so nodes of the
old cluster can't join. Retention rules are paused until you confirm them with
"oncelog retention confirm". If a restore is interrupted, run it again.

--from also accepts the --to of "oncelog backup continuous". The backup is the
newest one there, unless you give its name, and needs room in $TMPDIR.

Start the new node first. Then add other nodes with empty directories.`,
		Example: `  oncelog backup restore --from s3://bucket/oncelog --data-dir data
  oncelog backup restore --from /mnt/backups/oncelog --data-dir data --until 15m
  oncelog backup restore events.backup --data-dir /var/lib/oncelog &&
    oncelog serve --data-dir /var/lib/oncelog`,
		Args: cli.MaxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.takeSettings(cmd.Flags(), args); err != nil {
				return err
			}
			path, err := backupFile(args)
			if err != nil && o.from == "" {
				return err
			}
			if err := o.check(cmd.Flags()); err != nil {
				return err
			}
			if err := o.restore(cmd.Context(), c, cmd.Flags(), path); err != nil || cmd.Flags().Changed("name") {
				return err
			}
			// Scripts for 0.6.0 start the node as n1, and those for 0.7.0 with the name in its settings.
			return datadir.AllowAnyName(o.DataDir)
		},
	}
	o.declare(cmd.Flags())
	return cmd
}

// restore restores the kind of backup that the flags and the file's path name.
func (o *restoreOptions) restore(ctx context.Context, c *console.Console, flags *pflag.FlagSet, path string) error {
	if path == "" && o.namesBackupTo(ctx, c) {
		return restorePlace(ctx, c, *o)
	}
	for _, name := range []string{"until", "until-entry", "log", "cluster-name", "output", settings.ConfigFlag} {
		if flags.Changed(name) {
			return cli.Usagef(`--%s: needs --from with the nodes' backup-to; it doesn't work with a FILE, `+
				`or with the files of "backup continuous"`, name)
		}
	}
	if o.from != "" {
		return restoreFrom(ctx, c, rclone.Remote(o.from), path, o.DataDir, o.Name)
	}
	return restoreBackup(ctx, c, path, o.DataDir, o.Name)
}

// restoreFrom restores a backup that "oncelog backup continuous" has copied: file, or the newest if that is "".
func restoreFrom(ctx context.Context, c *console.Console, from rclone.Remote, file, dir, name string) error {
	place := from.Join(fullBackupsFolder)
	files, err := place.Names(ctx)
	if err != nil {
		return err
	}
	// These names sort by time. Another name, such as old.backup, would pass for the newest.
	dated := slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		matches, _ := filepath.Match("????-??-??T*.backup", file) // the pattern is valid
		return !matches
	})
	if file == "" && len(dated) == 0 {
		return fmt.Errorf(`%s has no backups; --from must be the --to of "oncelog backup continuous", `+
			"or the nodes' backup-to, such as s3://bucket/oncelog", place)
	}
	if file == "" {
		file = dated[len(dated)-1]
	}
	if !slices.Contains(files, file) {
		return fmt.Errorf("%s has no backup %s%s", place, file, listBackups(string(place), dated))
	}
	c.Say("downloading %s", place.Join(file))
	err = withTemporaryDir(func(downloads string) error {
		if err := place.Download(ctx, downloads, file); err != nil {
			return err
		}
		return restoreBackup(ctx, c, filepath.Join(downloads, file), dir, name)
	})
	if errors.Is(err, oncelog.ErrCorrupt) {
		return fmt.Errorf("%w; add the name of an older backup to the command%s", err, listBackups(string(place), dated))
	}
	if err != nil {
		return err
	}
	c.Print("Before any publisher starts, bring back the events since the backup:\n  oncelog backup replay --from %s",
		shellwords.Quote(string(from)))
	return nil
}

func restoreBackup(ctx context.Context, c *console.Console, path, dir, name string) error {
	source := path
	if path == "-" {
		source = "standard input"
	}
	c.Say("verifying %s", source)
	f, err := openBackup(ctx, c, path)
	if err != nil {
		return err
	}
	c.Say("%s is good; restoring %s into %s", source, english.Count(f.Events, "event"), dir)
	cluster, err := f.Restore(dir, name)
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	c.Print("%s contains the %s up to entry %s of the Raft log, with the digest\n%s",
		dir, english.Count(f.Events, "event"), console.Number(f.LogIndex), f.Digest)
	c.Print("It is the first node of the new cluster %s.", cluster)
	c.Print("Next to nodes of the old cluster, it accepts no events. To replace one of them, start a new node with\n" +
		"an empty directory instead. For a second cluster, start this one with a --cluster-name of its own.")
	if f.Tokens > 0 {
		c.Print("It accepts the %s of %s. Revoke again what you have revoked since then: oncelog token list",
			english.Count(f.Tokens, "token"), f.MadeAt.Format("2006-01-02"))
	}
	if n := len(f.Retention); n > 0 {
		c.Print("Its retention rules (%s) are paused until you confirm them. Check them first: oncelog retention",
			console.Number(n))
	}
	c.Print("\nStart the node with its addresses and secret:\n  oncelog serve --name %s --data-dir %s",
		shellwords.Quote(name), shellwords.Quote(dir))
	c.Print("Then add new nodes with other names and empty directories:\n" +
		"  oncelog serve --name n2 --data-dir DIR --join HOST:7946")
	return nil
}

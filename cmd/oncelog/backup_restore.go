package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/shellwords"
)

func newBackupRestore(c *console.Console) *cobra.Command {
	var dir, name string
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Create the first node of a new cluster from a backup",
		Long: `Create the first node of a new cluster from a backup. Use it when all nodes are
lost, or to set up a second cluster.

Don't use it to replace a single node while others are running. Start a node
with an empty directory instead: it copies all events from the others.

The events keep their positions, and events that are published again are still
recognized as duplicates. The cluster and the node get new ids, so nodes of the
old cluster can't join.

Tokens that were revoked after the backup are valid again. Retention rules
are paused until you confirm them with "oncelog retention confirm".

Start the new node first. Then add other nodes with empty directories.`,
		Example: `  oncelog backup restore events.backup --data-dir /var/lib/oncelog &&
    oncelog serve --data-dir /var/lib/oncelog`,
		Args: maxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := backupFile(args)
			if err != nil {
				return err
			}
			if dir == "" {
				return usage("--data-dir is required: an empty directory for the new node")
			}
			if err := node.CheckName(name); err != nil {
				return usage("--%w", err)
			}
			return restoreBackup(cmd.Context(), c, path, dir, name)
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "directory for the new node's data, which must be empty or not exist")
	cmd.Flags().StringVar(&name, "name", "n1", "name of the new node")
	return cmd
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
	c.Say("%s is good; restoring %s into %s", source, console.Count(f.Events, "event"), dir)
	cluster, err := f.Restore(dir, name)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	c.Print("%s contains the %s up to entry %s of the Raft log, with the digest\n%s",
		dir, console.Count(f.Events, "event"), console.Number(f.LogIndex), f.Digest)
	c.Print("It is the first node of the new cluster %s.", cluster)
	c.Print("Next to nodes of the old cluster, it accepts no events. To replace one of them, start a new node with\n" +
		"an empty directory instead. For a second cluster, start this one with a --cluster-name of its own.")
	if f.Tokens > 0 {
		c.Print("It accepts the %s of %s. Revoke again what you have revoked since then: oncelog token list",
			console.Count(f.Tokens, "token"), f.MadeAt.Format("2006-01-02"))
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

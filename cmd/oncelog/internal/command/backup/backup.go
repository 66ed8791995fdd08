package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/node/backup"
)

// NewCommand returns the command "oncelog backup".
func NewCommand(c *console.Console) *cobra.Command {
	return cli.Parent(&cobra.Command{
		Use:   "backup",
		Short: "Back up a cluster, or start a new one from a backup",
		Long: `Back up a running cluster, or start a new cluster from a backup.

Nodes with the setting backup-to back themselves up, to a bucket or a directory.
"inspect" shows what could be restored from there, and "restore" does it.

You can also save a single file with the whole log as it was at one moment. All
commands verify every event in it. With - as FILE, they use standard output or
input, and need room for a temporary copy in $TMPDIR.`,
		Example: `  oncelog backup inspect s3://bucket/oncelog
  oncelog backup restore --from s3://bucket/oncelog --data-dir /var/lib/oncelog
  oncelog backup save events.backup
  oncelog backup save - | gzip >events.backup.gz
  oncelog backup nightly --dir backups
  oncelog backup restore events.backup --data-dir /var/lib/oncelog`,
	}, newSave(c), newNightly(c), newInspect(c), newRestore(c), newReplay(c))
}

// backupFile returns the file in the arguments.
func backupFile(args []string) (string, error) {
	if len(args) == 0 {
		return "", cli.Usagef("give the name of the backup file")
	}
	return args[0], nil
}

func newSave(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var consistency string
	cmd := q.Command(&cobra.Command{
		Use:   "save FILE",
		Short: "Save a backup of a running cluster",
		Long: `Save a backup of a running cluster to a new file.

You can continue to publish events. The backup contains everything that was
acknowledged before the command started. The file appears when it is complete,
verified and on disk. It contains all events in plain text, so protect it as
well as the nodes.

After an erasure, the command waits until the backup no longer contains the
erased events.

Without a majority, --consistency stale saves the events of one node.`,
		Example: `  oncelog backup save "events-$(date +%F).backup"`,
		Args:    cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		path, err := backupFile(args)
		if err != nil {
			return err
		}
		if path == "-" {
			return pipeBackup(ctx, c, q.Output, log, consistency)
		}
		if err := backup.CheckNew(path); err != nil {
			return err
		}
		info, size, err := saveBackup(ctx, c, log, consistency, path)
		if err != nil {
			return err
		}
		return showBackup(c, q.Output, info, size)
	})
	cli.ConsistencyVar(cmd.Flags(), &consistency)
	return cmd
}

// Report is a backup as JSON.
type Report struct {
	backup.Info
	Bytes int64           `json:"bytes"`
	Rules json.RawMessage `json:"retention"`
}

func showBackup(c *console.Console, output string, i backup.Info, size int64) error {
	if output == cli.OutputJSON {
		rules, err := wire.Encode(i.Retention)
		if err != nil {
			return err
		}
		return console.WriteJSON(c.Out, Report{i, size, rules})
	}
	t := c.NewTable()
	t.AppendRow([]any{"cluster", i.ClusterID})
	t.AppendRow([]any{"created", fmt.Sprintf("%s by %s", i.MadeAt.Format(time.RFC3339), i.Node)})
	t.AppendRow([]any{"program", i.Program})
	entry := fmt.Sprintf("%s of the Raft log, term %s", console.Number(i.LogIndex), console.Number(i.LogTerm))
	t.AppendRow([]any{"entry", entry})
	events := fmt.Sprintf("%s, not counting %s", console.Number(i.Events), english.Count(i.Duplicates, "duplicate"))
	t.AppendRow([]any{"events", events})
	if i.Retained != i.Events {
		t.AppendRow([]any{"retained", fmt.Sprintf("%s of the events", console.Number(i.Retained))})
	}
	t.AppendRow([]any{"topics", console.Number(i.Topics)})
	t.AppendRow([]any{"tokens", console.Number(i.Tokens)})
	t.AppendRow([]any{"size", fmt.Sprintf("%s bytes", console.Number(size))})
	t.AppendRow([]any{"digest", i.Digest})
	t.Render()
	if len(i.Retention) > 0 {
		c.Print("\nRetention rules, which are paused after a restore until you confirm them:")
		if err := admin.ShowRetention(c, output, i.Retention); err != nil {
			return err
		}
		c.Print("")
	}
	c.Print("GOOD: every checksum, event and index, and the digest")
	return nil
}

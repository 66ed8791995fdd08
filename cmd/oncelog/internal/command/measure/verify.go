package measure

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/loadgen"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/raftfsm"
)

// verifyOptions are the flags of verify.
type verifyOptions struct {
	dataDir string
	targets cli.Targets
	settle  time.Duration
	checks  bool
	output  string
}

// NewVerifyCommand returns the command "oncelog verify".
func NewVerifyCommand(c *console.Console) *cobra.Command {
	var o verifyOptions
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Verify the data of a stopped node, or compare running nodes",
		Long: `Verify the data of a stopped node, or compare running nodes.

With --data-dir, the command checks all events, indexes, counters, positions and
the digest of a stopped node, and all entries of its Raft log. It also fails if
the directory shows that entries were lost. It changes nothing.

With --targets, the command compares the digests, counters and events of running
nodes. Don't publish events while it runs.`,
		Example: `  oncelog verify --data-dir oncelog-data/n1
  oncelog verify --targets http://127.0.0.1:8080,http://127.0.0.1:8081,http://127.0.0.1:8082`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			hasDir, hasTargets := o.dataDir != "", o.targets.List != nil
			switch {
			case hasDir && hasTargets, !hasDir && !hasTargets && os.Getenv(cli.TargetsVariable) == "":
				return cli.Usagef("verify needs either --data-dir, for a stopped node, or --targets, for running nodes")
			case o.settle <= 0:
				return cli.Usagef("--settle %s: must be more than 0", o.settle)
			case o.dataDir != "":
				return verifyDirectory(cmd.Context(), c, o)
			}
			return verifyTargets(cmd.Context(), c, o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.dataDir, "data-dir", "", "directory of a stopped node")
	flagtype.ListVar(flags, &o.targets.List, cli.TargetsFlag, "URLs of running nodes (default $"+cli.TargetsVariable+")")
	o.targets.Identity.Declare(flags)
	flagtype.DurationVar(flags, &o.settle, "settle", 30*time.Second,
		"how long to wait for all nodes to apply the same events")
	checksVar(flags, &o.checks)
	cli.OutputVar(flags, &o.output)
	return cmd
}

// DirectoryReport is the result of verifying a directory, as JSON.
type DirectoryReport struct {
	Node         string `json:"node"`
	NodeID       string `json:"node_id"`
	ClusterID    string `json:"cluster_id"`
	AppliedIndex uint64 `json:"applied_index"`
	Received     uint64 `json:"received"`
	Unique       uint64 `json:"unique"`
	Duplicates   uint64 `json:"duplicates"`
	Conflicts    uint64 `json:"conflicts"`
	Digest       string `json:"digest"`
	DataDigest   string `json:"data_digest"`
	FirstEntry   uint64 `json:"first_log_entry"`
	LastEntry    uint64 `json:"last_log_entry"`
	Members      int    `json:"members"`
	OK           bool   `json:"ok"`
}

func verifyDirectory(ctx context.Context, c *console.Console, o verifyOptions) error {
	cli.SetGCPercent(cli.LoadGCPercent) // the heap is a few MiB, and each table block becomes garbage
	v, err := node.Verify(ctx, o.dataDir, cli.ReportLongSteps(c))
	if err != nil {
		return err
	}
	found := DirectoryReport{
		Node: v.Name, NodeID: v.NodeID.String(), ClusterID: v.Cluster.String(),
		AppliedIndex: v.Store.Applied.Index, Received: v.Store.Received, Unique: v.Store.Unique,
		Duplicates: v.Store.Duplicates, Conflicts: v.Store.Conflicts, Digest: v.Store.Digest.String(),
		DataDigest: raftfsm.Digest(v.Store.State.Digest).String(),
		FirstEntry: v.FirstIndex, LastEntry: v.LastIndex, Members: len(v.Store.Servers), OK: true,
	}
	if o.output == cli.OutputJSON {
		return console.WriteJSON(c.Out, found)
	}
	t := c.NewTable()
	t.AppendRow([]any{"node", found.Node + ", " + found.NodeID})
	t.AppendRow([]any{"cluster", found.ClusterID})
	t.AppendRow([]any{"members", found.Members})
	t.AppendRow([]any{"received", console.Number(found.Received)})
	t.AppendRow([]any{"unique", console.Number(found.Unique)})
	t.AppendRow([]any{"duplicates", console.Number(found.Duplicates)})
	t.AppendRow([]any{"conflicts", console.Number(found.Conflicts)})
	t.AppendRow([]any{"applied index", console.Number(found.AppliedIndex)})
	t.AppendRow([]any{"digest", cli.DigestText(found.Digest)})
	t.AppendRow([]any{"data digest", cli.DigestText(found.DataDigest)})
	entries := fmt.Sprintf("%s to %s", console.Number(found.FirstEntry), console.Number(found.LastEntry))
	t.AppendRow([]any{"log entries", entries})
	t.Render()
	c.Print("GOOD: every event, index, counter and log entry")
	return nil
}

func verifyTargets(ctx context.Context, c *console.Console, o verifyOptions) error {
	log, err := connect(o.targets, 1)
	if err != nil {
		return err
	}
	defer log.Close()
	if err := o.targets.CheckRunning(ctx); err != nil {
		return err
	}
	// The nodes are read side by side, so the first one shows the progress of all.
	log.Nodes[0].Reader = reportingReader{log.Nodes[0].Reader, cli.ReportLongSteps(c)}
	v := loadgen.Agree(ctx, log.Nodes, o.settle)
	if o.output == cli.OutputJSON {
		if err := console.WriteJSON(c.Out, v); err != nil {
			return err
		}
	} else {
		ShowVerdict(c, &v, len(log.Nodes), o.checks)
	}
	if !v.OK {
		return ErrVerification
	}
	return nil
}

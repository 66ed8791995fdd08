package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/serve"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/sample"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/node"
)

// promptVoters is the max-voters that lets the prompt retire nodes.
const promptVoters = 5

// NewCommand returns the command "oncelog cluster".
func NewCommand(c *console.Console) *cobra.Command {
	o := cluster.Options{SlowHandover: true}
	var interactive, typed bool
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Run a cluster on this machine",
		Long: `Run a cluster on this machine, with one process for each node.

Node n1 uses the given ports, n2 the next ones, and so on. Each node writes its
output to a file in the data directory, such as n1.log. If the directory already
has data, the nodes continue with it. Without --config, the nodes keep the
fields of "oncelog sample" as columns, and at the prompt, up to five nodes vote.
Once you have added or retired nodes there, the directory decides which nodes
start, instead of --nodes.

If you type it into a terminal, or add --interactive, it reads commands:

` + clusterCommands,
		Example: `  oncelog cluster
  oncelog cluster --nodes 5 --data-dir five --http-port 9080 --raft-port 9180 --gossip-port 9280`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("interactive") {
				interactive = c.WasTyped() || typed && c.OwnsKeyboard()
			}
			return runCluster(cmd.Context(), c, o, interactive)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.Nodes, "nodes", 3, "number of nodes, 1 to 7")
	flags.StringVar(&o.Dir, "data-dir", serve.DefaultDataDir, "directory for the data and the output of all nodes")
	flags.IntVar(&o.HTTPPort, "http-port", 8080, "API port of n1; 0 selects free ports")
	flags.IntVar(&o.RaftPort, "raft-port", 7000, "Raft port of n1; 0 selects free ports")
	flags.IntVar(&o.GossipPort, "gossip-port", 7946, "gossip port of n1, TCP and UDP; 0 selects free ports")
	flags.StringVar(&o.Config, settings.ConfigFlag, "", "TOML configuration file for all nodes, as for \"oncelog serve\"")
	flags.BoolVar(&interactive, "interactive", false,
		"read commands from standard input, and stop at its end (default true if typed into a terminal)")
	// "make cluster" can't use --interactive, because "make cluster &" would stop at the end of its input.
	flags.BoolVar(&typed, "typed", false, "read commands in a terminal's foreground, even if a script runs this")
	flags.Lookup("typed").Hidden = true
	return cmd
}

// runCluster starts the nodes, and stops them when ctx ends.
func runCluster(ctx context.Context, c *console.Console, o cluster.Options, interactive bool) (err error) {
	c.SurviveReaders() // otherwise the nodes would end with the program
	if o.Nodes < 1 || o.Nodes > serve.MaxNodes {
		return cli.Usagef("--nodes %d: must be 1 to %d", o.Nodes, serve.MaxNodes)
	}
	if o.SecretFile, o.PlainAPI, err = serve.CheckConfig(o.Config); err != nil {
		return err
	}
	if o.Config == "" {
		o.Columns = sample.Fields()
	}
	if o.Config == "" && interactive {
		o.MaxVoters = promptVoters
	}
	// Proxies cost speed, and can't read the traffic of nodes with a secret.
	o.Links = interactive && o.SecretFile == ""
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	failures := make(chan cluster.Failure, serve.MaxNodes)
	o.OnFailure = func(f cluster.Failure) { failures <- f }
	nodes, err := cluster.NewProcesses(binary, o)
	if err != nil {
		return clusterError(o.Dir, err)
	}
	defer func() { err = errors.Join(err, closeCluster(c, nodes)) }()
	c.Say("starting %s; their logs are in %s", english.Count(len(nodes.Nodes()), "node"), o.Dir)
	if err := nodes.Start(ctx); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	printNodes(c, nodes, o.SecretFile != "")
	if interactive {
		return runSession(ctx, c, nodes, o.Links, failures)
	}
	c.Say(`to type commands such as "kill leader", run "oncelog cluster --interactive"`)
	return watchNodes(ctx, c, nodes, failures)
}

// clusterError adds to an error how the user can fix it.
func clusterError(dir string, err error) error {
	switch {
	case errors.Is(err, cluster.ErrOptions):
		return cli.UsageError{Err: err}
	case errors.Is(err, node.ErrDirectoryInUse):
		return fmt.Errorf("%s is in use by another cluster; choose another with --data-dir", dir)
	case errors.Is(err, cluster.ErrPortInUse):
		// The other ports are most likely in use by the same program.
		first, _, _ := strings.Cut(err.Error(), "\n")
		return fmt.Errorf("%s; choose others with --http-port, --raft-port and --gossip-port, "+
			"or with \"make cluster PORT=9080\"", first)
	}
	return fmt.Errorf("%w; choose another with --data-dir", err)
}

// printNodes prints what to try first, and the nodes.
func printNodes(c *console.Console, nodes *cluster.Cluster, secured bool) {
	first := nodes.Nodes()[0]
	if secured {
		c.Say(serve.TrySecured, first.URL())
	} else {
		c.Say("open %s, or try:\n  %s", first.PageURL(), serve.CurlPublish(first.URL()))
	}
	t := c.NewTable("node", "pid", "API", "raft", "gossip")
	for _, n := range nodes.Nodes() {
		a := n.Addresses()
		t.AppendRow([]any{n.Name(), n.PID(), n.URL(), a.Raft, a.Gossip})
	}
	t.Render()
	c.Say("press Ctrl-C to stop all nodes")
}

// watchNodes prints why each node that ends has ended, and how to restart it. It returns when ctx
// ends, or when all nodes have ended.
func watchNodes(
	ctx context.Context, c *console.Console, nodes *cluster.Cluster, failures <-chan cluster.Failure,
) error {
	for range nodes.Nodes() {
		select {
		case f := <-failures:
			printFailure(c, f)
			c.Say("start it again with:\n  %s", f.Node.CommandLine())
		case <-ctx.Done():
			return nil
		}
	}
	return errors.New("all nodes have ended")
}

func printFailure(c *console.Console, f cluster.Failure) {
	const lines = 5
	c.Say("%s (pid %d) has ended: %v; its last lines:", f.Node.Name(), f.PID, f.Err)
	for _, line := range f.Node.LogTail(lines) {
		c.Say("  %s", line)
	}
}

// closeCluster stops the nodes.
func closeCluster(c *console.Console, nodes *cluster.Cluster) error {
	c.Say("stopping the nodes")
	if err := nodes.Close(); err != nil {
		return err
	}
	c.Say("all nodes have stopped")
	return nil
}

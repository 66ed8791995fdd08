package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// The exit statuses.
const (
	exitGood   = 0
	exitFailed = 1
	exitUsage  = 2
	// exitConfig is the status of a node with invalid settings, if it has a configuration file.
	// Restarting it would be useless. A missing file doesn't count, because it may still appear.
	// Go's panics exit with 2, so 2 can't have this meaning. It is EX_CONFIG in sysexits.h.
	exitConfig = 78
)

// run runs the program and returns the exit status.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	c := console.New(stdin, stdout, stderr)
	defer c.CloseLog()
	root := newRoot(c)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = c.OutputError()
	}
	if err == nil {
		return exitGood
	}
	if lost, ok := errors.AsType[*client.NotListeningError](err); ok {
		if slices.ContainsFunc(lost.Targets, isLocal) {
			c.Say(`oncelog: %v; start nodes with "oncelog cluster", or name others with --targets`, lost)
		} else {
			c.Say(`oncelog: %v; look at "journalctl -u oncelog" there, or name other nodes with --targets`, lost)
		}
		return exitFailed
	}
	if errors.As(err, new(usageError)) {
		c.Say("oncelog: %s", redactText(err.Error()))
	} else {
		c.Say("oncelog: %v", err)
	}
	if isOutOfTime(err) {
		c.Say("the node's certificate has ended, or a clock is wrong: run NTP on this machine and on the nodes")
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if new(identity).hasAuthority() || cmd.Flags().Changed("ca-file") {
			c.Say("the nodes have another secret or certificate authority than this command was given")
		} else {
			c.Say(`to trust the nodes, name the cluster's secret in %s, `+
				`or what "oncelog secret ca" prints with --ca-file`, secretFileVariable)
		}
	}
	if problem, ok := errors.AsType[*wire.Problem](err); ok && problem.Status == http.StatusUnauthorized {
		c.Say("name a file with a valid token with --token-file, or the cluster's secret in %s", secretFileVariable)
	}
	if trimmed, ok := errors.AsType[*oncelog.TrimmedError](err); ok && cmd.Flags().Lookup(wholeFlag) != nil {
		c.Say("to read what is left, add --%s %d", wholeFlag, trimmed.First)
	}
	if errors.As(err, new(usageError)) {
		c.Say("for help, run %q", cmd.CommandPath()+" --help")
		if cmd.Name() == serveCommand && hasConfig(cmd.Flags()) && !errors.Is(err, fs.ErrNotExist) {
			return exitConfig
		}
		return exitUsage
	}
	return exitFailed
}

func newRoot(c *console.Console) *cobra.Command {
	root := parent(&cobra.Command{
		Use:   "oncelog",
		Short: "A replicated event log that stores each event once, however often you publish it",
		Long: `oncelog is a replicated event log. It stores each event once, however often you
publish it.

The exit status is 0 for success, 1 for a failure or a failed check, and 2 for
invalid usage. "oncelog serve" exits with 78 if it has a configuration file and
its settings are invalid.`,
		Version: version().Version,
		Example: `  oncelog cluster                      start three nodes on this machine
  oncelog demo                         kill the leader of a cluster under load
  oncelog publish --topic order '{"total": 3}'
  oncelog status --watch`,
		DisableFlagsInUseLine: true,
		SilenceErrors:         true,
		SilenceUsage:          true,
	})
	root.SetIn(c.In)
	root.SetOut(c.Out)
	root.SetErr(c.Err)
	root.SetFlagErrorFunc(flagError)
	backups := newBackup(c)
	backups.AddCommand(newBackupContinuous(c), newBackupReplay(c))
	addGroup(root, "Run nodes:", newServe(c), newCluster(c))
	addGroup(root, "Publish and read:",
		newPublish(c), newHold(c), newRelease(c),
		newEvents(c), newGet(c), newTail(c), newAggregate(c), newTopics(c), newStats(c),
		newMeter(c), newConsume(c), newExport(c))
	addGroup(root, "Operate a cluster:",
		newStatus(c), newHealth(), newLeave(c), newUnfence(c), newDismiss(c),
		newSchema(c), newRetention(c), newDoctor(c), newConfig(c), newConsumers(c),
		newErase(c), newErasures(c), newSecret(c), newToken(c), backups)
	addGroup(root, "Test and measure:",
		newDemo(c), newLoad(c), newVerify(c), newBench(c), newSample(c))
	root.AddCommand(newVersion(c))
	addAliases(root)
	return root
}

// parent completes a command that does nothing but show its help and its subcommands.
func parent(cmd *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	cmd.Args, cmd.SuggestionsMinimumDistance = checkCommand, 2
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(commands...)
	return cmd
}

// addGroup adds commands, which the help shows under a title.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

// checkCommand returns an error for an unknown command.
func checkCommand(root *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if near := root.SuggestionsFor(args[0]); len(near) > 0 {
		return usage("unknown command %q; did you mean %s?", args[0], strings.Join(near, " or "))
	}
	var names []string
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			names = append(names, cmd.Name())
		}
	}
	return usage("unknown command %q; the commands are %s", args[0], strings.Join(names, ", "))
}

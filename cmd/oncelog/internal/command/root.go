package command

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/admin"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/apply"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/auth"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/backup"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/cluster"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/consume"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/erase"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/export"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/measure"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/meter"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/publish"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/read"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/refund"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/relay"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/serve"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/version"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Run runs the program and returns the exit status.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	c := console.New(stdin, stdout, stderr)
	defer c.CloseLog()
	root := NewRoot(c)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = c.OutputError()
	}
	if err == nil {
		return cli.ExitGood
	}
	if lost, ok := errors.AsType[*client.NotListeningError](err); ok {
		if slices.ContainsFunc(lost.Targets, cli.IsLocal) {
			c.Say(`oncelog: %v; start nodes with "oncelog cluster", or name others with --targets`, lost)
		} else {
			c.Say(`oncelog: %v; look at "journalctl -u oncelog" there, or name other nodes with --targets`, lost)
		}
		return cli.ExitFailed
	}
	if errors.As(err, new(cli.UsageError)) {
		c.Say("oncelog: %s", cli.RedactText(err.Error()))
	} else {
		c.Say("oncelog: %v", err)
	}
	if errors.Is(err, apply.ErrDiffers) {
		return cli.ExitDiffers
	}
	if cli.IsOutOfTime(err) {
		c.Say("the node's certificate has ended, or a clock is wrong: run NTP on this machine and on the nodes")
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if new(cli.Identity).HasAuthority() || cmd.Flags().Changed("ca-file") {
			c.Say("the nodes have another secret or certificate authority than this command was given")
		} else {
			c.Say(`to trust the nodes, name the cluster's secret in %s, `+
				`or what "oncelog secret ca" prints with --ca-file`, cli.SecretFileVariable)
		}
	}
	if problem, ok := errors.AsType[*wire.Problem](err); ok && problem.Status == http.StatusUnauthorized {
		c.Say("name a file with a valid token with --token-file, or the cluster's secret in %s", cli.SecretFileVariable)
	}
	if trimmed, ok := errors.AsType[*oncelog.TrimmedError](err); ok {
		adviseOnGap(c, cmd, trimmed)
	}
	if errors.As(err, new(cli.UsageError)) {
		c.Say("for help, run %q", cmd.CommandPath()+" --help")
		if cmd.Name() == serve.Name && settings.HasConfig(cmd.Flags()) && !errors.Is(err, fs.ErrNotExist) {
			return cli.ExitConfig
		}
		return cli.ExitUsage
	}
	return cli.ExitFailed
}

// adviseOnGap names the command's flag for the events that retention has left. It prefers --partial, because --whole
// fails again after the next removal.
func adviseOnGap(c *console.Console, cmd *cobra.Command, gap *oncelog.TrimmedError) {
	switch flags := cmd.Flags(); {
	case flags.Changed(cli.PartialFlag):
	case flags.Lookup(cli.PartialFlag) != nil:
		c.Say("to use what is left, add --%s", cli.PartialFlag)
	case flags.Lookup(cli.WholeFlag) != nil:
		c.Say("to read what is left, add --%s %d", cli.WholeFlag, gap.First)
	}
}

// NewRoot returns the command "oncelog" with all commands below it.
func NewRoot(c *console.Console) *cobra.Command {
	root := cli.Parent(&cobra.Command{
		Use:   "oncelog",
		Short: "A replicated event log that stores each event once, however often you publish it",
		Long: `oncelog is a replicated event log. It stores each event once, however often you
publish it.

The exit status is 0 for success, 1 for a failure or a failed check, and 2 for
invalid usage. "oncelog serve" exits with 78 if it has a configuration file and
its settings are invalid. "oncelog apply --check" exits with 3 for a difference.`,
		Version: version.Current().Version,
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
	root.SetFlagErrorFunc(cli.FlagError)
	addGroup(root, "Run nodes:", serve.NewCommand(c), cluster.NewCommand(c))
	addGroup(root, "Publish and read:",
		publish.NewCommand(c), publish.NewHoldCommand(c), publish.NewReleaseCommand(c), refund.NewCommand(c),
		read.NewEventsCommand(c), read.NewGetCommand(c), read.NewTailCommand(c),
		read.NewAggregateCommand(c), read.NewTopicsCommand(c), read.NewStatsCommand(c),
		meter.NewCommand(c), consume.NewCommand(c), relay.NewCommand(c), export.NewCommand(c))
	addGroup(root, "Operate a cluster:",
		admin.NewStatusCommand(c), admin.NewAuditCommand(c), admin.NewHealthCommand(), admin.NewLeaveCommand(c),
		admin.NewUnfenceCommand(c), admin.NewDismissCommand(c), admin.NewSchemaCommand(c), admin.NewRetentionCommand(c),
		apply.NewCommand(c), apply.NewDefinitionsCommand(c),
		serve.NewDoctorCommand(c), serve.NewConfigCommand(c),
		consume.NewConsumersCommand(c), erase.NewCommand(c), erase.NewErasuresCommand(c),
		auth.NewSecretCommand(c), auth.NewTokenCommand(c), backup.NewCommand(c))
	addGroup(root, "Test and measure:",
		measure.NewDemoCommand(c), measure.NewLoadCommand(c), measure.NewVerifyCommand(c), measure.NewBenchCommand(c),
		publish.NewSampleCommand(c))
	root.AddCommand(version.NewCommand(c))
	addAliases(root)
	return root
}

// addGroup adds commands, which the help shows under a title.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/backup"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/node"
)

// The results of a finding. A node can work despite a warning.
const (
	FindingOK      = "ok"
	FindingWarning = "WARN"
	FindingFailure = "FAIL"
)

// Finding is the result of one check of a machine.
type Finding struct {
	Result string `json:"result"`
	Check  string `json:"check"`
	Detail string `json:"detail"`
}

func found(result, check, format string, args ...any) Finding {
	return Finding{result, check, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; ")}
}

// doctor checks whether a node could work well on this machine. The node may already be running.
type doctor struct {
	Options
	targets cli.Targets
	output  string
}

// NewDoctorCommand returns the command "oncelog doctor".
func NewDoctorCommand(c *console.Console) *cobra.Command {
	var d doctor
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check a node's disk, ports, clock and network",
		Long: `Check the settings, files, disk, ports, clock and network of a running or
stopped node. To check the events of a stopped node, use "oncelog verify".

The command accepts the flags of "oncelog serve", and reads the same environment
variables and configuration file. It compares the clock with the nodes in
--targets, and tries the gossip addresses in --join over TCP and UDP.

The exit status is 1 if a check fails. Warnings don't change it.`,
		Example: `  oncelog doctor --config /etc/oncelog.toml`,
		Args:    cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := d.complete(cmd.Flags()); err != nil {
				return err
			}
			if err := node.CheckConfig(d.node); err != nil {
				return cli.UsageError{Err: err}
			}
			d.targets.SecretFile = d.security.SecretFile
			return d.report(c, d.examine(cmd.Context()))
		},
	}
	d.Declare(cmd.Flags())
	d.targets.Declare(cmd.Flags())
	cli.OutputVar(cmd.Flags(), &d.output)
	return cmd
}

func (d *doctor) examine(ctx context.Context) []Finding {
	directory, running := d.checkDirectory()
	findings := []Finding{directory, d.checkDisk()}
	if err := d.checkReadable(d.config); err != nil {
		findings = append(findings, found(FindingFailure, "settings", "%v", err))
	}
	if d.node.Security.HasSecret() {
		findings = append(findings, d.checkSecurity())
	}
	for i := range d.node.Inboxes {
		findings = append(findings, d.checkInbox(&d.node.Inboxes[i]))
	}
	if d.node.BackupTo != nil {
		findings = append(findings, d.checkBackups(ctx))
	}
	findings = append(findings, d.checkPorts(ctx, running)...)
	findings = append(findings, d.checkListenNames(ctx, net.DefaultResolver.LookupNetIP)...)
	secrets, err := d.targets.Secrets()
	if err != nil {
		return findings // checkSecurity reports it
	}
	findings = append(findings, checkClocks(ctx, d.targets, secrets)...)
	for _, addr := range d.node.Join {
		if !running && d.isOwnGossip(ctx, addr) {
			continue
		}
		findings = append(findings, checkGossip(ctx, secrets, addr))
	}
	return findings
}

// checkBackups writes nothing to the place. Whether copying works is in the status of a running node.
func (d *doctor) checkBackups(ctx context.Context) Finding {
	const check = "backups"
	to := d.node.BackupTo
	folders, err := node.InspectBackups(ctx, to)
	if errors.Is(err, node.ErrNoBackups) {
		return found(FindingWarning, check, "%s can be read, but has no backups yet", to)
	}
	if err != nil {
		return found(FindingFailure, check, "%v", err)
	}
	if err := backup.CheckFolders(folders); err != nil {
		return found(FindingWarning, check, "%v", err)
	}
	return found(FindingOK, check, `%s has backups; "oncelog status" shows their age`, to)
}

func (d *doctor) report(c *console.Console, findings []Finding) error {
	if d.output == cli.OutputJSON {
		if err := console.WriteJSON(c.Out, findings); err != nil {
			return err
		}
	} else {
		for _, f := range findings {
			result := f.Result + strings.Repeat(" ", len(FindingFailure)-len(f.Result))
			if f.Result != FindingOK {
				result = string(c.Paint(console.Orange, result))
			}
			c.Print("%s  %-14s  %s", result, f.Check, f.Detail)
		}
	}
	if slices.ContainsFunc(findings, func(f Finding) bool { return f.Result == FindingFailure }) {
		return errors.New("a check failed")
	}
	return nil
}

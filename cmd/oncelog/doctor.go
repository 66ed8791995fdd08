package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/node"
)

// The results of a finding. A node can work despite a warning.
const (
	findingOK      = "ok"
	findingWarning = "WARN"
	findingFailure = "FAIL"
)

// finding is the result of one check of a machine.
type finding struct {
	Result string `json:"result"`
	Check  string `json:"check"`
	Detail string `json:"detail"`
}

func found(result, check, format string, args ...any) finding {
	return finding{result, check, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; ")}
}

// doctor checks whether a node could work well on this machine. The node may already be running.
type doctor struct {
	serveOptions
	targets targets
	output  string
}

func newDoctor(c *console.Console) *cobra.Command {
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
		Args:    maxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := d.complete(cmd.Flags()); err != nil {
				return err
			}
			if err := node.CheckConfig(d.node); err != nil {
				return usageError{Err: err}
			}
			d.targets.secretFile = d.security.SecretFile
			return d.report(c, d.examine(cmd.Context()))
		},
	}
	d.declare(cmd.Flags())
	d.targets.declare(cmd.Flags())
	outputVar(cmd.Flags(), &d.output)
	return cmd
}

func (d *doctor) examine(ctx context.Context) []finding {
	directory, running := d.checkDirectory()
	findings := []finding{directory, d.checkDisk()}
	if err := d.checkReadable(d.config); err != nil {
		findings = append(findings, found(findingFailure, "settings", "%v", err))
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
	secrets, err := d.targets.secrets()
	if err != nil {
		return findings // checkSecurity reports it
	}
	findings = append(findings, checkClocks(ctx, d.targets, secrets)...)
	for _, addr := range d.node.Join {
		if addr == d.node.GossipAddr && !running {
			continue
		}
		findings = append(findings, checkGossip(ctx, secrets, addr))
	}
	return findings
}

// checkBackups writes nothing to the place. Whether copying works is in the status of a running node.
func (d *doctor) checkBackups(ctx context.Context) finding {
	const check = "backups"
	to := d.node.BackupTo
	folders, err := node.InspectBackups(ctx, to)
	if errors.Is(err, node.ErrNoBackups) {
		return found(findingWarning, check, "%s can be read, but has no backups yet", to)
	}
	if err != nil {
		return found(findingFailure, check, "%v", err)
	}
	if err := checkFolders(folders); err != nil {
		return found(findingWarning, check, "%v", err)
	}
	return found(findingOK, check, `%s has backups; "oncelog status" shows their age`, to)
}

func (d *doctor) report(c *console.Console, findings []finding) error {
	if d.output == outputJSON {
		if err := console.WriteJSON(c.Out, findings); err != nil {
			return err
		}
	} else {
		for _, f := range findings {
			result := f.Result + strings.Repeat(" ", len(findingFailure)-len(f.Result))
			if f.Result != findingOK {
				result = string(c.Paint(console.Orange, result))
			}
			c.Print("%s  %-14s  %s", result, f.Check, f.Detail)
		}
	}
	if slices.ContainsFunc(findings, func(f finding) bool { return f.Result == findingFailure }) {
		return errors.New("a check failed")
	}
	return nil
}

package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// The exit statuses.
const (
	ExitGood   = 0
	ExitFailed = 1
	ExitUsage  = 2
	// ExitDiffers is the status of "oncelog apply --check" for a cluster that differs from the file.
	ExitDiffers = 3
	// ExitConfig is the status of a node with invalid settings, if it has a configuration file.
	// Restarting it would be useless. A missing file doesn't count, because it may still appear.
	// Go's panics exit with 2, so 2 can't have this meaning. It is EX_CONFIG in sysexits.h.
	ExitConfig = 78
)

// Parent completes a command that has subcommands. It shows its help, unless the caller gives it something else to run.
func Parent(cmd *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	cmd.Args, cmd.SuggestionsMinimumDistance = CheckCommand, 2
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(commands...)
	return cmd
}

// CheckCommand returns an error for an unknown command.
func CheckCommand(root *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if hint := hintFor(root, args[0]); hint != "" {
		return Usagef("unknown command %q; %s", args[0], hint)
	}
	if near := suggestionsFor(root, args[0]); len(near) > 0 {
		return Usagef("unknown command %q; did you mean %s?", args[0], strings.Join(near, " or "))
	}
	var names []string
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			names = append(names, cmd.Name())
		}
	}
	return Usagef("unknown command %q; the commands are %s", args[0], strings.Join(names, ", "))
}

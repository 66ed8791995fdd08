package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

const (
	statusHint = `"oncelog status" shows the nodes and the leader`
	metersHint = `"oncelog meter" lists the meters`
)

// hints names what works, for the words that people try first. A hint only extends an error, so that each thing keeps
// one name. A key is a command with its wrong word or flag. A flag on its own leads to another flag, in each command
// that has that one.
var hints = map[string]string{
	"oncelog leader":         statusHint,
	"oncelog members":        statusHint,
	"oncelog nodes":          statusHint,
	"oncelog cluster status": statusHint,
	"oncelog count":          `"oncelog aggregate" counts events`,
	"oncelog replay":         `"oncelog consumers --help" shows how to process events again`,
	"oncelog drain-journal":  "it was removed: a start and a normal stop drain the journal",
	"oncelog meter list":     metersHint,
	"oncelog meter ls":       metersHint,
	"oncelog get --id":       `name the event in arguments, as in "oncelog get 40061" or "oncelog get order A1"`,
	"oncelog leave --id":     `name the node in an argument, as in "oncelog leave n3"`,
	"oncelog backup continuous": `it was removed, so it no longer copies anything: set backup-to on all nodes instead. ` +
		`"oncelog backup replay --help" explains how to restore its files`,
	"--id":     "--event-id",
	"--url":    "--targets",
	"--host":   "--targets",
	"--server": "--targets",
}

// destructive has the commands that remove something, move money, or override a safeguard. Someone who wanted
// something else might run a suggestion without reading its help.
var destructive = []string{
	"confirm", "dismiss", "erase", "forget", "leave", "refund", "release", "remove", "repair", "replay",
	"restore", "revoke", "seek", "unfence",
}

// hintFor returns the hint for a word or a flag that a command doesn't know, or "".
func hintFor(cmd *cobra.Command, wrong string) string {
	if hint, ok := hints[cmd.CommandPath()+" "+wrong]; ok {
		return hint
	}
	if flag, ok := strings.CutPrefix(hints[wrong], "--"); ok && cmd.Flags().Lookup(flag) != nil {
		return "use --" + flag
	}
	return ""
}

// suggestionsFor returns the harmless subcommands whose names are similar to a wrong one. If a destructive one is
// only a letter away, less similar names would lead away from what was meant.
func suggestionsFor(parent *cobra.Command, wrong string) []string {
	isDestructive := func(name string) bool { return slices.Contains(destructive, name) }
	strict := *parent
	strict.SuggestionsMinimumDistance = 1
	names := strict.SuggestionsFor(wrong)
	if !slices.ContainsFunc(names, isDestructive) {
		names = parent.SuggestionsFor(wrong)
	}
	return slices.DeleteFunc(names, isDestructive)
}

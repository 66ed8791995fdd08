package command

import (
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// aliases are other programs' words for our commands.
var aliases = map[string][]string{
	"oncelog consumers":        {"consumer"},
	"oncelog consumers remove": {"delete", "rm"},
	"oncelog consumers show":   {"describe", "info"},
	"oncelog retention remove": {"delete", "rm"},
	"oncelog schema":           {"schemas"},
	"oncelog schema remove":    {"delete", "rm"},
	"oncelog token":            {"tokens"},
	"oncelog token list":       {"ls"},
	"oncelog token revoke":     {"delete", "remove", "rm"},
	"oncelog topics":           {"topic"},
}

// listing are the commands that list something without a subcommand.
var listing = []string{"oncelog consumers", "oncelog retention", "oncelog schema", "oncelog topics"}

// addAliases makes cmd and the commands below it accept what people are used to typing in other
// programs. The help doesn't advertise the additional flags and commands.
func addAliases(cmd *cobra.Command) {
	for _, child := range cmd.Commands() {
		addAliases(child)
	}
	cmd.Aliases = append(cmd.Aliases, aliases[cmd.CommandPath()]...)
	if output := cmd.Flags().Lookup("output"); output != nil {
		json := cmd.Flags().VarPF(jsonSwitch{output.Value}, "json", "", "the same as --output json")
		json.NoOptDefVal = "true"
		json.Hidden = true
	}
	if slices.Contains(listing, cmd.CommandPath()) {
		list := &cobra.Command{
			Use: "list", Aliases: []string{"ls"}, Short: cmd.Short, Hidden: true, Args: cli.MaxArgs(0), RunE: cmd.RunE,
		}
		list.Flags().AddFlagSet(cmd.Flags())
		cmd.AddCommand(list)
	}
}

// jsonSwitch is the flag --json, which sets the flag --output.
type jsonSwitch struct{ output pflag.Value }

// Type implements [pflag.Value].
func (jsonSwitch) Type() string { return "bool" }

// String implements [pflag.Value].
func (s jsonSwitch) String() string { return strconv.FormatBool(s.output.String() == cli.OutputJSON) }

// Set implements [pflag.Value].
func (s jsonSwitch) Set(text string) error {
	on, err := strconv.ParseBool(text)
	if !on {
		return err
	}
	return s.output.Set(cli.OutputJSON)
}

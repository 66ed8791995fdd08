package serve

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/settings"
)

// NewConfigCommand returns the command "oncelog config".
func NewConfigCommand(c *console.Console) *cobra.Command {
	return cli.Parent(&cobra.Command{Use: "config", Short: "Show the settings of a node"}, newConfigPrint(c))
}

func newConfigPrint(c *console.Console) *cobra.Command {
	var o Options
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Show each setting of a node, and where it comes from",
		Long: `Show each setting that "oncelog serve" would use, and where it comes from.

The command accepts the flags of "oncelog serve", and reads the same environment
variables and configuration file.`,
		Example: `  oncelog config print --config /etc/oncelog.toml`,
		Args:    cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.complete(cmd.Flags()); err != nil {
				return err
			}
			if len(o.node.Join) == 0 {
				o.node.BootstrapExpect = cmp.Or(o.node.BootstrapExpect, 1) // as the node does
			}
			t := c.NewTable()
			cmd.Flags().VisitAll(func(f *pflag.Flag) {
				if f.Name != "help" {
					t.AppendRow([]any{f.Name, strings.Trim(f.Value.String(), "[]"), sourceOf(f)})
				}
			})
			for _, box := range o.node.Inboxes {
				name := settings.InboxTable + "." + box.Name + "."
				t.AppendRow([]any{name + settings.InboxScheme, box.Scheme, o.config})
				t.AppendRow([]any{name + settings.InboxSecretFile, box.SecretFile, o.config})
				t.AppendRow([]any{name + settings.InboxTopic, box.Topic, o.config})
			}
			t.Render()
			return nil
		},
	}
	o.Declare(cmd.Flags())
	return cmd
}

// sourceOf returns where the value of a flag comes from: a flag, a variable, a file or the default.
func sourceOf(f *pflag.Flag) string {
	switch sources := f.Annotations[settings.SourceKey]; {
	case len(sources) > 0:
		return sources[0]
	case f.Changed:
		return "--" + f.Name
	}
	return "default"
}

// CheckConfig returns an error if the nodes would reject a configuration file. Otherwise it returns
// the file with the cluster's secret, if there is one, and whether the API uses plain HTTP anyway.
func CheckConfig(path string) (secretFile string, plain bool, err error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	o := new(Options)
	o.Declare(flags)
	_, err = settings.ApplyFile(flags, path)
	return o.security.SecretFile, o.security.apiTLS == "off", err
}

package cli

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// Confirmation has the flags of commands that show what they would do, and then ask.
type Confirmation struct{ Yes, DryRun bool }

// Declare declares --yes and --dry-run.
func (o *Confirmation) Declare(flags *pflag.FlagSet) {
	YesVar(flags, &o.Yes)
	flags.BoolVar(&o.DryRun, "dry-run", false, "only show what would happen")
}

// YesVar declares --yes.
func YesVar(flags *pflag.FlagSet, yes *bool) {
	flags.BoolVar(yes, "yes", false, "don't ask for confirmation")
}

// Confirm returns an error unless the user accepts a warning. A script must do that with --yes.
func (o *Confirmation) Confirm(ctx context.Context, c *console.Console, warning string) error {
	if o.Yes {
		return nil
	}
	if _, ok := c.Keyboard(ctx); !ok {
		return Usagef("nothing has changed, because there is no terminal to ask. %s To confirm, add --yes", warning)
	}
	return c.Confirm(ctx, c.Wrap(warning+" Continue? [y/N]"), "y", "Y", "yes")
}

// ForPreview returns the console for tables that come before a question. If standard output is for
// JSON, they go to standard error.
func ForPreview(c *console.Console, output string) *console.Console {
	if output != OutputJSON {
		return c
	}
	return &console.Console{Out: c.Err, Err: c.Err, Width: c.Width}
}

// ReasonHelp is the help of --reason, for commands that erase something.
const ReasonHelp = "a note for the list of erasures, such as a ticket number; don't put personal data in it"

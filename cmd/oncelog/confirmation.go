package main

import (
	"context"

	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

// confirmation has the flags of commands that show what they would do, and then ask.
type confirmation struct{ yes, dryRun bool }

func (o *confirmation) declare(flags *pflag.FlagSet) {
	flags.BoolVar(&o.yes, "yes", false, "don't ask for confirmation")
	flags.BoolVar(&o.dryRun, "dry-run", false, "only show what would happen")
}

// confirm returns an error unless the user accepts a warning. A script must do that with --yes.
func (o *confirmation) confirm(ctx context.Context, c *console.Console, warning string) error {
	if o.yes {
		return nil
	}
	if _, ok := c.Keyboard(ctx); !ok {
		return usage("nothing has changed, because there is no terminal to ask. %s To confirm, add --yes", warning)
	}
	return c.Confirm(ctx, c.Wrap(warning+" Continue? [y/N]"), "y", "Y", "yes")
}

// forPreview returns the console for tables that come before a question. If standard output is for
// JSON, they go to standard error.
func forPreview(c *console.Console, output string) *console.Console {
	if output != outputJSON {
		return c
	}
	return &console.Console{Out: c.Err, Err: c.Err, Width: c.Width}
}

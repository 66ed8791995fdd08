package meter

import (
	"cmp"
	"context"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
)

// "meter create" and "meter change" begin with a dry run on the node. This file shows its result.

func sayRisks(ctx context.Context, c *console.Console, log *client.Client, tried oncelog.MeterPreview, from, to oncelog.TopicPatterns) {
	rules, _ := log.Retention(ctx) // An error only costs the warnings about keys.
	cluster := preview.Cluster{Rules: rules}
	cluster.Meter(tried, from, to).SayWarnings(c)
}

// confirmRejections asks before a balance makes publishers fail.
func confirmRejections(ctx context.Context, c *console.Console, ask *cli.Confirmation, tried oncelog.MeterPreview) error {
	if tried.Rejects == "" {
		return nil
	}
	sayRejections(c, tried)
	return ask.Confirm(ctx, c, "Publishers of such events would get 422. To keep accepting some usage, exclude it with --where.")
}

func sayRejections(c *console.Console, tried oncelog.MeterPreview) {
	if tried.Rejects != "" {
		c.Say("%s", c.Wrap("warning: the balance would reject "+tried.Rejects))
	}
}

func showDryRun(c *console.Console, output, verb, name string, tried oncelog.MeterPreview) error {
	sayRejections(c, tried)
	switch {
	case output == cli.OutputJSON:
		report := map[string]any{"dry_run": true, "meter": name, "differs": tried.Differs}
		if tried.Rejects != "" {
			report["rejects"] = tried.Rejects
		}
		return console.WriteJSON(c.Out, report)
	case tried.Differs:
		c.Print("nothing was changed; to %s the meter %s, leave out --dry-run", verb, name)
	default:
		c.Print("the meter %s wouldn't change", name)
	}
	return nil
}

// withFlags turns the faults in a definition or a change into a usage error that names the flags.
func withFlags(err error) error {
	fields := definitions.FieldsOf(err)
	if len(fields) == 0 {
		return err
	}
	return cli.Usagef("%s", strings.Join(cli.NamesOf(fields, func(f oncelog.FieldError) string {
		key := definitions.KeyOf(f.Pointer)
		return cmp.Or(notFlags[key], "--"+key) + " " + f.Detail
	}), "\n"))
}

// notFlags names the parts of a request that have no flag.
var notFlags = map[string]string{"": "the meter", "name": "the name", "also": "the meter"}

package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/textfile"
	validator "github.com/oncelog/oncelog/node/schema"
)

// NewSchemaCommand returns the command "oncelog schema".
func NewSchemaCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	cmd := cli.Parent(&cobra.Command{
		Use:   "schema",
		Short: "Show and set which payloads a topic accepts",
		Long: `Show and set which payloads a topic accepts. Without a schema, it accepts any.

A JSON Schema applies to one topic, or to all topics with a prefix, such as
'order.*'. An exact name wins, and then the longest prefix. Nodes reject new
events that don't match. A retry of a stored event is still a duplicate.`,
		Example: `  oncelog schema set usage usage.schema.json
  oncelog schema show usage
  oncelog schema remove usage`,
	}, newSchemaSet(c), newSchemaShow(c), newSchemaRemove(c))
	return q.Command(cmd, func(ctx context.Context, log *client.Client, _ []string) error {
		all, err := log.Schemas(ctx)
		if err != nil {
			return err
		}
		return showSchemas(c, q.Output, all)
	})
}

func showSchemas(c *console.Console, output string, all []oncelog.Schema) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(all))
	}
	if len(all) == 0 {
		c.Print("There are no schemas: all payloads are accepted.")
		return nil
	}
	t := c.NewTable("topic", "schema")
	for _, s := range all {
		t.AppendRow([]any{s.Topic, cli.Shorten(s.Document)})
	}
	t.Render()
	return nil
}

func newSchemaShow(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:               "show TOPIC",
		Short:             "Print a schema as it was set",
		Args:              cli.MaxArgs(1),
		ValidArgsFunction: cli.Completion(&q.Targets, cli.TopicNames),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return errNoSchemaTopic
		}
		s, err := log.Schema(ctx, args[0])
		return c.PrintJSON([]byte(strings.TrimSpace(string(s.Document))), err)
	})
}

var errNoSchemaTopic = cli.Usagef(`give the topic of the schema: "oncelog schema" lists them`)

// stillOldSchema completes the sentence of [cli.SayPending].
const stillOldSchema = "haven't applied this change yet"

func newSchemaRemove(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return q.Command(&cobra.Command{
		Use:               "remove TOPIC",
		Short:             "Remove a schema",
		Args:              cli.MaxArgs(1),
		ValidArgsFunction: cli.Completion(&q.Targets, cli.TopicNames),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return errNoSchemaTopic
		}
		pending, err := log.RemoveSchema(ctx, args[0])
		if err != nil {
			return err
		}
		removed := map[string]any{"topic": args[0], "pending": pending}
		cli.ShowRemoved(c, q.Output, removed, "the schema of %s is removed", args[0])
		cli.SayPending(c, pending, stillOldSchema)
		return nil
	})
}

// schemaSetOptions are the flags of schema set.
type schemaSetOptions struct {
	cli.ClientOptions
	cli.Confirmation
}

func newSchemaSet(c *console.Console) *cobra.Command {
	var o schemaSetOptions
	cmd := o.Command(&cobra.Command{
		Use:   "set TOPIC FILE",
		Short: "Set the schema of a topic, or of all topics with a prefix",
		Long: `Set the schema of a topic, or of all topics with a prefix, such as 'order.*'.
FILE contains a JSON Schema. With -, the command reads standard input.

The command first checks the newest 1,000 events. If some don't match, it shows
them, and asks. Without a terminal, it then needs --yes. Stored events stay as
they are. The command warns about older events of a prefix's quiet topics, and
about parts of the schema that check nothing, such as a misspelled keyword.`,
		Example: `  oncelog schema set usage usage.schema.json
  oncelog schema set 'order.*' order.schema.json --dry-run
  echo false | oncelog schema set '*' -      reject topics without a schema`,
		Args: cli.MaxArgs(2),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) < 2 || args[0] == "" {
			return cli.Usagef("give a topic, and the file with its schema")
		}
		document, err := readSchema(c, args[1])
		if err != nil {
			return err
		}
		return o.set(ctx, c, log, oncelog.Schema{Topic: args[0], Document: document})
	})
	o.Confirmation.Declare(cmd.Flags())
	cmd.ValidArgsFunction = cli.OnlyFirst(cli.Completion(&o.Targets, cli.TopicNames), cobra.ShellCompDirectiveDefault)
	return cmd
}

// readSchema returns the content of a file, or of standard input for "-".
func readSchema(c *console.Console, path string) ([]byte, error) {
	in := c.In
	if path != "-" {
		f, err := os.Open(path)
		if err != nil && strings.HasPrefix(path, "{") {
			return nil, cli.Usagef("give the file with the schema, or pipe the schema into the command and write - instead")
		}
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	document, err := textfile.ReadAll(in, oncelog.MaxSchemaBytes)
	switch {
	case errors.Is(err, textfile.ErrTooLarge):
		return nil, fmt.Errorf("%s: a schema can have at most %d KiB", path, oncelog.MaxSchemaBytes>>10)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return document, nil
}

func (o *schemaSetOptions) set(ctx context.Context, c *console.Console, log *client.Client, s oncelog.Schema) error {
	if err := s.Validate(); err != nil {
		return err
	}
	// The node checks this too, but a person should see the mistakes and warnings before the question, and in a dry run.
	if err := validator.Vet(s.Document); err != nil {
		return err
	}
	others, err := log.Schemas(ctx)
	if err != nil {
		return err
	}
	plan, err := preview.Schema(ctx, log, s, others)
	if err != nil {
		return err
	}
	plan.SayWarnings(c)
	showMismatches(cli.ForPreview(c, o.Output), plan.Mismatches())
	checked, mismatches, older := plan.Newest.Checked, len(plan.Newest.Mismatches), len(plan.Older.Mismatches)
	// A quiet topic's events may be years old, so they must not stop a script.
	if older > 0 {
		c.Say("warning: the schema would have rejected %s of quiet topics; check that their publishers have changed",
			english.Count(older, "older event"))
	}
	result := fmt.Sprintf("Of the newest %s, %s would be rejected.",
		english.Count(checked, "event"), console.Number(mismatches))
	switch {
	case o.DryRun && o.Output == cli.OutputJSON:
		report := map[string]any{
			"dry_run": true, "topic": s.Topic, "checked": checked, "mismatches": mismatches, "older_mismatches": older,
		}
		return c.PrintJSON(json.Marshal(report))
	case o.DryRun:
		c.Print("%s", result)
		return nil
	case mismatches > 0:
		if err := o.Confirm(ctx, c, result); err != nil {
			return err
		}
	}
	pending, err := log.SetSchema(ctx, s)
	if err != nil {
		return err
	}
	if o.Output == cli.OutputJSON {
		change := &wire.SchemaChange{Topic: s.Topic, Pending: pending, Warnings: validator.Warnings(s.Document)}
		return c.PrintJSON(wire.Encode(change))
	}
	c.Print("the schema of %s is set", s.Topic)
	cli.SayPending(c, pending, stillOldSchema)
	return nil
}

// showMismatches shows the first events that a schema would reject.
func showMismatches(c *console.Console, all []preview.Mismatch) {
	out := cli.NewRows(c, cli.OutputTable, "id", "topic", "problem")
	for _, m := range all[:min(len(all), cli.Screenful)] {
		out.AddRow(m.ID, m.Topic, m.Problem)
	}
	out.Flush()
}

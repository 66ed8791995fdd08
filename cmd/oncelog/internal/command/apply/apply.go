package apply

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

// ErrDiffers is the result of --check for a cluster that doesn't match its file.
var ErrDiffers = errors.New("the cluster differs from the file")

// options are the flags of apply.
type options struct {
	cli.ClientOptions
	dryRun, check, strict, allowLoss bool
}

// NewCommand returns the command "oncelog apply".
func NewCommand(c *console.Console) *cobra.Command {
	var o options
	cmd := o.Command(&cobra.Command{
		Use:   "apply FILE",
		Short: "Set the schemas, meters, consumers and rules of a file",
		Long: `Set the schemas, meters, consumers and retention rules of a TOML file.

The file has the tables [schema.TOPIC], [meter.NAME], [meter.NAME.thresholds],
[consumer.NAME] and [retention.TOPIC]. A schema has the key file or json. The
other keys are the flags of "meter create", "meter change", "meter thresholds",
"consume" and "retention set". "oncelog definitions" prints what a cluster has.

The command checks the whole file first, and only sends the differences, so you
can interrupt and repeat it. It never asks, and leaves alone what the file
doesn't list. Changes that can remove, skip or reject data are marked LOSS, and
nothing is changed unless you add --allow-loss.`,
		Example: `  oncelog apply definitions.toml --dry-run
  oncelog apply definitions.toml
  oncelog apply definitions.toml --check`,
		Args: cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return cli.Usagef(`give the file with the definitions; "oncelog definitions" prints one`)
		}
		if o.strict && !o.check {
			return cli.Usagef("--strict needs --check, because apply never removes what the file doesn't list")
		}
		return o.run(ctx, c, log, args[0])
	})
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only print the plan, and fail if it can't be applied")
	cmd.Flags().BoolVar(&o.check, "check", false, "only print the plan, and exit with 3 if anything differs")
	cmd.Flags().BoolVar(&o.strict, "strict", false, "with --check: also count what the file doesn't list")
	cmd.Flags().BoolVar(&o.allowLoss, "allow-loss", false, "also make changes that can remove, skip or reject data")
	return cmd
}

func (o *options) run(ctx context.Context, c *console.Console, log *client.Client, path string) error {
	file, err := definitions.Read(path)
	if problems, ok := errors.AsType[definitions.Problems](err); ok {
		err = rejected(c, problems)
	}
	if err != nil {
		return cli.UsageError{Err: err}
	}
	if file.IsEmpty() { // A failed export leaves such a file.
		c.Say("warning: %s defines nothing, so any cluster matches it", path)
	}
	busy := console.NewBusyLine(c, "comparing")
	busy.Show()
	plan, err := definitions.NewPlan(ctx, log, file)
	busy.Hide()
	if err != nil {
		return err
	}
	if o.Output != cli.OutputJSON {
		showSteps(c, plan.Steps)
	}
	sayProblems(c, "warning: ", plan.Warnings)

	summary, err := o.follow(ctx, c, log, plan)
	if o.Output == cli.OutputJSON {
		return errors.Join(err, c.PrintJSON(json.Marshal(struct {
			Differs bool `json:"differs"`
			Applied bool `json:"applied"`
			*definitions.Plan
		}{o.differs(plan), err == nil && !o.dryRun && !o.check, plan})))
	}
	if err == nil {
		c.Print("%s", summary)
	}
	return err
}

func (o *options) differs(plan *definitions.Plan) bool {
	return plan.Differs() || o.strict && plan.HasUnlisted()
}

// follow does with a plan what the flags ask for.
func (o *options) follow(
	ctx context.Context, c *console.Console, log *client.Client, plan *definitions.Plan,
) (summary string, err error) {
	switch err := plan.Check(o.allowLoss); {
	// A job that watches for changes by hand needs the same status, even if it couldn't undo them.
	case o.check && o.differs(plan):
		sayProblems(c, "", plan.Problems)
		return "", ErrDiffers
	case len(plan.Problems) > 0:
		return "", rejected(c, plan.Problems)
	case err != nil:
		return "", fmt.Errorf("nothing was changed: %w", err)
	}
	if !o.dryRun && !o.check {
		if err := plan.Apply(ctx, c, log, o.allowLoss); err != nil {
			c.Say("the file may be partly applied; repeat the command to finish")
			return "", err
		}
	}
	switch changes := english.Count(plan.Changes(), "change"); {
	case !plan.Differs() && plan.CountsDifferently:
		return "no changes, but a meter has conditions or aliases that the file omits", nil
	case !plan.Differs():
		return "the cluster matches the file", nil
	case o.dryRun:
		return "would apply " + changes, nil
	default:
		return "applied " + changes, nil
	}
}

// rejected prints problems, and returns the error that sums them up.
func rejected(c *console.Console, problems definitions.Problems) error {
	sayProblems(c, "", problems)
	return fmt.Errorf("nothing was changed, because of %s", english.Count(len(problems), "problem"))
}

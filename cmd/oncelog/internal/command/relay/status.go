package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
	"github.com/oncelog/oncelog/internal/english"
)

// lateAfter is how long a row can wait before the status fails.
const lateAfter = time.Minute

func newStatusCommand(c *console.Console) *cobra.Command {
	var s source
	var output string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "status --from URL",
		Short: "Show the rows that aren't in the log yet",
		Long: `Show how many rows wait, how long the oldest one has waited, and the first ten
rows that are set aside with an error.

The exit status is 1 if a row has an error, or has waited for over a minute. The
command only asks the database, so it also works while no relay is running.`,
		Example: `  oncelog relay status --from postgres://relay@db.example.com/shop`,
		Args:    cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := s.status(cmd.Context(), timeout)
			if err != nil {
				return err
			}
			if output != cli.OutputJSON {
				showStatus(c, status)
			} else if err := console.WriteJSON(c.Out, status); err != nil {
				return err
			}
			if status.NeedsUpgrade {
				c.Say("%s\n  %s --upgrade", c.Wrap("warning: the outbox has the trigger of oncelog 0.14.0, so deferred constraints and "+
					"row-level security can undo the order of its rows; as its owner, run the SQL from:"), s.schemaCommand())
			}
			return verdict(status)
		},
	}
	s.declare(cmd.Flags())
	flagtype.DurationVar(cmd.Flags(), &timeout, "timeout", 10*time.Second, "how long to wait for the database")
	cli.OutputVar(cmd.Flags(), &output)
	return cmd
}

func (s *source) status(ctx context.Context, timeout time.Duration) (outbox.Status, error) {
	address, table, err := s.parse()
	if err != nil {
		return outbox.Status{}, err
	}
	if timeout <= 0 {
		return outbox.Status{}, cli.Usagef("--timeout %s: must be more than 0", timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tables := outbox.New(address, table)
	defer tables.Close()
	status, err := tables.Status(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return status, fmt.Errorf("the database hasn't responded within %s; check it, or raise --timeout", timeout)
	}
	return status, s.advise(err)
}

func oldest(s outbox.Status) time.Duration {
	return time.Duration(s.OldestSeconds * float64(time.Second))
}

func showStatus(c *console.Console, s outbox.Status) {
	age := "-"
	if s.Waiting > 0 {
		age = oldest(s).Round(time.Second).String()
	}
	t := c.NewTable("waiting", "oldest", "errors")
	t.AppendRow([]any{console.Number(s.Waiting).String(), age, console.Number(s.Errors).String()})
	t.Render()
	if s.Resending > 0 {
		c.Print("\nThat includes %s to resend after a restore.", english.Count(s.Resending, "row"))
	}
	for _, row := range s.FirstErrors {
		c.Print("\n%s", c.Wrap(fmt.Sprintf("row %d, topic %q, event_id %q", row.ID, row.Topic, row.EventID)))
		c.Print("%s", c.Wrap(console.OneLine(row.Error)))
	}
	if more := s.Errors - int64(len(s.FirstErrors)); more > 0 {
		c.Print("\nTo see %s, select those whose error isn't NULL.", english.Count(more, "more row"))
	}
}

// verdict returns an error if the outbox needs a person.
func verdict(s outbox.Status) error {
	switch {
	case oldest(s) > lateAfter:
		return errors.New("a row has waited for over a minute; start a relay, or read its output")
	case s.Errors > 0:
		return fmt.Errorf("the relay has set aside %s", english.Count(s.Errors, "row"))
	}
	return nil
}

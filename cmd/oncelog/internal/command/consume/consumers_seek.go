package consume

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

func newConsumersSeek(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var asking cli.Confirmation
	var isPartial bool
	cmd := consumerCommand(&q, &cobra.Command{
		Use:   "seek NAME ID|last|TIME",
		Short: "Move a consumer to another position, to repeat or skip events",
		Long: `Move a consumer to another position, to repeat or skip events.

ID is a position: the consumer continues after this event. With 0, it starts at
the oldest event that is left. With last, it skips all stored events.

With a time, or a duration such as 2h for two hours ago, it continues at its
first event with that timestamp or a later one. If retention has removed such
events, the command fails, unless you add --partial. A number is always a
position.

Events that the consumer will deliver again are no longer dead letters.

If the consumer would skip events that it still has to do, the command asks
first. Without a terminal, it then needs --yes.`,
		Example: `  oncelog consumers seek mailer 40000
  oncelog consumers seek mailer last
  oncelog consumers seek mailer 2026-12-01T09:00:00Z`,
		Args: cli.MaxArgs(2),
	}, func(ctx context.Context, log *client.Client, name string, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return cli.Usagef("give the position to continue after: an id, last, or a time")
		}
		after, err := seekPosition(ctx, log, name, args[0], isPartial)
		if err != nil {
			return err
		}
		s, err := log.ConsumerState(ctx, name)
		if err != nil {
			return err
		}
		if hasWork(&s) && after > s.Done {
			if err := asking.Confirm(ctx, c, skipWarning(&s, after)); err != nil {
				return err
			}
		}
		dead := s.Dead
		s, err = log.SeekConsumer(ctx, name, after)
		if err != nil {
			return err
		}
		if q.Output == cli.OutputJSON {
			return showConsumer(c, q.Output, &s)
		}
		c.Print("%s continues after event %d, and has %s to do", name, s.Done, lagText(s.Lag))
		if s.Dead < dead {
			c.Print("That includes %s. Skipping these events would drop them.", english.Count(dead-s.Dead, "former dead letter"))
		}
		return nil
	})
	cli.YesVar(cmd.Flags(), &asking.Yes)
	cli.PartialVar(cmd.Flags(), &isPartial)
	return cmd
}

// skipWarning names the work that a consumer skips if it continues after a later position.
func skipWarning(s *oncelog.Consumer, after uint64) string {
	if after == oncelog.Newest {
		return fmt.Sprintf("This skips the %s that %s still has to do.", workText(s), s.Name)
	}
	return fmt.Sprintf("%s still has %s to do, and this skips everything up to event %d.", s.Name, workText(s), after)
}

// seekPosition returns the position that an argument of seek stands for.
func seekPosition(ctx context.Context, log *client.Client, name, text string, isPartial bool) (uint64, error) {
	var after flagtype.Position
	if err := after.Set(text); err == nil {
		return uint64(after), nil
	}
	// A mistyped position such as -5 or 40.000 must not pass for a Unix time.
	if _, notNumber := strconv.ParseFloat(text, 64); notNumber == nil {
		return 0, cli.Usagef("%q: must be the id of an event, 0 for the first one, last, or a time", text)
	}
	since, err := cli.ParseTime("", text, false)
	if err != nil {
		return 0, cli.Usagef("%q: must be the id of an event, 0 for the first one, last, "+
			"or a time such as 2026-12-01T09:00:00Z or 2h", text)
	}
	return positionBefore(ctx, log, name, since, isPartial)
}

// positionBefore returns the position before a consumer's first event that isn't older than since.
// Timestamps may be out of order, so older events can follow, but no newer one is skipped. Unless isPartial is set, it fails if
// retention has removed such an event.
func positionBefore(ctx context.Context, log *client.Client, name string, since time.Time, isPartial bool) (after uint64, err error) {
	s, err := log.ConsumerState(ctx, name)
	if err != nil {
		return 0, err
	}
	// Without such an event, the consumer continues after the newest one. Read that first, so that
	// an event that arrives between the two reads isn't skipped.
	q := oncelog.Query{Allowed: patternsOf(&s), Source: s.Source, Order: oncelog.ByIDDescending, Limit: 1}
	note := func(r *oncelog.Record) error {
		after = r.ID
		return nil
	}
	if err := cli.EachEvent(log.Events(ctx, q, oncelog.Linearizable), note); err != nil {
		return 0, err
	}
	q.Order, q.Since = oncelog.ByID, since
	err = cli.EachEvent(log.Events(ctx, q, oncelog.Linearizable), func(r *oncelog.Record) error {
		after = r.ID - 1
		return nil
	})
	if err != nil || isPartial {
		return after, err
	}
	q.Where = s.Where
	return after, log.CheckRemoved(ctx, q, oncelog.Linearizable)
}

// patternsOf returns the topics of a consumer.
func patternsOf(c *oncelog.Consumer) oncelog.TopicPatterns {
	if len(c.Topics) == 0 {
		return oncelog.TopicPatterns{"*"}
	}
	return c.Topics
}

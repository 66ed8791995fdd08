package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

// NewConsumersCommand returns the command "oncelog consumers".
func NewConsumersCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	cmd := cli.Parent(&cobra.Command{
		Use:   "consumers",
		Short: "Show and manage consumers",
		Long: `Show the consumers. The table shows how many events each consumer still has to
process, how long the oldest of these events has waited, how long ago an event
was last done, and how many events are dead letters or keep failing. If a
handler has postponed events, the table counts them too.

To create a consumer, run "oncelog consume".`,
		Example: `  oncelog consumers
  oncelog consumers show mailer
  oncelog consumers seek mailer 40000
  oncelog consumers dead mailer`,
	}, newConsumersShow(c), newConsumersSeek(c), newConsumersDead(c), newConsumersRemove(c),
		newConsumersPause(c), newConsumersResume(c))
	return q.Command(cmd, func(ctx context.Context, log *client.Client, _ []string) error {
		consumers, err := log.Consumers(ctx)
		if err != nil {
			return err
		}
		return showConsumers(c, q.Output, consumers)
	})
}

func showConsumers(c *console.Console, output string, consumers []oncelog.Consumer) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(consumers))
	}
	if len(consumers) == 0 {
		c.Print(`There are no consumers. "oncelog consume NAME" creates one.`)
		return nil
	}
	// The column of postponed events would leave little room for the topics, so it's only there if it's needed.
	anyPostponed := slices.ContainsFunc(consumers, func(s oncelog.Consumer) bool { return s.Postponed > 0 })
	row := func(cells ...any) []any {
		if anyPostponed {
			return cells
		}
		return slices.Delete(cells, len(cells)-2, len(cells)-1)
	}
	t := c.NewTable(row("name", "to do", "oldest", "last done", "dead", "failing", "postponed", "topics")...)
	for i := range consumers {
		s := &consumers[i]
		t.AppendRow(row(
			s.Name, lagText(s.Lag), waitText(s.Oldest), agoText(s.LastDone),
			alarming(c, s.Dead), alarming(c, s.Failing), console.Number(s.Postponed).String(), topicsText(s.Topics),
		))
	}
	t.Render()
	for i := range consumers {
		if s := &consumers[i]; !s.NextDue.IsZero() {
			c.Print("%s", c.Wrap(fmt.Sprintf("The next event of %s is due at %s.", s.Name, dueText(s))))
		}
		printStuck(c, &consumers[i])
	}
	return nil
}

// alarming returns a number that should be 0.
func alarming(c *console.Console, n int) console.Painted {
	if n == 0 {
		return "0"
	}
	return c.Paint(console.Orange, console.Number(n).String())
}

// printStuck prints why a consumer makes no progress.
func printStuck(c *console.Console, s *oncelog.Consumer) {
	var text string
	switch {
	case s.Blocked == oncelog.BlockedByRetention:
		text = s.Name + " is blocked, because retention has removed events that it hadn't processed. " +
			"To restart it at the oldest event that is left, run:"
		c.Print("%s\n  oncelog consumers seek %s 0", c.Paint(console.Orange, c.Wrap(text)), s.Name)
		return
	case s.Blocked != "":
		text = s.Name + " delivers no events: " + s.Blocked
	case !s.PausedAt.IsZero():
		text = fmt.Sprintf("%s has been paused for %s. To continue, run:", s.Name, waitText(s.PausedAt))
		c.Print("%s\n  oncelog consumers resume %s", c.Paint(console.Orange, c.Wrap(text)), s.Name)
		return
	case s.Stuck != 0:
		text = fmt.Sprintf("%s is stuck: event %d has been failing for minutes, with %s held up",
			s.Name, s.Stuck, english.Count(s.Waiting, "event"))
	default:
		return
	}
	c.Print("%s", c.Paint(console.Orange, c.Wrap(text)))
}

// lagText returns how many events a consumer still has to process. Nodes count up to
// [oncelog.MaxLag].
func lagText(lag uint64) string {
	if lag >= oncelog.MaxLag {
		return console.Number(oncelog.MaxLag).String() + "+"
	}
	return console.Number(lag).String()
}

// lagEvents is lagText with its noun.
func lagEvents(lag uint64) string {
	if lag == 1 {
		return "1 event"
	}
	return lagText(lag) + " events"
}

// hasWork reports whether a consumer may have events to do, now or after its delay. Postponed events don't count.
func hasWork(s *oncelog.Consumer) bool { return s.Lag > 0 || s.LagIsPartial || hasDelayed(s) }

// hasDelayed reports whether events may be waiting for a consumer's delay. NextDue can also be a postponed event's date.
func hasDelayed(s *oncelog.Consumer) bool { return s.Delay > 0 && !s.NextDue.IsZero() }

// workText names these events. Nodes don't count events that aren't due.
func workText(s *oncelog.Consumer) string {
	switch {
	case s.LagIsPartial:
		return "uncounted events"
	case !hasDelayed(s):
		return lagEvents(s.Lag)
	case s.Lag == 0:
		return "delayed events"
	}
	return lagEvents(s.Lag) + " and further delayed events"
}

func dueText(s *oncelog.Consumer) string { return s.NextDue.UTC().Format(time.RFC3339) }

// waitText returns how long an event has waited, or "-" if there is none.
func waitText(since time.Time) string {
	if since.IsZero() {
		return "-"
	}
	waited := max(time.Since(since), time.Second)
	if waited >= time.Hour {
		return flagtype.DurationText(waited.Truncate(time.Minute))
	}
	return flagtype.DurationText(waited.Truncate(time.Second))
}

// agoText returns how long ago a time was, or "-" if it's unknown.
func agoText(at time.Time) string {
	if at.IsZero() {
		return "-"
	}
	return waitText(at) + " ago"
}

// isLimited reports whether events become dead letters after a number of attempts.
func isLimited(attempts int) bool { return attempts > 0 && attempts <= oncelog.MaxAttempts }

func topicsText(topics oncelog.TopicPatterns) string {
	return cmp.Or(strings.Join(topics, " "), "*")
}

func newConsumersShow(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	return consumerCommand(&q, &cobra.Command{
		Use:   "show NAME",
		Short: "Show a consumer, its workers, and the events that keep failing",
		Args:  cli.MaxArgs(1),
	}, func(ctx context.Context, log *client.Client, name string, _ []string) error {
		s, err := log.ConsumerState(printingWarnings(ctx, c), name)
		if err != nil {
			return err
		}
		return showConsumer(c, q.Output, &s)
	})
}

func showConsumer(c *console.Console, output string, s *oncelog.Consumer) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(wire.WithClaims(*s)))
	}
	t := c.NewTable()
	t.AppendRow([]any{"name", s.Name})
	definitions.ShowConsumer(&s.ConsumerSettings, func(label, text string) { t.AppendRow([]any{label, text}) })
	t.AppendRow([]any{"done up to", s.Done})
	t.AppendRow([]any{"to do", lagText(s.Lag)})
	t.AppendRow([]any{"oldest", waitText(s.Oldest)})
	if s.Postponed > 0 {
		t.AppendRow([]any{"postponed", console.Number(s.Postponed)})
	}
	if !s.NextDue.IsZero() {
		t.AppendRow([]any{"next due", dueText(s)})
	}
	t.AppendRow([]any{"last done", agoText(s.LastDone)})
	t.AppendRow([]any{"dead letters", console.Number(s.Dead)})
	t.AppendRow([]any{"failing", console.Number(s.Failing)})
	t.Render()
	printStuck(c, s)
	printClaims(c, s)
	printFailures(c, s)
	return nil
}

// printClaims shows which workers have events of a consumer.
func printClaims(c *console.Console, s *oncelog.Consumer) {
	switch {
	case len(s.Claims) == 0 && s.Asked.IsZero():
		c.Print("\nNo worker has asked for events in the last minute.")
		return
	case len(s.Claims) == 0: // The worker may be waiting for new events, or for the next attempt.
		c.Print("\nNo worker is processing events. A worker last asked for events %s ago.", waitText(s.Asked))
		return
	}
	c.Print("")
	t := c.NewTable("claim", "lanes", "up to", "lease", "worker")
	for _, claim := range claimsByWorker(s.Claims) {
		left := "expired"
		if claim.Left > 0 {
			left = flagtype.DurationText(claim.Left.Round(time.Second))
		}
		t.AppendRow([]any{claim.Claim, len(claim.Lanes), claim.Through, left, claim.Member})
	}
	t.Render()
}

// claimsByWorker joins the claims of each worker into one, with the newest number and position, all
// lanes, and the lease that ends first.
func claimsByWorker(claims []oncelog.ConsumerClaim) (joined []oncelog.ConsumerClaim) {
	for _, claim := range claims {
		claim.Member = wire.WorkerOf(claim.Member)
		i := slices.IndexFunc(joined, func(c oncelog.ConsumerClaim) bool { return c.Member == claim.Member })
		if i < 0 {
			joined = append(joined, claim)
			continue
		}
		all := &joined[i]
		all.Claim = max(all.Claim, claim.Claim)
		all.Lanes = slices.Concat(all.Lanes, claim.Lanes)
		all.Through = max(all.Through, claim.Through)
		all.Left = min(all.Left, claim.Left)
	}
	return joined
}

// printFailures shows which events of a consumer keep failing, and why.
func printFailures(c *console.Console, s *oncelog.Consumer) {
	if len(s.Failures) == 0 {
		return
	}
	which := "These events keep failing"
	if s.Failing == 1 {
		which = "This event keeps failing"
	} else if s.Failing > len(s.Failures) {
		which = fmt.Sprintf("%s events keep failing. These are the first %d",
			console.Number(s.Failing), len(s.Failures))
	}
	if !slices.ContainsFunc(s.Failures, func(f oncelog.FailingEvent) bool { return f.Attempts > 0 }) {
		which = "These retried or postponed events are waiting for a worker"
	}
	c.Print("\n%s:\n", which)
	t := c.NewTable("id", "attempts", "next attempt", "holds up", "reason")
	for _, f := range s.Failures {
		next := "now"
		if f.Left > 0 {
			next = "in " + flagtype.DurationText(max(f.Left.Round(time.Second), time.Second))
		}
		t.AppendRow([]any{f.ID, f.Attempts, next, console.Number(f.Waiting), cli.Shorten([]byte(f.Reason))})
	}
	t.Render()
	if s.Waiting > 0 {
		c.Print("\n%s", c.Wrap("An event holds up all later events in its lane, including those with other keys."))
	}
	c.Print("\nTo skip one, run \"oncelog consumers dead remove %s ID\".", s.Name)
}

// consumerCommand is command for a consumer, whose name is the first argument. ask gets the others.
func consumerCommand(
	q *cli.ClientOptions, cmd *cobra.Command, ask func(context.Context, *client.Client, string, []string) error,
) *cobra.Command {
	cmd.ValidArgsFunction = completeConsumer(&q.Targets)
	return q.Command(cmd, func(ctx context.Context, log *client.Client, args []string) error {
		name, err := consumerName(args)
		if err != nil {
			return err
		}
		return ask(ctx, log, name, args[1:])
	})
}

// consumerName returns the name of a consumer, which is the first argument.
func consumerName(args []string) (string, error) {
	if len(args) == 0 {
		return "", cli.Usagef(`give the consumer's name: "oncelog consumers" shows it`)
	}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](oncelog.CheckConsumerName(args[0])); ok {
		return "", cli.Usagef("%s", invalid.Fields[0].Detail)
	}
	return args[0], nil
}

// completeConsumer completes the name of a consumer, which is the first argument.
func completeConsumer(t *cli.Targets) cobra.CompletionFunc {
	return cli.OnlyFirst(cli.Completion(t, func(ctx context.Context, log *client.Client) ([]string, error) {
		consumers, err := log.Consumers(ctx)
		return cli.NamesOf(consumers, func(s oncelog.Consumer) string { return s.Name }), err
	}), cobra.ShellCompDirectiveDefault)
}

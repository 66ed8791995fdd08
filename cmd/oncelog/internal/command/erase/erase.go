package erase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
)

// eraseOptions are the flags and arguments of erase.
type eraseOptions struct {
	cli.ClientOptions
	Selection
	// erasure has the positions in the arguments, and later the positions that the selectors match.
	erasure      oncelog.Erasure
	wait, meters bool
	// keys has the events for the JSON of a dry run, and rows has what --meters forgets.
	keys []erasedKey
	rows []meterRows
	// activity is only collected for --meters.
	activity activity
	// reasonsLeft has the consumers for whose sake --meters leaves the remains of removed events alone.
	reasonsLeft []string
}

// erasedKey is what to keep of an event, to erase it again after a restore.
type erasedKey struct {
	ID      uint64 `json:"id"`
	Topic   string `json:"topic"`
	EventID string `json:"event_id"`
}

// NewCommand returns the command "oncelog erase".
func NewCommand(c *console.Console) *cobra.Command {
	var o eraseOptions
	cmd := &cobra.Command{
		Use:   "erase [ID...]",
		Short: "Permanently erase events from the files of all nodes",
		Long: `Permanently erase events from the files of all nodes.

Give the positions of the events, such as 7 or 32-34, or select them as in
"oncelog events". The command shows what it would erase, and asks. Without a
terminal, it needs --yes. Even with --yes, it rejects a selection that looks
like a mistake.

An event's payload, event_id and source are erased. Its position stays, and a
retry of the event is still a duplicate. Older backups and the copies that
readers made still contain it, so change any password that was published.

Meters keep their rows, unless you add --meters. That also resets the totals
and credit in these rows, and frees what open holds reserve there.`,
		Example: `  oncelog erase 40061 --wait
  oncelog erase --topic signup --where user.id=8812 --dry-run
  oncelog erase --topic signup --where user.id=8812 --reason 'ticket 4711'
  oncelog erase --where customer=acme --meters --wait
  oncelog erase --expired`,
		Args:    cobra.ArbitraryArgs,
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.complete(args, cmd.Flags().Changed); err != nil {
				return err
			}
			return o.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
				return o.erase(ctx, c, log)
			})
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	flags := cmd.Flags()
	o.ClientOptions.Declare(flags)
	o.Selection.Declare(flags)
	flags.BoolVar(&o.erasure.Expired, "expired", false,
		"purge what the files still contain of events that retention has removed")
	flags.BoolVar(&o.erasure.Refused, "refused", false, "purge the payloads of all holds and refused events, too")
	flags.BoolVar(&o.meters, "meters", false,
		"also forget the rows that --where selects, in every meter that groups by its fields; implies --refused and --expired")
	flags.StringVar(&o.erasure.Reason, "reason", "", cli.ReasonHelp)
	flags.BoolVar(&o.wait, "wait", false, "wait until no node's files contain the events")
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

// complete checks the arguments and flags.
func (o *eraseOptions) complete(args []string, changed func(string) bool) error {
	if err := o.Complete(args, changed); err != nil {
		return err
	}
	o.erasure.IDs = o.Positions
	switch {
	case o.Selects && o.erasure.Expired:
		return cli.Usagef("--expired applies to all topics, so it can't have selectors such as --topic")
	case !o.Selects && len(args) == 0 && !o.erasure.Expired && !o.erasure.Refused:
		return ErrNoSelection
	}
	if err := (&oncelog.Erasure{Expired: true, Reason: o.erasure.Reason}).Validate(); err != nil {
		return cli.Usagef("--reason: %w", err)
	}
	if o.meters {
		return o.checkMeters(changed)
	}
	return nil
}

func (o *eraseOptions) erase(ctx context.Context, c *console.Console, log *client.Client) error {
	// Get the log's id before the positions. If the log is restored in between, the nodes then don't
	// erase the other events that have these positions now.
	o.erasure.Log = o.Query.Log
	if o.erasure.Log == "" {
		cluster, err := log.Cluster(ctx)
		if err != nil {
			return err
		}
		o.erasure.Log = cluster.ID
		if cluster.ID == "" {
			return errors.New("the node isn't in a cluster yet")
		}
	}
	if err := o.preview(o.StartWarning(ctx, c), c, log); err != nil {
		return err
	}
	if o.meters { // Retention may have removed events during the preview, so this comes after it.
		if err := o.includeRemains(ctx, log); err != nil {
			return err
		}
	}
	if o.DryRun {
		o.SayIfDoubtful(c)
		for _, sentence := range o.activity.sentences(time.Now()) {
			c.Say("%s", sentence)
		}
		return o.showDryRun(c)
	}
	erased, err := o.confirmAndErase(ctx, c, log)
	if err != nil {
		return err
	}
	erased.ReasonsLeft = append(erased.ReasonsLeft, o.reasonsLeft...)
	sayWhatIsLeft(c, erased.ReasonsLeft)
	if o.wait {
		if err := cli.AwaitPurge(ctx, c, log, erased.Pending); err != nil {
			return fmt.Errorf("erased %s, but files may still contain them: %w", o.subject(erased.Count), err)
		}
		erased.Pending = nil
	}
	switch {
	case o.Output == cli.OutputJSON && o.meters:
		return console.WriteJSON(c.Out, map[string]any{
			"erased": erased.Count, "pending": append([]string{}, erased.Pending...), "meters": append([]meterRows{}, o.rows...),
			"reasons_left": append([]string{}, erased.ReasonsLeft...),
		})
	case o.Output == cli.OutputJSON:
		return c.PrintJSON(wire.Encode(erased))
	default:
		c.Print("%s", c.Wrap("erased "+o.subject(erased.Count)))
	}
	cli.SayPending(c, erased.Pending, "are still purging their files")
	return nil
}

func (o *eraseOptions) confirmAndErase(
	ctx context.Context, c *console.Console, log *client.Client,
) (erased oncelog.Erased, err error) {
	// Forgetting rows purges the refused events, too.
	o.erasure.Refused = o.erasure.Refused || o.meters && len(o.rows) == 0
	hasEvents := len(o.erasure.IDs) > 0 || o.erasure.Expired || o.erasure.Refused
	if !hasEvents && !o.meters {
		// An earlier run may have erased the events, and still be pending.
		all, err := log.Erasures(ctx)
		return oncelog.Erased{Pending: all.Pending}, err
	}
	warning := []string{"This permanently erases " + o.subject(uint64(len(o.erasure.IDs))) + "."}
	warning = append(warning, o.activity.sentences(time.Now())...)
	if err := o.Confirm(ctx, c, strings.Join(warning, " ")); err != nil {
		return erased, err
	}
	if hasEvents {
		erased, err = eraseAll(ctx, c, log, o.erasure, o.Timeout)
		if err != nil {
			return erased, err
		}
	}
	if len(o.rows) > 0 {
		erased.Pending, err = o.forgetRows(ctx, log)
	}
	return erased, err
}

// subject describes what the erasure covers, with this number of events.
func (o *eraseOptions) subject(events uint64) string {
	var parts []string
	if events > 0 || o.meters || !o.erasure.Expired && !o.erasure.Refused {
		parts = append(parts, english.Count(events, "event"))
	}
	if o.meters {
		parts = append(parts, o.rowsText())
	} else if o.erasure.Refused {
		parts = append(parts, "the payloads of all holds and refused events")
	}
	if o.erasure.Expired {
		parts = append(parts, "the remains of all events that retention has removed")
	}
	return strings.Join(parts, " and ")
}

func (o *eraseOptions) showDryRun(c *console.Console) error {
	if o.Output != cli.OutputJSON {
		c.Print("would erase %s", o.subject(uint64(len(o.erasure.IDs))))
		return nil
	}
	return console.WriteJSON(c.Out, map[string]any{
		"dry_run": true, "ids": append([]uint64{}, o.erasure.IDs...), "events": append([]erasedKey{}, o.keys...),
		"expired": o.erasure.Expired, "refused": o.erasure.Refused || o.meters, "log": o.erasure.Log,
		"meters": append([]meterRows{}, o.rows...),
	})
}

// preview shows the events, and finds their positions if there are selectors. Only a dry run shows
// more than a screenful.
func (o *eraseOptions) preview(ctx context.Context, c *console.Console, log *client.Client) (err error) {
	out := cli.NewRecordRows(cli.ForPreview(c, o.Output), cli.OutputTable)
	shown := cli.Screenful
	if o.DryRun && (o.Output != cli.OutputJSON || !o.Selects) { // JSON needs the key of each position
		shown = oncelog.MaxErased
	}
	topics := make(map[string]bool)
	note := func(r *oncelog.Record) {
		topics[r.Topic] = true
		if o.meters && r.ProcessedAt.After(o.activity.latest) {
			o.activity.latest = r.ProcessedAt
		}
		if o.DryRun {
			o.keys = append(o.keys, erasedKey{r.ID, r.Topic, r.EventID})
		}
	}
	if o.Selects {
		told := time.Now()
		events := log.Events(ctx, cli.WhatIsLeft(o.Query), oncelog.Linearizable)
		err = cli.EachEvent(o.WhileSearching(c, events), func(r *oncelog.Record) error {
			if err := o.CheckWarnings(); err != nil {
				return err
			}
			note(r)
			o.erasure.IDs = append(o.erasure.IDs, r.ID)
			if time.Since(told) >= cli.ProgressInterval {
				told = time.Now()
				c.Say("found %s up to position %s", english.Count(len(o.erasure.IDs), "event"), console.Number(r.ID))
			}
			if len(o.erasure.IDs) > shown {
				return nil
			}
			return out.AddRecord(r)
		})
		err = cmp.Or(o.Explain(err), o.CheckWarnings())
		// Whoever erases a refused event by its key wants its payload gone.
		isRefusal := func(w oncelog.Warning) bool { return w.Code == oncelog.WarnRefused }
		o.erasure.Refused = o.erasure.Refused || slices.ContainsFunc(o.Warner.Printed, isRefusal)
	} else {
		err = previewPositions(ctx, log, out, o.erasure.IDs, shown, note)
	}
	out.Flush()
	switch found := len(o.erasure.IDs); {
	case err != nil:
	case found > shown:
		c.Say("and %s more; --dry-run shows all", console.Number(found-shown))
	case found == 0 && o.Query.EventID != "" && !o.erasure.Refused:
		c.Say("no event matches; for the payload of a hold, add --refused, " +
			"and for the remains of events that retention has removed, use --expired")
	case found == 0 && o.Selects && !o.meters && !o.erasure.Refused:
		c.Say("no event matches; to purge the remains of events that retention has removed, use --expired")
	}
	if err != nil {
		return err
	}
	return o.previewMeters(ctx, c, log, topics)
}

// previewPositions shows the first events at sorted positions, and calls note with each.
func previewPositions(
	ctx context.Context, log *client.Client, out *cli.Rows, ids []uint64, shown int, note func(*oncelog.Record),
) error {
	if len(ids) == 0 {
		return nil
	}
	// A node would only reject the last of several requests.
	stats, err := log.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return err
	}
	if last := slices.Max(ids); last > stats.Unique {
		return fmt.Errorf("there is no event %d; the newest is event %d, and nothing was erased", last, stats.Unique)
	}
	for _, id := range ids[:min(len(ids), shown)] {
		switch r, err := log.Event(ctx, id); {
		case errors.Is(err, oncelog.ErrErased):
			out.AddRow(id, "", "", "(already erased)")
		case errors.Is(err, oncelog.ErrTrimmed):
			out.AddRow(id, "", "", "(removed by retention)")
		case err != nil:
			return err
		default:
			note(&r)
			_ = out.AddRecord(&r) // only JSON can fail
		}
	}
	return nil
}

// eraseAll sends an erasure with any number of positions, in several requests if necessary. A node may
// have to read a block for each position, so the requests shrink until they fit into the timeout.
func eraseAll(
	ctx context.Context, c *console.Console, log *client.Client, e oncelog.Erasure, timeout time.Duration,
) (total oncelog.Erased, err error) {
	all := e.IDs
	told := time.Now()
	advanced := time.Now()
	for done, size := 0, oncelog.MaxErasureIDs; ; {
		e.IDs = all[done:min(done+size, len(all))]
		erased, err := log.Erase(ctx, e)
		if len(e.IDs) > 1 && isOnlySlow(ctx, log, err) {
			size = len(e.IDs) / 2
			c.Say("a request took too long; continuing with %s at a time", english.Count(size, "event"))
			if errors.Is(err, oncelog.ErrOutcomeUnknown) {
				c.Say("if that request erased its events after all, the final count leaves them out")
			}
			continue
		}
		if err != nil && done > 0 {
			err = fmt.Errorf("the first %s are erased; repeat the command for the rest: %w",
				english.Count(done, "event"), err)
		}
		if err != nil {
			return total, err
		}
		total.Count += erased.Count
		total.Pending = erased.Pending
		total.ReasonsLeft = append(total.ReasonsLeft, erased.ReasonsLeft...)
		done += len(e.IDs)
		if done == len(all) {
			return total, nil
		}
		e.Expired = false
		e.Refused = false
		// Each request takes a place in the list of erasures, so they only stay small while they must. The time
		// includes failed requests, because the node has reused their work.
		if time.Since(advanced) < timeout/8 {
			size = min(2*size, oncelog.MaxErasureIDs)
		}
		advanced = time.Now()
		if time.Since(told) >= cli.ProgressInterval {
			told = time.Now()
			c.Say("erased %s of %s", console.Number(done), english.Count(len(all), "event"))
		}
	}
}

// isOnlySlow reports whether err means that a request ran out of time, although the cluster works.
func isOnlySlow(ctx context.Context, log *client.Client, err error) bool {
	if !mayBeTimeout(err) {
		return false
	}
	_, err = log.Erasures(ctx) // needs a majority too
	return err == nil
}

// mayBeTimeout reports whether a request may have failed because it took too long.
func mayBeTimeout(err error) bool {
	// The client retries many errors until its deadline, so only the response tells what went wrong.
	if problem, ok := errors.AsType[*wire.Problem](err); ok {
		return problem.Code == wire.CodeUnavailable || problem.Code == wire.CodeOutcomeUnknown ||
			problem.Status == http.StatusGatewayTimeout
	}
	return errors.Is(err, oncelog.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
}

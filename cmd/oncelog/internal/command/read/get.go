package read

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// NewGetCommand returns the command "oncelog get".
func NewGetCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var onlyJobs bool
	cmd := q.Command(&cobra.Command{
		Use:   "get ID | TOPIC EVENT_ID | TOPIC/EVENT_ID",
		Short: "Show one event",
		Long: `Show one event with its complete payload, and what each consumer has done with
it. In JSON, you get the event, or with --jobs, the consumers' states.

ID is the event's position in the log. You can also name the event by its topic
and event_id, or as "oncelog tail" prints them, with a slash. If one of them
starts with a dash, put -- before the topic.`,
		Example: `  oncelog get 40061
  oncelog get order A1
  oncelog get order/A1
  oncelog get order A1 --output json
  oncelog get order A1 --jobs --output json
  oncelog get -- order -A1`,
		Args:              cli.MaxArgs(2),
		ValidArgsFunction: cli.OnlyFirst(cli.Completion(&q.Targets, cli.TopicNames), cobra.ShellCompDirectiveNoFileComp),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		w, err := newWanted(args)
		if err != nil {
			return err
		}
		r, err := w.find(ctx, log)
		if err != nil {
			return err
		}
		if onlyJobs {
			return showOnlyJobs(ctx, c, q.Output, log, &r)
		}
		if err := showEvent(c, q.Output, &r); err != nil || q.Output == cli.OutputJSON {
			return err
		}
		appendJobs(ctx, c, log, &r)
		return nil
	})
	cmd.Flags().BoolVar(&onlyJobs, "jobs", false, "only show what each consumer has done with the event")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("%w; if it is the event_id, put -- before the topic", cli.FlagError(cmd, err))
	})
	return cmd
}

// wanted identifies an event by its id, by its path, or by its key if it has neither.
type wanted struct {
	id uint64
	// path is the topic and the event_id with a slash between them. Both may contain slashes too.
	path string
	key  oncelog.Key
}

func newWanted(args []string) (w wanted, err error) {
	switch len(args) {
	case 0:
		return w, cli.Usagef(`name an event, such as "oncelog get 40061" or "oncelog get order A1"`)
	case 1:
		if strings.Contains(args[0], "/") {
			return wanted{path: args[0]}, nil
		}
		w.id, err = strconv.ParseUint(args[0], 10, 64)
		if err != nil || w.id == 0 {
			return w, cli.Usagef("%q is not the id of an event; to name an event by its topic, add its event_id", args[0])
		}
		return w, nil
	}
	w.key = oncelog.Key{Topic: args[0], EventID: args[1]}
	if w.key.Topic == "" || w.key.EventID == "" {
		return w, cli.Usagef("the topic and the event_id must not be empty")
	}
	return w, nil
}

// find returns the event. If it doesn't exist, the error explains why.
func (w wanted) find(ctx context.Context, log *client.Client) (r oncelog.Record, err error) {
	switch {
	case w.id > 0:
		r, err = log.Event(ctx, w.id)
	case w.path != "":
		r, w.key, err = findPath(ctx, log, w.path)
	default:
		r, err = findKey(ctx, log, w.key)
	}
	switch {
	case mayHaveExpired(err):
		return r, fmt.Errorf("%s: %w", w, err)
	case errors.Is(err, oncelog.ErrTrimmed):
		return r, fmt.Errorf("retention removed %s", w)
	case errors.Is(err, oncelog.ErrNotFound):
		return r, w.explain(ctx, log)
	}
	return r, err
}

// mayHaveExpired reports whether an error leaves open if the event was ever stored.
func mayHaveExpired(err error) bool {
	gap, ok := errors.AsType[*oncelog.TrimmedError](err)
	return ok && !gap.KeyHorizon.IsZero()
}

// findKey is [client.Client.EventByKey], with an error of its own for an event that was refused, and for an unknown topic.
func findKey(ctx context.Context, log *client.Client, key oncelog.Key) (oncelog.Record, error) {
	var refusal, unknownTopic error
	ctx = client.OnWarning(ctx, func(w oncelog.Warning) {
		if w.Code == oncelog.WarnRefused {
			refusal = fmt.Errorf("%s isn't stored: %s", wanted{key: key}, w.Detail)
		}
		if w.Code == oncelog.WarnUnknownTopic {
			unknownTopic = errors.New(w.String())
		}
	})
	r, err := log.EventByKey(ctx, key)
	if errors.Is(err, oncelog.ErrNotFound) {
		return r, cmp.Or(refusal, unknownTopic, err)
	}
	return r, cmp.Or(refusal, err)
}

// findPath returns the event with a path, and its key. If there is no such event, the key is the
// most likely meaning of the path.
func findPath(ctx context.Context, log *client.Client, path string) (r oncelog.Record, key oncelog.Key, err error) {
	topics, err := log.Topics(ctx)
	if err != nil {
		return r, key, err
	}
	for _, topic := range topics {
		id, ok := strings.CutPrefix(path, topic.Topic+"/")
		if !ok {
			continue
		}
		key = oncelog.Key{Topic: topic.Topic, EventID: id}
		r, err = findKey(ctx, log, key)
		if !errors.Is(err, oncelog.ErrNotFound) && !mayHaveExpired(err) {
			return r, key, err
		}
	}
	if key.Topic != "" {
		return r, key, err
	}
	// A topic isn't listed if all its events were refused.
	key.Topic, key.EventID, _ = strings.Cut(path, "/")
	if key.Topic == "" {
		return r, key, oncelog.ErrNotFound
	}
	r, err = findKey(ctx, log, key)
	return r, key, err
}

// String describes the event in a sentence.
func (w wanted) String() string {
	if w.id > 0 {
		return fmt.Sprintf("event %d", w.id)
	}
	return fmt.Sprintf("event %q of the topic %q", w.key.EventID, w.key.Topic)
}

// explain returns an error with the reason why the event doesn't exist.
func (w wanted) explain(ctx context.Context, log *client.Client) error {
	topics, err := log.Topics(ctx)
	if err != nil {
		return fmt.Errorf("there is no %s", w)
	}
	if len(topics) == 0 {
		return errors.New(noEventsYet)
	}
	if w.id == 0 {
		return fmt.Errorf("there is no %s", w)
	}
	newest := uint64(0)
	for _, topic := range topics {
		newest = max(newest, topic.LastID)
	}
	return fmt.Errorf("there is no %s; the newest is event %d", w, newest)
}

// showEvent shows an event with its whole payload, whatever the width of the terminal is.
func showEvent(c *console.Console, output string, r *oncelog.Record) error {
	if output == cli.OutputJSON {
		_, err := c.Out.Write(append(wire.AppendRecord(nil, r), '\n'))
		return err
	}
	t := c.Unlimited().NewTable()
	t.AppendRow([]any{"id", r.ID})
	t.AppendRow([]any{"topic", r.Topic})
	t.AppendRow([]any{"event_id", r.EventID})
	t.AppendRow([]any{"timestamp", cli.TimeText(r.Timestamp)})
	t.AppendRow([]any{"source", r.Source})
	t.AppendRow([]any{"processed_at", cli.TimeText(r.ProcessedAt)})
	t.Render()
	var payload bytes.Buffer
	if err := json.Indent(&payload, r.Payload, "", "  "); err != nil {
		return err
	}
	c.Print("\n%s", payload.Bytes())
	return nil
}

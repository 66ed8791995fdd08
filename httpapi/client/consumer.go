package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/loglimit"
	"github.com/oncelog/oncelog/internal/sleep"
)

// Consumer is a durable consumer. The cluster keeps its position in the log, and any number of
// workers share its events. Each call of [Consumer.Run], and each loop over [Consumer.Claims], is a
// worker.
type Consumer struct {
	// Consumer is the state that [Client.Consumer] returned. It isn't updated.
	oncelog.Consumer
	// Warn, if set, gets each error that doesn't stop a worker, such as an [oncelog.ErrClaimLost],
	// and the reason if the consumer hands out no events. Set it before you start a worker.
	// Without it, workers use the logger of [WithLogger] or [slog.Default].
	Warn func(error)

	client *Client
}

// Delivery is an event that a worker has claimed.
type Delivery = oncelog.Delivery

// ConsumerOption changes how [Client.Consumer] treats an existing consumer.
type ConsumerOption func(*request)

// ChangeTopics allows topics, a source or conditions that select fewer events than before. The consumer then skips
// the other events, for all its workers.
func ChangeTopics() ConsumerOption { return func(r *request) { r.changesTopics = true } }

// Consumer returns the consumer with the given name, and creates it if it doesn't exist. If it
// exists, the call changes its settings and keeps its position. The key and the number of lanes
// can't change: the error is then an [oncelog.ErrFixed].
//
// If the consumer would no longer get all its events, the error is an [oncelog.ErrRefused], unless you
// pass [ChangeTopics]. To create and change nothing, use [Client.AwaitConsumer].
//
// If the consumer's events lack its key, the call logs a warning like a worker, or passes it to [OnWarning].
func (c *Client) Consumer(ctx context.Context, name string, s oncelog.ConsumerSettings, options ...ConsumerOption) (*Consumer, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	r := request{method: http.MethodPut, document: &s, reviewed: true}
	for _, o := range options {
		o(&r)
	}
	state, err := askConsumer(c.loggingWarnings(ctx), c, name, r, wire.Decode[oncelog.Consumer])
	if err != nil {
		return nil, err
	}
	return &Consumer{Consumer: state, client: c}, nil
}

// AwaitConsumer returns a consumer without creating or changing it. It waits until the consumer exists or ctx ends,
// even during an outage. Once a minute, it reports the wait to warn, which also becomes [Consumer.Warn]. If warn
// is nil, it logs the wait like a worker.
func (c *Client) AwaitConsumer(ctx context.Context, name string, warn func(error)) (*Consumer, error) {
	w := &worker{Consumer: &Consumer{Consumer: oncelog.Consumer{Name: name}, Warn: warn, client: c}}
	r := request{method: http.MethodGet, endless: true, lasting: true, reviewed: true, warn: w.warnOfRetries}
	var misses loglimit.Limiter
	for {
		state, err := askConsumer(c.loggingWarnings(ctx), c, name, r, wire.Decode[oncelog.Consumer])
		if err == nil {
			return &Consumer{Consumer: state, Warn: warn, client: c}, nil
		}
		if !errors.Is(err, oncelog.ErrNotFound) {
			return nil, err
		}
		if _, ok := misses.Allow(time.Minute); ok {
			w.warn(fmt.Errorf(`waiting for the consumer %s: check its name, or run "oncelog apply"`, name))
		}
		if !sleep.For(ctx, claimPause) {
			return nil, fmt.Errorf("%w: %w", ended(ctx), err)
		}
	}
}

// Consumers returns all consumers, sorted by name, without their claims.
func (c *Client) Consumers(ctx context.Context) ([]oncelog.Consumer, error) {
	return ask(ctx, c, request{method: http.MethodGet, path: "/consumers"}, wire.Decode[[]oncelog.Consumer])
}

// ConsumerState returns the current state of a consumer. If the consumer doesn't exist, the error
// is an [oncelog.ErrNotFound].
func (c *Client) ConsumerState(ctx context.Context, name string) (oncelog.Consumer, error) {
	return askConsumer(ctx, c, name, request{method: http.MethodGet, reviewed: true}, wire.Decode[oncelog.Consumer])
}

// SeekConsumer makes a consumer continue after the event with the given id, and ends all claims.
// With 0, the consumer starts with the oldest event, and with [oncelog.Newest], it gets only new
// events. It removes the dead letters that the consumer will deliver again.
func (c *Client) SeekConsumer(ctx context.Context, name string, after uint64) (oncelog.Consumer, error) {
	r := request{method: http.MethodPost, path: "/seek", document: wire.SeekTo(after)}
	return askConsumer(ctx, c, name, r, wire.Decode[oncelog.Consumer])
}

// askConsumer is ask for a request about a consumer, whose path begins after the consumer's name.
func askConsumer[T any](
	ctx context.Context, c *Client, name string, r request, decode func([]byte) (T, error),
) (answer T, err error) {
	if err := oncelog.CheckConsumerName(name); err != nil {
		return answer, err
	}
	r.path = "/consumers/" + url.PathEscape(name) + r.path
	return ask(ctx, c, r, decode)
}

// nothing decodes a response without a body.
func nothing([]byte) (none struct{}, err error) { return none, nil }

// RemoveConsumer removes a consumer with its position, its dead letters and its postponed events.
func (c *Client) RemoveConsumer(ctx context.Context, name string) error {
	_, err := askConsumer(ctx, c, name, request{method: http.MethodDelete}, nothing)
	return err
}

// DeadLetters yields the events that a consumer stopped retrying, in the order of the log.
func (c *Client) DeadLetters(ctx context.Context, name string) iter.Seq2[oncelog.DeadLetter, error] {
	const most = 100 // few, because each dead letter can have the largest payload
	return func(yield func(oncelog.DeadLetter, error) bool) {
		for after := uint64(0); ; {
			r := request{method: http.MethodGet, path: fmt.Sprintf("/dead?after=%d&limit=%d", after, most)}
			page, err := askConsumer(ctx, c, name, r, withDecoder(c, (*wire.Decoder).DeadLetters))
			if err != nil {
				yield(oncelog.DeadLetter{}, err)
				return
			}
			if len(page) == 0 {
				return
			}
			for _, letter := range page {
				if !yield(letter, nil) {
					return
				}
				after = letter.ID
			}
		}
	}
}

// Job returns what a consumer has done with the event at a position. The error is an [oncelog.ErrNotFound] if the consumer
// doesn't select that event.
func (c *Client) Job(ctx context.Context, name string, id uint64) (oncelog.Job, error) {
	r := request{method: http.MethodGet, path: "/events/" + strconv.FormatUint(id, 10)}
	return askConsumer(ctx, c, name, r, wire.Decode[oncelog.Job])
}

// RemoveAllDeadLetters removes a consumer's dead letters, and returns their number. The log keeps the events.
func (c *Client) RemoveAllDeadLetters(ctx context.Context, name string) (uint64, error) {
	removed, err := askConsumer(ctx, c, name, request{method: http.MethodDelete, path: "/dead"}, wire.Decode[wire.Removed])
	return removed.Count, err
}

// RemoveDeadLetter removes a dead letter, skips an event that keeps failing, or drops a postponed event. The log keeps
// the event.
func (c *Client) RemoveDeadLetter(ctx context.Context, name string, id uint64) error {
	r := request{method: http.MethodDelete, path: "/dead/" + strconv.FormatUint(id, 10)}
	_, err := askConsumer(ctx, c, name, r, nothing)
	return err
}

// PauseConsumer stops a consumer from delivering events. Running jobs finish, and workers keep waiting.
func (c *Client) PauseConsumer(ctx context.Context, name string) (oncelog.Consumer, error) {
	return askConsumer(ctx, c, name, request{method: http.MethodPost, path: "/pause"}, wire.Decode[oncelog.Consumer])
}

// ResumeConsumer ends a pause.
func (c *Client) ResumeConsumer(ctx context.Context, name string) (oncelog.Consumer, error) {
	return askConsumer(ctx, c, name, request{method: http.MethodPost, path: "/resume"}, wire.Decode[oncelog.Consumer])
}

// RetryDeadLetters gives dead letters back to a consumer's workers, with no attempt used, and returns their number.
// It takes up to [oncelog.MaxRetriedLetters] ids. A postponed event among them is delivered now, and any other id that
// isn't a dead letter is ignored. So is a letter whose event retention has removed.
func (c *Client) RetryDeadLetters(ctx context.Context, name string, ids ...uint64) (uint64, error) {
	if len(ids) == 0 {
		return 0, nil
	}
	retried, err := c.Retry(ctx, name, wire.Retry{IDs: ids})
	return retried.Count, err
}

// RetryAllDeadLetters is like [Client.RetryDeadLetters], for all of them.
func (c *Client) RetryAllDeadLetters(ctx context.Context, name string) (uint64, error) {
	retried, err := c.Retry(ctx, name, wire.Retry{All: true})
	return retried.Count, err
}

// Retry is like [Client.RetryDeadLetters], and also counts the letters whose events are gone.
func (c *Client) Retry(ctx context.Context, name string, which wire.Retry) (oncelog.Retried, error) {
	r := request{method: http.MethodPost, path: "/dead/retry", document: which}
	return askConsumer(ctx, c, name, r, wire.Decode[oncelog.Retried])
}

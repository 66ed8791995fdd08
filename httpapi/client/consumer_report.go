package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// reportFailure reports an event that failed or wasn't tried.
func (w *worker) reportFailure(onFailure func(Delivery, error), e *Delivery, err error) {
	w.reporting.Lock()
	defer w.reporting.Unlock()
	attempt, _ := errors.AsType[*oncelog.AttemptError](err)
	notTried := attempt != nil && attempt.Pause > 0
	if onFailure != nil {
		onFailure(*e, err)
		return
	}
	if w.Warn != nil {
		what := fmt.Sprintf("the consumer %s failed at event %d (%s %s), attempt %d",
			w.Name, e.ID, e.Topic, e.EventID, e.Attempt)
		if notTried {
			what = fmt.Sprintf("the consumer %s takes no events for %s, and event %d was not tried",
				w.Name, attempt.Pause, e.ID)
		}
		w.Warn(fmt.Errorf("%s: %w", what, err))
		return
	}
	logger := w.logger().With("consumer", w.Name,
		"id", e.ID, "topic", e.Topic, "event_id", e.EventID, "attempt", e.Attempt, "error", err)
	if notTried {
		logger.Warn("an event was not tried, and the worker pauses")
	} else {
		logger.Warn("an event has failed")
	}
}

func (w *worker) logger() *slog.Logger { return cmp.Or(w.client.logger, slog.Default()) }

// warn reports an error after which the worker continues.
func (w *worker) warn(err error) {
	w.reporting.Lock()
	defer w.reporting.Unlock()
	if w.Warn != nil {
		w.Warn(err)
		return
	}
	w.logger().Warn("a worker continues after an error", "consumer", w.Name, "error", err)
}

// reportPanic logs a handler's panic, and returns the attempt's error. Call it before the stack is unwound.
func (w *worker) reportPanic(e *Delivery, value any) error {
	w.logger().Error("a handler has panicked", "consumer", w.Name, "id", e.ID, "topic", e.Topic, "event_id", e.EventID,
		"panic", fmt.Sprint(value), "stack", string(debug.Stack()))
	// The value isn't wrapped, because an error such as oncelog.NotTried would keep the attempt from counting.
	return fmt.Errorf("panic: %v", value)
}

// warnOfRetries reports a request that failed and is retried, but at most once a minute, because a
// single broken node can make every third request fail.
func (w *worker) warnOfRetries(err error) {
	if _, ok := w.retried.Allow(time.Minute); ok {
		w.warn(fmt.Errorf("a request of the consumer %s failed, and is retried: %w", w.Name, err))
	}
}

// warnOf reports once why the consumer hands out no events.
func (w *worker) warnOf(blocked string) {
	if blocked != "" && blocked != w.blocked {
		w.warn(fmt.Errorf("the consumer %s hands out no events: %s", w.Name, blocked))
	}
	w.blocked = blocked
}

// warnOfTopics reports each change of the consumer's topics, source or conditions once. selection is
// the Selection of the latest [wire.Claimed], which changes with them.
func (w *worker) warnOfTopics(ctx context.Context, selection string) {
	const patience = 5 * time.Second // short, because claimed events wait for this
	if selection == "" || selection == w.known.Selection {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	state, err := w.client.ConsumerState(ctx, w.Name)
	if err != nil {
		return // The next claim has the selection too.
	}
	before, now := selectionText(&w.known), selectionText(&state)
	w.known = state
	if now != before {
		w.warn(fmt.Errorf("the consumer %s has new topics: %s (before: %s)", w.Name, now, before))
	}
}

// selectionText returns the topics of a consumer, with its source and conditions.
func selectionText(c *oncelog.Consumer) string {
	text := strings.Join(c.Topics, ", ")
	if c.Source != "" {
		text += ", from the source " + c.Source
	}
	if len(c.Where) > 0 {
		text += ", where " + strings.Join(c.Where, ", ")
	}
	return text
}

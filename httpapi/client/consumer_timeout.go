package client

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrHandlerTimeout means that a handler has run for longer than its [HandlerTimeout].
var ErrHandlerTimeout = errors.New("the handler exceeded its time limit")

// HandlerTimeout limits each call of the handler. After that time, the handler's context ends, and the attempt has failed
// with an [ErrHandlerTimeout], whatever the handler returns. By default, and with 0, there is no limit.
//
// If the handler hasn't returned two seconds later, Run abandons it and continues. An abandoned handler keeps its
// goroutine, and can overlap with later events of its key.
func HandlerTimeout(d time.Duration) RunOption { return func(s *runSettings) { s.timeout = max(d, 0) } }

// abandonAfter is how long a handler keeps its lane after its time limit, so that it can clean up.
const abandonAfter = 2 * time.Second

// callInTime is [dispatcher.call] with the time limit.
func (d *dispatcher) callInTime(ctx context.Context, e *Delivery) error {
	if d.timeout == 0 {
		return d.call(ctx, e)
	}
	late := fmt.Errorf("%w of %s", ErrHandlerTimeout, d.timeout)
	// ctx also ends if the claim is lost, which doesn't shorten the wait.
	abandon := time.Now().Add(d.timeout).Add(abandonAfter)
	ctx, cancel := context.WithTimeoutCause(ctx, d.timeout, late)
	defer cancel()
	returned := make(chan error, 1)
	go func() {
		err := errGone
		defer func() { returned <- err }()
		err = d.call(ctx, e)
	}()
	select {
	case err := <-returned:
		if deadline, _ := ctx.Deadline(); time.Now().Before(deadline) {
			return err
		}
		return late
	case <-time.After(time.Until(abandon)):
		return fmt.Errorf("%w, and is still running", late)
	}
}

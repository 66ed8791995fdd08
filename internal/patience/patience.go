// Package patience limits work that only serves a reader's later requests, so that the current one still succeeds.
package patience

import (
	"context"
	"errors"
	"time"
)

type key struct{}

// With notes how long a reader waits for its next result. Unlike a deadline, that doesn't limit the whole request.
func With(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, key{}, d)
}

// IsShort reports whether the reader has no time to spare, because even a step that can't be interrupted could take too long.
func IsShort(ctx context.Context) bool {
	d, isLimited := ctx.Value(key{}).(time.Duration)
	return isLimited && d < time.Second
}

// errSpent differs from [context.DeadlineExceeded], after which a filtered search continues until it has made progress.
var errSpent = errors.New("the spare time is up")

// Spare returns a context that ends after a quarter of the reader's patience, or of the time until ctx's deadline.
func Spare(ctx context.Context) (context.Context, context.CancelFunc) {
	d, isLimited := ctx.Value(key{}).(time.Duration)
	if deadline, ok := ctx.Deadline(); ok {
		d, isLimited = time.Until(deadline), true
	}
	if !isLimited {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, d/4, errSpent)
}

// Package resume has what the places for backups share with their callers: which failures are worth waiting
// for, and how a slow call shows that it doesn't hang.
package resume

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// Patience is how long a transfer waits for the end of an outage.
	Patience = 5 * time.Minute
	// shortPatience applies to all other failures, most of which only a person can fix.
	shortPatience = 2 * time.Second

	shortestPause = 100 * time.Millisecond
	longestPause  = 10 * time.Second

	// slowestRate is the slowest link that must work, in bytes per second.
	slowestRate = 128 << 10
)

// TimeToSend returns how long the slowest link needs for a number of bytes.
func TimeToSend(bytes int) time.Duration { return time.Duration(bytes) * time.Second / slowestRate }

// Getter is a place that can open a file in the middle.
type Getter interface {
	GetFrom(ctx context.Context, name string, offset int64) (io.ReadCloser, error)
}

// Skip moves a file that was just opened to an offset. If the file can't seek, Skip reads up to there.
func Skip(ctx context.Context, file io.Reader, offset int64) error {
	if seeker, ok := file.(io.Seeker); ok && offset > 0 {
		_, err := seeker.Seek(offset, io.SeekStart)
		return err
	}
	const step = 1 << 20
	for left := offset; left > 0; left -= step {
		if _, err := io.CopyN(io.Discard, file, min(left, step)); err != nil {
			return err
		}
		KeepAlive(ctx, 0)
	}
	return nil
}

type outageError struct{ error }

func (e outageError) Unwrap() error { return e.error }

// Outage marks a failure that usually ends by itself, such as a 503 or a broken connection.
func Outage(err error) error { return outageError{err} }

// Backoff paces the attempts at one step of a transfer. The zero value is ready to use.
type Backoff struct{ firstFailure time.Time }

// Wait pauses after a failed attempt, and reports whether another one should follow.
func (b *Backoff) Wait(ctx context.Context, failure error) bool {
	if b.firstFailure.IsZero() {
		b.firstFailure = time.Now()
	}
	patience := shortPatience
	if _, ok := errors.AsType[outageError](failure); ok {
		patience = Patience
	}
	waited := time.Since(b.firstFailure)
	if waited >= patience {
		return false
	}
	return sleep.For(ctx, min(shortestPause+waited/2, longestPause))
}

type watchdogKey struct{}

// WithWatchdog returns a context for a call of a place, in which [KeepAlive] calls extend.
func WithWatchdog(ctx context.Context, extend func(time.Duration)) context.Context {
	return context.WithValue(ctx, watchdogKey{}, extend)
}

// KeepAlive tells the caller's watchdog, if there is one, that the call doesn't hang, and how much longer than
// usual its next step may take.
func KeepAlive(ctx context.Context, extra time.Duration) {
	if extend, ok := ctx.Value(watchdogKey{}).(func(time.Duration)); ok {
		extend(extra)
	}
}

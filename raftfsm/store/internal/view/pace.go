package view

import "context"

// Pace calls step when a scan may use a core, and returns its error. If ctx ends before that, it
// returns the cause.
type Pace func(ctx context.Context, step func() error) error

// Unpaced is the [Pace] that never waits.
func Unpaced(_ context.Context, step func() error) error { return step() }

package archive

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/oncelog/oncelog/node/internal/resume"
	"github.com/oncelog/oncelog/node/place"
)

const (
	// stallTimeout is how long a call may make no progress.
	stallTimeout = 30 * time.Second
	// A place reads ahead, and then needs time to send those bytes. It gets up to maxStall for that.
	maxStall = 5 * time.Minute
	// After maxCalls calls without any response, only one begins per probeInterval. The calls on a dead mount
	// may never return, so only a new call can find out that the directory was mounted again.
	maxCalls      = 64
	probeInterval = 5 * time.Minute
	// maxBlocked bounds the goroutines and threads that hanging mounts can block.
	maxBlocked = 512
)

var (
	errStalled = resume.Outage(errors.New("the place doesn't respond"))
	errBlocked = errors.New("too many calls of the place have never returned; fix its mount, and restart this node")
)

// watched is a place whose calls return once they stall or their context ends. The place's own calls may not,
// because nothing interrupts a system call on a hanging network file system.
type watched struct {
	place.Place
	// mu guards the fields below.
	mu sync.Mutex
	// running counts the calls that haven't returned, and unanswered those that began after the last return.
	running, unanswered int
	lastBegun           time.Time
}

func watch(p place.Place) *watched { return &watched{Place: p} }

// admit counts a new call, unless too many hang.
func (w *watched) admit() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running >= maxBlocked {
		return errBlocked
	}
	if w.unanswered >= maxCalls && time.Since(w.lastBegun) < probeInterval {
		return errStalled
	}
	w.running++
	w.unanswered++
	w.lastBegun = time.Now()
	return nil
}

func (w *watched) noteReturn() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	w.unanswered = 0
}

// call is one call of a place.
type call struct {
	ctx context.Context
	// mu guards the deadline, and is held during each step.
	mu       sync.Mutex
	deadline time.Time
	timer    *time.Timer
}

// step runs code that uses the caller's memory, unless the caller has timed out. do returns how many bytes the
// place must now send. A step counts as progress.
func (c *call) step(do func() int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	c.timer.Stop() // a slow caller isn't the place's fault
	sending := resume.TimeToSend(do())
	left := min(max(time.Until(c.deadline), stallTimeout)+sending, maxStall)
	c.deadline = time.Now().Add(left)
	c.timer.Reset(left)
	return nil
}

// extend counts as progress, and gives the place extra time for its next step.
func (c *call) extend(extra time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() == nil {
		c.timer.Reset(stallTimeout + extra)
	}
}

// run calls do in a goroutine, which it abandons if that stalls. No step runs after run has returned.
func (w *watched) run(ctx context.Context, do func(*call) error) error {
	if err := w.admit(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	c := &call{timer: time.AfterFunc(stallTimeout, func() { cancel(errStalled) })}
	c.ctx = resume.WithWatchdog(ctx, c.extend)
	defer func() {
		cancel(nil)
		c.mu.Lock() // waits for a step in progress
		defer c.mu.Unlock()
		c.timer.Stop()
	}()
	done := make(chan error, 1)
	go func() {
		err := do(c)
		w.noteReturn()
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil && ctx.Err() != nil {
			return context.Cause(ctx) // the place only knows that it was canceled
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (w *watched) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	return w.run(ctx, func(c *call) error {
		return putIfMarked(c.ctx, w.Place, name, readerFunc(func(p []byte) (n int, err error) {
			read := func() int {
				n, err = content.Read(p)
				return n
			}
			if abandoned := c.step(read); abandoned != nil {
				return 0, abandoned
			}
			return n, err
		}), size)
	})
}

func (w *watched) Stat(ctx context.Context, name string) (place.File, error) {
	var f place.File
	err := w.run(ctx, func(c *call) (err error) {
		f, err = w.Place.Stat(c.ctx, name)
		return err
	})
	if err != nil {
		return place.File{}, err // an abandoned call may still write to f
	}
	return f, nil
}

func (w *watched) List(ctx context.Context, folder string, visit func(place.File)) error {
	return w.run(ctx, func(c *call) error {
		err := w.Place.List(c.ctx, folder, func(f place.File) {
			_ = c.step(func() int {
				visit(f)
				return 0
			})
		})
		if err != nil {
			return err
		}
		return context.Cause(c.ctx) // the steps after the context's end were skipped
	})
}

func (w *watched) Delete(ctx context.Context, name string) error {
	return w.run(ctx, func(c *call) error { return w.Place.Delete(c.ctx, name) })
}

func (w *watched) AbortUploads(ctx context.Context, folder string, before time.Time) error {
	return w.run(ctx, func(c *call) error { return w.Place.AbortUploads(c.ctx, folder, before) })
}

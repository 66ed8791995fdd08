package archive

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/oncelog/oncelog/node/place"
)

const (
	// stallTimeout is how long a call may make no progress.
	stallTimeout = 30 * time.Second
	// A place reads ahead, and then needs time to send those bytes. It gets as much as a link of slowestRate
	// bytes per second would take, up to maxStall.
	slowestRate = 128 << 10
	maxStall    = 5 * time.Minute
	// maxCalls bounds the goroutines that a hanging mount can block.
	maxCalls = 64
)

var errStalled = errors.New("the place doesn't respond")

// watched is a place whose calls return once they stall or their context ends. The place's own calls may not,
// because nothing interrupts a system call on a hanging network file system.
type watched struct {
	place.Place
	calls chan struct{}
}

func watch(p place.Place) *watched { return &watched{Place: p, calls: make(chan struct{}, maxCalls)} }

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
	sending := time.Duration(do()) * time.Second / slowestRate
	left := min(max(time.Until(c.deadline), stallTimeout)+sending, maxStall)
	c.deadline = time.Now().Add(left)
	c.timer.Reset(left)
	return nil
}

// run calls do in a goroutine, which it abandons if that stalls. No step runs after run has returned.
func (w *watched) run(ctx context.Context, do func(*call) error) error {
	select {
	case w.calls <- struct{}{}:
	default:
		return errStalled
	}
	ctx, cancel := context.WithCancelCause(ctx)
	c := &call{ctx: ctx, timer: time.AfterFunc(stallTimeout, func() { cancel(errStalled) })}
	defer func() {
		cancel(nil)
		c.mu.Lock() // waits for a step in progress
		defer c.mu.Unlock()
		c.timer.Stop()
	}()
	done := make(chan error, 1)
	go func() {
		err := do(c)
		<-w.calls
		done <- err
	}()
	select {
	case err := <-done:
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
		return w.Place.Put(c.ctx, name, readerFunc(func(p []byte) (n int, err error) {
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

// download takes the place of Get, whose reader could hang.
func (w *watched) download(ctx context.Context, name string, to io.Writer) error {
	return w.run(ctx, func(c *call) error {
		content, err := w.Place.Get(c.ctx, name)
		if err != nil {
			return err
		}
		defer func() { _ = content.Close() }()
		_, err = io.Copy(writerFunc(func(p []byte) (n int, err error) {
			write := func() int {
				n, err = to.Write(p)
				return 0
			}
			if abandoned := c.step(write); abandoned != nil {
				return 0, abandoned
			}
			return n, err
		}), content)
		return err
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

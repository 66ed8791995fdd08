package serve

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// backlogBytes is how much of a node's output can wait for its reader.
	backlogBytes = 1 << 20
	// lastWords is how long the program waits for the reader when it ends.
	lastWords = time.Second
)

// logWriter writes a node's output without ever waiting for the reader. A node must keep running if
// its output goes to a pipe that is full or closed. logWriter drops and counts the lines that it
// can't write, and then tells the reader how many are missing.
type logWriter struct {
	to io.Writer
	// handler formats the writer's own lines.
	handler slog.Handler

	// mu guards the fields below.
	mu      sync.Mutex
	backlog []byte
	// dropped is the number of lines that came after the backlog and had no room.
	dropped int
	closed  bool
	// changed has an element when there is something to write. It is closed by Close.
	changed chan struct{}
	// done is closed when run has ended.
	done chan struct{}
}

// newLogWriter returns a writer to w. Its lines about itself have the given format. The caller must
// close it.
func newLogWriter(w io.Writer, format string) *logWriter {
	handler := newLogger(w, "", format).Handler()
	l := &logWriter{to: w, handler: handler, changed: make(chan struct{}, 1), done: make(chan struct{})}
	go l.run()
	return l
}

// Write implements [io.Writer]. It expects whole lines, and never fails.
func (l *logWriter) Write(lines []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return len(lines), nil
	}
	// After a dropped line, drop all others until run has taken the backlog: one gap is easier to
	// read than many.
	if l.dropped > 0 || len(l.backlog)+len(lines) > backlogBytes {
		l.dropped += countLines(lines)
	} else {
		l.backlog = append(l.backlog, lines...)
	}
	select {
	case l.changed <- struct{}{}:
	default:
	}
	return len(lines), nil
}

func countLines(text []byte) int { return bytes.Count(text, []byte("\n")) }

// run writes the backlog until Close.
func (l *logWriter) run() {
	defer close(l.done)
	missing := 0 // lines that the reader has missed and doesn't know about
	for range l.changed {
		l.mu.Lock()
		backlog, dropped := l.backlog, l.dropped
		l.backlog = nil
		l.dropped = 0
		l.mu.Unlock()
		if missing == 0 {
			written, _ := l.to.Write(backlog)
			backlog = backlog[written:]
		}
		missing += countLines(backlog) + dropped
		if missing == 0 {
			continue
		}
		if err := l.report(missing); err == nil {
			missing = 0
		}
	}
}

// report writes how many lines are missing.
func (l *logWriter) report(missing int) error {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, "lines of this log are missing here: its reader did not take them",
		0)
	r.Add("lines", missing)
	return l.handler.Handle(context.Background(), r)
}

// Close writes the remaining lines. It waits only for a short time, because the reader may never
// continue.
func (l *logWriter) Close() error {
	l.mu.Lock()
	if !l.closed {
		l.closed = true
		close(l.changed)
	}
	l.mu.Unlock()
	select {
	case <-l.done:
	case <-time.After(lastWords):
	}
	return nil
}

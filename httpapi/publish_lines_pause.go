package httpapi

import (
	"io"
	"sync"
	"time"
)

const (
	// firstPause is how long a sender that has sent only a few lines waits for the first results.
	firstPause = 100 * time.Millisecond
	// livePause is how long any other sender waits.
	livePause = time.Second
	// midLinePause is how long a sender waits if half a line is still in its buffer.
	midLinePause = 5 * time.Second
)

// pauseWatch tells a live sender from a file. A live sender keeps the node waiting between two lines. A file
// on a slow network keeps it waiting too, but nearly always in the middle of a line.
type pauseWatch struct {
	// paused is closed once the sender has turned out to be live.
	paused chan struct{}
	signal func()
	// sized is set if the request has a Content-Length, which a live sender hardly ever knows.
	sized bool
	stall time.Duration

	received int
	// waited is the total time between lines.
	waited time.Duration
}

func newPauseWatch(sized bool, stall time.Duration) *pauseWatch {
	paused := make(chan struct{})
	return &pauseWatch{paused: paused, signal: sync.OnceFunc(func() { close(paused) }), sized: sized, stall: stall}
}

// read reads from src, and closes w.paused if that takes too long.
func (w *pauseWatch) read(src io.Reader, buf []byte, betweenLines bool) (int, error) {
	begun := time.Now()
	// Before the first byte, the sender has no result to wait for.
	if w.received > 0 && !w.isLive() {
		timer := time.AfterFunc(w.patience(betweenLines), w.signal)
		defer timer.Stop()
	}
	n, err := src.Read(buf)
	if betweenLines && w.received > 0 {
		w.waited += time.Since(begun)
	}
	w.received += n
	return n, err
}

func (w *pauseWatch) isLive() bool {
	select {
	case <-w.paused:
		return true
	default:
		return false
	}
}

func (w *pauseWatch) patience(betweenLines bool) time.Duration {
	switch {
	case !betweenLines:
		return min(midLinePause, w.stall/2) // the sender needs time for the rest of the line
	case w.sized:
		return livePause
	case w.received < readBytes:
		return firstPause - w.waited
	}
	return livePause - w.waited
}

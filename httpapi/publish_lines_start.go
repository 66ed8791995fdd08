package httpapi

import (
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
)

const (
	// firstPause is how long a sender that has sent only a few lines waits for the first results.
	firstPause = 100 * time.Millisecond
	// livePause is how long any other sender waits between lines.
	livePause = time.Second
	// longPause is how long a sender waits within a line, or for its token's rate.
	longPause = 5 * time.Second
)

// earlyStart has all rules for when the results of lines start before the end of the body. A live sender needs
// that. But proxies such as nginx and Caddy then cut the body off, and its sender sees a 200. So in doubt, the
// results wait. The table in cluster/e2e/senders lists what each kind of sender needs.
//
// The lineReader's goroutine calls read, and the handler's goroutine calls decoded and throttled.
type earlyStart struct {
	// due is closed, by signal, once the results should start.
	due    chan struct{}
	signal func()
	// isFile is set if the request has a length that an array could have too. A live sender hardly ever knows its length.
	isFile bool
	// mayBeCutOff is set for a file, and if a proxy has made itself known. nginx doesn't, but it adds a length.
	mayBeCutOff bool
	// hidesAbort is set if an aborted response may look complete. Caddy ends it properly, and HTTP/1.0 marks no end.
	hidesAbort bool
	// midLinePause is the longest single pause within a line.
	midLinePause time.Duration

	// These belong to read. waited is the total of all pauses, and waitedBetween the part of it between lines.
	received              int
	waited, waitedBetween time.Duration

	// heldUp is how long the lines have waited for their token's rate.
	heldUp time.Duration
	// endless is set once the body is too large to keep its results until its end.
	endless bool
}

func newEarlyStart(r *http.Request, stall time.Duration) *earlyStart {
	due := make(chan struct{})
	isFile := r.ContentLength >= 0 && r.ContentLength <= oncelog.MaxBodyBytes
	isForwarded := r.Header["X-Forwarded-For"] != nil || r.Header["Forwarded"] != nil
	return &earlyStart{
		due: due, signal: sync.OnceFunc(func() { close(due) }), isFile: isFile, mayBeCutOff: isFile || isForwarded,
		hidesAbort:   isForwarded || !r.ProtoAtLeast(1, 1),
		midLinePause: min(longPause, stall/2), // the sender needs time for the rest of the line
	}
}

func (e *earlyStart) isDue() bool {
	select {
	case <-e.due:
		return true
	default:
		return false
	}
}

// read reads from src, and starts the results if the sender pauses for too long.
func (e *earlyStart) read(src io.Reader, buf []byte, betweenLines bool) (int, error) {
	// Before the first byte, the sender has no result to wait for.
	if e.received == 0 || e.isDue() {
		n, err := src.Read(buf)
		e.received += n
		return n, err
	}
	begun := time.Now()
	defer time.AfterFunc(e.patience(betweenLines), e.signal).Stop()
	n, err := src.Read(buf)
	pause := time.Since(begun)
	e.received += n
	e.waited += pause
	if betweenLines {
		e.waitedBetween += pause
	}
	return n, err
}

// patience returns how long the next pause may be.
func (e *earlyStart) patience(betweenLines bool) time.Duration {
	switch {
	case !betweenLines && e.mayBeCutOff: // a slow network nearly always pauses within a line
		return e.midLinePause
	case !betweenLines: // so does a live sender with a buffer
		return min(e.midLinePause, longPause-e.waited)
	case e.isFile: // among the many pauses of a slow network, some fall between lines
		return livePause
	case e.received < readBytes:
		return firstPause - e.waitedBetween
	}
	return livePause - e.waitedBetween
}

// decoded takes the size of all lines so far. A compressed file may have any size, because proxies only limit its length.
func (e *earlyStart) decoded(size int) {
	if size > oncelog.MaxBodyBytes && !e.isFile {
		e.endless = true
		e.signal()
	}
}

// throttled records a wait for the token's rate, which hides the pauses of a live sender.
func (e *earlyStart) throttled(d time.Duration) {
	e.heldUp += d
	if e.heldUp >= longPause && !e.mayBeCutOff {
		e.signal()
	}
}

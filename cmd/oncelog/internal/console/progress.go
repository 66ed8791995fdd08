package console

import (
	"fmt"
	"io"
	"os"
	"time"
)

// ProgressLine is the last line of a terminal, which shows how many events are published.
type ProgressLine struct {
	// terminal is nil if nobody sees the line.
	terminal    io.Writer
	begun, told time.Time
}

// NewProgressLine returns a progress line. Nobody sees it if the command prints a line for each
// event, and these lines fill the terminal.
func NewProgressLine(c *Console, printsEach bool) ProgressLine {
	f, ok := c.Err.(*os.File)
	if !ok || !IsTerminal(f) || isDumb() || c.Width > 0 && printsEach {
		return ProgressLine{}
	}
	now := time.Now()
	return ProgressLine{f, now, now}
}

// Show updates the line each second. It leaves the cursor at its beginning, so that whatever is
// printed next replaces it.
func (l *ProgressLine) Show(events Number) { l.show("", events) }

// ShowChecked is Show for events that are only checked so far.
func (l *ProgressLine) ShowChecked(events Number) { l.show("checked ", events) }

func (l *ProgressLine) show(prefix string, events Number) {
	if l.terminal == nil || time.Since(l.told) < time.Second {
		return
	}
	l.told = time.Now()
	rate := Number(float64(events) / time.Since(l.begun).Seconds())
	_, _ = fmt.Fprintf(l.terminal, "\x1b[K%s%s events, %s per second\r", prefix, events, rate)
}

// Clear makes room for another text.
func (l *ProgressLine) Clear() {
	if l.terminal != nil {
		_, _ = io.WriteString(l.terminal, "\x1b[K")
	}
}

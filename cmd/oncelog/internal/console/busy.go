package console

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// BusyLine is the last line of a terminal, which shows that a command is still waiting for something.
// The methods of a nil BusyLine do nothing.
type BusyLine struct {
	terminal io.Writer
	activity string
	begun    time.Time

	// mu guards the terminal and the fields below.
	mu    sync.Mutex
	timer *time.Timer
	// waiting is set between Show and Hide, and visible while the line is on the terminal.
	waiting, visible bool
}

// NewBusyLine returns a hidden line for an activity such as "searching", or nil if standard error
// isn't a terminal.
func NewBusyLine(c *Console, activity string) *BusyLine {
	if f, ok := c.Err.(*os.File); !ok || !IsTerminal(f) || isDumb() {
		return nil
	}
	return &BusyLine{terminal: c.Err, activity: activity, begun: time.Now()}
}

// Show makes the line appear after a second, unless Hide is called before.
func (l *BusyLine) Show() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = true
	if l.timer == nil {
		l.timer = time.AfterFunc(time.Second, l.draw)
	}
	l.timer.Reset(time.Second)
}

func (l *BusyLine) draw() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waiting {
		l.visible = true
		_, _ = fmt.Fprintf(l.terminal, "\x1b[K%s for %.0f s; Ctrl-C stops\r", l.activity, time.Since(l.begun).Seconds())
		l.timer.Reset(time.Second)
	}
}

// Hide erases the line. Call it before you print anything.
func (l *BusyLine) Hide() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.visible {
		_, _ = io.WriteString(l.terminal, "\x1b[K")
	}
	l.waiting, l.visible = false, false
}

package loadgen

import (
	"fmt"
	"io"
	"os"
	"time"
)

// Progress describes the state of a run.
type Progress struct {
	Elapsed time.Duration
	// Planned is the number of events in the workload, or 0 if only a duration ends the run.
	Planned    int64
	Sent       int64
	Stored     int64
	Duplicates int64
	// Failures counts failed attempts.
	Failures int64
	// EventsPerSecond is the rate in the last interval.
	EventsPerSecond float64
	// P99 is the 99th percentile of the latencies of all requests so far, in milliseconds.
	P99 float64
	// Final is set in the last call.
	Final bool
}

// reportProgress calls Config.Progress regularly, and a last time when stop is called.
func (l *Load) reportProgress() (stop func()) {
	if l.cfg.Progress == nil {
		return func() {}
	}
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(l.cfg.ProgressInterval)
		defer ticker.Stop()
		var last Progress
		for !last.Final {
			select {
			case <-ticker.C:
			case <-quit:
				last.Final = true
			}
			last = l.progress(last)
			l.cfg.Progress(last)
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}

// progress returns the current state of the run, with the rate since last.
func (l *Load) progress(last Progress) Progress {
	r := l.tally.report(time.Since(l.start))
	p := Progress{
		Elapsed: time.Since(l.start),
		Planned: l.cfg.Workload.Events,
		Sent:    r.Sent, Stored: r.Stored, Duplicates: r.Duplicates,
		P99:   r.Latency.P99,
		Final: last.Final,
	}
	for _, n := range r.Errors {
		p.Failures += n
	}
	if span := p.Elapsed - last.Elapsed; span > 0 {
		acked := p.Stored + p.Duplicates - last.Stored - last.Duplicates
		p.EventsPerSecond = float64(acked) / span.Seconds()
	}
	return p
}

// String returns p as one line of text.
func (p Progress) String() string {
	acked := fmt.Sprint(p.Stored + p.Duplicates)
	if p.Planned > 0 {
		acked = fmt.Sprintf("%s of %d", acked, p.Planned)
	}
	line := fmt.Sprintf("%4.0f s  %s events  %.0f events/s  p99 %.1f ms",
		p.Elapsed.Seconds(), acked, p.EventsPerSecond, p.P99)
	if p.Failures > 0 {
		line += fmt.Sprintf("  %d failures", p.Failures)
	}
	return line
}

// ProgressTo returns a Config.Progress that writes to f. On a terminal, it updates one line.
// Otherwise, it writes a line every five seconds.
func ProgressTo(f *os.File) func(Progress) {
	if info, err := f.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 && os.Getenv("TERM") != "dumb" {
		return rewriteLine(f)
	}
	return writeLines(f, 5*time.Second)
}

// rewriteLine returns a function that replaces the current line of a terminal. While it writes the
// line, the terminal cuts long lines instead of wrapping them, because it couldn't replace a second
// line.
func rewriteLine(w io.Writer) func(Progress) {
	const cut, wrap = "\x1b[?7l", "\x1b[?7h"
	return func(p Progress) {
		end := ""
		if p.Final {
			end = "\n"
		}
		_, _ = fmt.Fprintf(w, "\r\x1b[K"+cut+"%s"+wrap+"%s", p, end)
	}
}

func writeLines(w io.Writer, every time.Duration) func(Progress) {
	next := every
	return func(p Progress) {
		if p.Elapsed < next && !p.Final {
			return
		}
		next = p.Elapsed + every
		_, _ = fmt.Fprintln(w, p)
	}
}

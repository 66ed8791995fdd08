package rclone

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"time"
)

// reportFlags make rclone report its progress, once it has connected.
var reportFlags = []string{"--use-json-log", "--stats=2s", "--stats-log-level=NOTICE"}

// defaultPatience returns how long a call may be without progress. rclone's own timeout isn't enough, because
// rclone retries after it many times, and because versions before 1.63 can hang without any open request.
func defaultPatience() time.Duration {
	timeout, _ := time.ParseDuration(os.Getenv("RCLONE_TIMEOUT")) // rclone reports an invalid value
	return max(timeout, time.Minute)
}

// watcher reads rclone's standard error. It keeps the last message, and postpones a timer after any progress.
type watcher struct {
	timer    *time.Timer
	patience time.Duration
	// stats is nil until the first report.
	stats   *stats
	message string
	// rest is the beginning of the next line.
	rest []byte
}

// stats has the numbers of a report that only change with progress.
type stats struct{ Bytes, TotalBytes, Checks, Transfers int64 }

// Write implements [io.Writer].
func (w *watcher) Write(p []byte) (int, error) {
	lines := bytes.Split(append(w.rest, p...), []byte("\n"))
	w.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		w.readLine(line)
	}
	return len(p), nil
}

// messageStart matches the time that begins a plain message, or the priority that replaces it under systemd.
var messageStart = regexp.MustCompile(`^(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d |<\d>)`)

func (w *watcher) readLine(line []byte) {
	var entry struct {
		Msg   string
		Stats *stats
	}
	text := messageStart.ReplaceAll(line, nil)
	isJSON := json.Unmarshal(text, &entry) == nil
	switch {
	case entry.Stats != nil:
		w.report(entry.Stats)
	case isJSON || messageStart.Match(line): // older versions write their final message as plain text
		w.message = cmp.Or(entry.Msg, string(text))
	default: // the errors of S3 have several lines
		w.message += " " + string(text)
	}
}

func (w *watcher) report(s *stats) {
	if w.stats != nil && *w.stats == *s {
		return
	}
	w.stats = s
	// Large files get longer, because the numbers stand still while rclone computes a checksum, or sends
	// what it has buffered.
	const bytesPerStep, maxSteps = 5 << 20, 60
	w.timer.Reset(w.patience * time.Duration(min(1+s.TotalBytes/bytesPerStep, maxSteps)))
}

// lastMessage returns rclone's last message in one line.
func (w *watcher) lastMessage() string {
	return strings.Join(strings.Fields(w.message+" "+string(w.rest)), " ")
}

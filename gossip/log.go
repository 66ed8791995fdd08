package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// The limits of a logLimit: lines per minute, and bytes per text.
const (
	linesPerMinute = 20
	textBytes      = 300
)

// logLimit limits the log lines that other nodes can cause, since every packet may cause one, with
// text from the packet. Each minute it allows linesPerMinute different lines, and counts the
// others. It is also the writer of memberlist's logger.
type logLimit struct {
	log *slog.Logger

	// mu guards logged and skipped.
	mu sync.Mutex
	// logged has the lines of the current minute. It is nil before the first one.
	logged  map[string]bool
	skipped int
}

// allow reports whether to log a line. The first line starts a minute.
func (l *logLimit) allow(line string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged == nil {
		l.logged = make(map[string]bool, linesPerMinute)
		time.AfterFunc(time.Minute, l.endMinute)
	}
	if l.logged[line] || len(l.logged) == linesPerMinute {
		l.skipped++
		return false
	}
	l.logged[line] = true
	return true
}

// endMinute logs how many lines were skipped.
func (l *logLimit) endMinute() {
	l.mu.Lock()
	more := l.skipped
	l.logged = nil
	l.skipped = 0
	l.mu.Unlock()
	if more > 0 {
		l.log.Warn(fmt.Sprintf("… and %d more", more)) //nolint:sloglint // It continues the lines before.
	}
}

// Write converts one of memberlist's log lines to a slog record, such as
// "[WARN] memberlist: text from=127.0.0.1:7946". It does not limit debug lines.
func (l *logLimit) Write(line []byte) (int, error) {
	level, text := parseLevel(strings.TrimSpace(shorten(string(line))))
	ctx := context.Background()
	if !l.log.Enabled(ctx, level) {
		return len(line), nil
	}
	text, from, _ := strings.Cut(keyErrors.Replace(text), " from=")
	if level > slog.LevelDebug && !l.allow(text) {
		return len(line), nil
	}
	record := slog.NewRecord(time.Now(), level, text, 0)
	if from != "" {
		record.AddAttrs(slog.String("from", from))
	}
	return len(line), l.log.Handler().Handle(ctx, record)
}

// parseLevel splits one of memberlist's log lines into its level and its text. memberlist logs an
// error if a peer doesn't respond or sends invalid data. Since this node works, parseLevel turns
// that into a warning. Rejected peers become debug lines, because the delegate has already logged
// them.
func parseLevel(line string) (slog.Level, string) {
	level := slog.LevelWarn
	if rest, ok := strings.CutPrefix(line, "["); ok {
		var name string
		if name, line, ok = strings.Cut(rest, "] "); !ok {
			return level, rest
		}
		switch name {
		case "DEBUG":
			level = slog.LevelDebug
		case "INFO":
			level = slog.LevelInfo
		}
	}
	if strings.Contains(line, ": "+errRejected.Error()+": ") {
		level = slog.LevelDebug
	}
	// After a restart, the others still gossip about the node's last run, and it corrects them.
	if strings.HasPrefix(line, "memberlist: Refuting an alive message") {
		level = slog.LevelDebug
	}
	return level, strings.TrimPrefix(line, "memberlist: ")
}

// shorten limits a text from another node to textBytes.
func shorten(text string) string { return text[:min(len(text), textBytes)] }

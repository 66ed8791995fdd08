// Package testlog collects a test's log output, and shows it if the test fails.
package testlog

import (
	"bytes"
	"log/slog"
	"sync"
	"testing"
)

// New returns a logger whose output is shown if the test fails.
func New(t testing.TB) *slog.Logger {
	log := new(Buffer)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("\n" + log.String())
		}
	})
	return slog.New(slog.NewTextHandler(log, nil))
}

// Buffer holds text. Unlike a test's own output, it allows goroutines to write after the test has
// ended.
type Buffer struct {
	// mu guards text.
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns what was written so far.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

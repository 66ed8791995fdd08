package testenv

import (
	"fmt"
	"testing"
	"time"
)

// Eventually polls a condition every tick, and fails the test if it's still false after timeout.
//
// The condition runs on the test's goroutine, so it may use package require. In require.Eventually,
// a failed requirement only ends the polling goroutine, and the test then waits for the whole timeout.
func Eventually(t testing.TB, condition func() bool, timeout, tick time.Duration, description ...any) {
	t.Helper()
	for begun := time.Now(); !condition(); time.Sleep(tick) {
		if time.Since(begun) > timeout {
			t.Fatalf("the condition is still false after %s: %s", timeout, fmt.Sprint(description...))
		}
	}
}

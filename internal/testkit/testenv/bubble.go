package testenv

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Bubble is like [synctest.Test], but its time begins in 2030, after the dates in the tests' data.
//
// A goroutine that waits for a mutex or a real socket stops the virtual time. Instead of hanging, Bubble then panics
// with the stacks of those goroutines.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	bubble, ended := make(chan string, 1), make(chan struct{})
	// A check for leaked goroutines would find a watcher that is still collecting stacks.
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer close(ended)
	watcher.Go(func() { watchBubble(t.Name(), <-bubble, ended) })
	synctest.Test(t, func(t *testing.T) {
		bubble <- string(bubbleInHeading.Find(debug.Stack()))
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		test(t)
	})
}

var bubbleInHeading = regexp.MustCompile(`synctest bubble \d+\]`)

// watchBubble runs outside the bubble, on real time.
func watchBubble(test, bubble string, ended <-chan struct{}) {
	previous := ""
	for {
		select {
		case <-ended:
			return
		case <-time.After(10 * time.Second):
		}
		guilty, others := blockedStacks(bubble)
		// A goroutine outside the bubble may hold the mutex for a moment, so one look proves nothing.
		if guilty != "" && guilty+others == previous {
			panic(fmt.Sprintf("%s: these goroutines stop the virtual time:\n\n%sThe bubble's other goroutines:\n\n%s",
				test, guilty, others))
		}
		previous = guilty + others
	}
}

// blockedStacks returns the stacks of a bubble's goroutines that stop its time, and those of the others. It returns
// nothing if one of them can run.
func blockedStacks(bubble string) (guilty, others string) {
	dump := make([]byte, 32<<20)
	dump = dump[:runtime.Stack(dump, true)]
	var stopping, durable strings.Builder
	for stack := range strings.SplitAfterSeq(string(dump), "\n\n") {
		heading, _, _ := strings.Cut(stack, "\n")
		switch {
		case !strings.Contains(heading, bubble):
		case strings.Contains(heading, "[runn"), strings.Contains(heading, "[syscall"):
			return "", ""
		case strings.Contains(heading, "(durable)"):
			durable.WriteString(stack)
		default:
			stopping.WriteString(stack)
		}
	}
	return stopping.String(), durable.String()
}

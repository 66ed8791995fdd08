//go:build linux

package main

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// failed is the latency of a request that has failed, so that errors can't improve a percentile.
const failed = time.Duration(math.MaxInt64)

// sample is one request.
type sample struct {
	// due is when the request should have been sent, counted from the start of the fault.
	due time.Duration
	// took is the time from due until the response, or failed.
	took time.Duration
}

// series has requests in any order.
type series []sample

// between returns the requests that were due at from or later, and before to.
func (s series) between(from, to time.Duration) series {
	return slices.DeleteFunc(slices.Clone(s), func(r sample) bool { return r.due < from || r.due >= to })
}

// p90 returns the 90th percentile of the latencies. It's failed if there are no requests.
func (s series) p90() time.Duration {
	if len(s) == 0 {
		return failed
	}
	took := make([]time.Duration, len(s))
	for i, r := range s {
		took[i] = r.took
	}
	slices.Sort(took)
	return took[(9*len(took)+9)/10-1]
}

func (s series) failures() (n int) {
	for _, r := range s {
		if r.took == failed {
			n++
		}
	}
	return n
}

// A percentile over time covers window, and is computed every step.
const (
	window = time.Second
	step   = 100 * time.Millisecond
)

// lateStart returns when the last two fifths of a fault begin: after 15 of 25 s.
func lateStart(end time.Duration) time.Duration { return end * 3 / 5 }

// never is the time until something that didn't happen.
const never time.Duration = -1

// recovery returns how long it takes until a window has a p90 of at most limit, and until all further windows
// before end do.
func (s series) recovery(limit, end time.Duration) (first, lasting time.Duration) {
	first, lasting = never, never
	// The pauses of a fault that comes and goes don't count as a recovery.
	if s.between(lateStart(end), end).p90() > limit {
		return first, lasting
	}
	for from := time.Duration(0); from+window <= end; from += step {
		if s.between(from, from+window).p90() > limit {
			lasting = never
			continue
		}
		if first == never {
			first = from
		}
		if lasting == never {
			lasting = from
		}
	}
	return first, lasting
}

// milliseconds formats a latency for a table.
func milliseconds(d time.Duration) string {
	switch {
	case d == failed:
		return "fails"
	case d < 100*time.Millisecond:
		return fmt.Sprintf("%.1f", d.Seconds()*1000)
	}
	return fmt.Sprint(d.Milliseconds())
}

// seconds formats the time until something happened.
func seconds(d time.Duration) string {
	if d == never {
		return "never"
	}
	return fmt.Sprintf("%.1f", d.Seconds())
}

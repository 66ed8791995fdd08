package store

import (
	"maps"
	"slices"
	"testing"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Expensive tests try all of their cases in CI, with the race detector, and with a plain "go test". Otherwise, "make test"
// only tries a tenth of them, and other ones each time. RAPID_CHECKS=100 makes it try all.

// scaled returns how many of n cases to try. That is at least one.
func scaled(n int) int {
	if invariant.Race {
		return n
	}
	return min(n, testenv.Cases(n))
}

// someOf returns the cases to try, evenly spaced from a random start.
func someOf[T any](t testing.TB, cases []T) []T {
	some := make([]T, scaled(len(cases)))
	if len(some) == len(cases) {
		return cases
	}
	start := testenv.NewRand(t).IntN(len(cases))
	for i := range some {
		some[i] = cases[(start+i*len(cases))/len(some)]
	}
	return some
}

// someNamed is someOf for cases with names.
func someNamed[T any](t testing.TB, cases map[string]T) map[string]T {
	some := make(map[string]T)
	for _, name := range someOf(t, slices.Sorted(maps.Keys(cases))) {
		some[name] = cases[name]
	}
	return some
}

// someBelow is someOf for the multiples of step that are below end.
func someBelow[T int64 | uint64](t testing.TB, end, step T) []T {
	var all []T
	for n := T(0); n < end; n += step {
		all = append(all, n)
	}
	return someOf(t, all)
}

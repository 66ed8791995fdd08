// Package testenv decides which tests run, and keeps them out of each other's way. It is only for
// oncelog's own tests. CONTRIBUTING.md explains the sizes of tests: quick, slow and long.
package testenv

import (
	"flag"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/oncelog/oncelog/internal/invariant"
)

// Slow marks a test that computes a lot or leaves its work to other programs: it checks sizes or a
// model, or repeats what smaller tests do with much more data. "go test -short" skips it. So does
// the race detector, which would make it ten times slower and find nothing new.
func Slow(t *testing.T) {
	t.Helper()
	if testing.Short() || invariant.Race {
		t.Skip(`slow: "make test" runs it`)
	}
}

// SkipShort is like [Slow], for a test whose goroutines the race detector must still see.
func SkipShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip(`slow: "make test" runs it`)
	}
}

// Long marks a long test that stays in the file of its subject. It must be the test's first statement, because
// "make test-long" looks for it there. Unlike the tests in a file with the tag long, it also runs in "make race".
func Long(t *testing.T) {
	t.Helper()
	if testing.Short() || !hasLongTag && !invariant.Race {
		t.Skip(`long: "make test-long" runs it, and so does "go test -tags long"`)
	}
}

// SetParallel lets n tests of a package run at the same time, unless the flag -parallel says
// otherwise. Go's default is one test per core, which leaves the cores idle if the tests mostly wait
// for nodes. Call it from TestMain.
//
// It also lets the process use a thread for every two tests. A busy machine shares its time among
// threads, and with one per core, the nodes of all these tests can stall for seconds.
func SetParallel(n int) {
	cores := runtime.GOMAXPROCS(0)
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, cores))); err != nil {
		panic(err)
	}
	if !runsBenchmarks() {
		runtime.GOMAXPROCS(max(n/2, cores))
	}
}

// CollectLessOften trades memory for time, for tests that allocate a lot but keep a small heap.
// Call it from TestMain, unless the package's tests measure memory.
func CollectLessOften() {
	if !runsBenchmarks() {
		debug.SetGCPercent(400)
	}
}

// runsBenchmarks reports whether the flag -bench is set. Benchmarks must measure Go's default settings.
func runsBenchmarks() bool {
	flag.Parse()
	return flag.Lookup("test.bench").Value.String() != ""
}

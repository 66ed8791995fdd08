// Package benchmarks has the Go benchmarks of whole clusters, which measure what each feature costs. They are
// for people who work on oncelog, and need "-tags long".
//
// The command "oncelog bench", with which users measure their machine, is in package bench.
//
// This file has no build tag, so that "go list" and "make test-long" find the package.
package benchmarks
